package tenants

import (
	"context"
	"os"

	"github.com/bulkhead-ai/bulkhead"
)

// Spawner starts processes in their sandboxes. It must be safe for concurrent use.
type Spawner interface {
	// Worker starts the worker of a tenant. The files in spec still belong to the
	// caller, who may close them when Worker has returned.
	Worker(ctx context.Context, spec WorkerSpec) (Process, error)
	// Plugin starts a plugin process of a tenant's worker.
	Plugin(ctx context.Context, spec PluginSpec) (Plugin, error)
}

// WorkerSpec describes the worker to start.
type WorkerSpec struct {
	Tenant bulkhead.TenantID
	Slot   uint32 // unique number of the tenant; the worker's Unix UID is spawn.BaseUID plus Slot
	Dir    string // absolute path of the tenant's directory, which becomes the working directory

	Control  *os.File // descriptor 3 of the worker: the control protocol; see package control
	Requests *os.File // descriptor 4: listener for inference requests
	Queries  *os.File // descriptor 5: listener for queries of the request log
	Broker   *os.File // descriptor 6: requests for upstream connections and plugins
	Replica  *os.File // descriptor 7: journal replication
	Lease    *os.File // descriptor 8: read-only shared memory with the deadline of the node's lease
	Log      *os.File // descriptor 2: standard error
}

// PluginSpec describes the plugin to start.
type PluginSpec struct {
	Worker  Process  // returned by Spawner.Worker; the plugin is killed when this worker exits
	Adapter string   // name of the registered plugin
	Digest  string   // SHA-256 (hex) that the opened binary must have
	Env     []string // all environment variables of the plugin
}

// Process is a running process with all its child processes.
type Process interface {
	// PID returns the process id on the host, for status only.
	PID() int
	// Done is closed when the process and all its children are gone.
	Done() <-chan struct{}
	// Exit returns how the process ended, e.g. "exit status 2". Call it after Done is
	// closed.
	Exit() string
	// Kill ends the process. Calling it again, or after the end, does nothing.
	Kill()
	// Ready tells the spawner that the worker is serving. The spawner then withdraws the extra
	// resources that it granted for a fast start.
	Ready()
}

// Plugin is a running plugin process.
type Plugin interface {
	// Done is closed when the plugin has exited.
	Done() <-chan struct{}
	// Kill ends the plugin. It is idempotent.
	Kill()
	// Pipes returns the plugin's standard output and error. The caller closes them.
	Pipes() (stdout, stderr *os.File)
	// Connect connects to a unix socket by its name in the plugin's directory.
	Connect(ctx context.Context, name string) (*os.File, error)
}
