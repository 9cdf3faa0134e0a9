// Command bulkhead-provider-bedrock runs the bedrock adapter as a plugin process. A worker starts it
// through the supervisor's spawner in a sandbox without network, and it exits when that worker does.
package main

import (
	"github.com/bulkhead-ai/bulkhead/plugins/bedrock"
	"github.com/bulkhead-ai/bulkhead/plugins/sdk"
)

func main() { sdk.Serve(bedrock.New()) }
