// Command bulkhead-provider-gemini runs the gemini adapter as a plugin process. A worker starts it
// through the supervisor's spawner in a sandbox without network, and it exits when that worker does.
package main

import (
	"github.com/bulkhead-ai/bulkhead/plugins/gemini"
	"github.com/bulkhead-ai/bulkhead/plugins/sdk"
)

func main() { sdk.Serve(gemini.New()) }
