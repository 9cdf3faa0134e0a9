// Command bulkhead-provider-anthropic runs the anthropic adapter as a plugin process. A worker starts it
// through the supervisor's spawner in a sandbox without network, and it exits when that worker does.
package main

import (
	"github.com/bulkhead-ai/bulkhead/plugins/anthropic"
	"github.com/bulkhead-ai/bulkhead/plugins/sdk"
)

func main() { sdk.Serve(anthropic.New()) }
