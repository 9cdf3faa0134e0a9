package control

// File descriptors of the process that sets up a plugin's sandbox and then executes the plugin.
// Descriptor 0 is /dev/null. Descriptors 1 and 2 are pipes that the worker reads.
const (
	FDPluginStart  = 3 // a single PluginStart in JSON, followed by EOF
	FDPluginBinary = 4 // the plugin's binary, as a sealed memfd
)

// MaxPluginStart is the maximum size of an encoded PluginStart in bytes. It fits into a pipe
// buffer, so writing it never blocks.
const MaxPluginStart = 60 << 10

// PluginCommand is the subcommand of bulkhead-worker that enters a sandbox and executes a plugin.
const PluginCommand = "plugin"

// ProbeCommand is the subcommand of bulkhead-worker that tests which sandbox layers the host
// supports. It applies the Sandbox given as its JSON argument, prints the layers as JSON and exits.
const ProbeCommand = "probe"

// PluginStart configures a plugin process before it enters its sandbox and executes the binary on
// FDPluginBinary.
type PluginStart struct {
	Tenant  string   `json:"tenant"`
	Name    string   `json:"name"` // the process title becomes bulkhead-provider-NAME
	Sandbox Sandbox  `json:"sandbox"`
	Env     []string `json:"env"` // the plugin's complete environment
}
