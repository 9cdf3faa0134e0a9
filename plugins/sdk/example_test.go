package sdk_test

import (
	"context"
	"fmt"
	"log"

	"github.com/bulkhead-ai/bulkhead/plugins/echo"
	"github.com/bulkhead-ai/bulkhead/plugins/sdk"
	"github.com/bulkhead-ai/bulkhead/plugins/sdk/wire"
)

// The main function of a plugin is one call of Serve. The directory plugins/template has a complete
// plugin to copy.
func ExampleServe() {
	sdk.Serve(echo.New())
}

// A Server can be called without a plugin process, which shows the messages that a worker receives.
func ExampleNewServer() {
	server := sdk.NewServer(echo.New())
	reply, err := server.Request(context.Background(), &wire.Call{
		Endpoint: "chat/completions",
		Model:    "echo",
		Body:     []byte(`{"messages":[{"role":"user","content":"one two three"}]}`),
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(reply.GetPath(), reply.GetInputBound())
	// Output: /chat/completions 3
}
