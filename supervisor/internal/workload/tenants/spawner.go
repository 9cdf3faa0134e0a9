package tenants

import (
	"context"
	"os"

	"github.com/bulkhead-ai/bulkhead"
)

// Spawner starts processes in their sandboxes. Its methods may be called
// concurrently.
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
	Slot   uint32 // the worker's uid is a base plus Slot
	Dir    string // absolute path of the tenant's folder, with data/ and root/ in it; the worker starts there

	Control  *os.File // descriptor 3 of the worker, see worker/control
	Requests *os.File // 4
	Queries  *os.File // 5
	Broker   *os.File // 6
	Replica  *os.File // 7
	Lease    *os.File // 8: the lease page, read only
	Log      *os.File // 2
}

// PluginSpec describes the plugin to start.
type PluginSpec struct {
	Worker  Process  // returned by Spawner.StartWorker; the plugin ends with this worker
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
	// Ready tells the spawner that the worker serves. The spawner then takes back what
	// it granted for a quick start.
	Ready()
}

// Plugin is a running plugin process.
type Plugin interface {
	Done() <-chan struct{}
	Kill()
	// Pipes returns the plugin's standard output and error. The caller closes them.
	Pipes() (stdout, stderr *os.File)
	// Connect connects to a unix socket by its name in the plugin's directory.
	Connect(ctx context.Context, name string) (*os.File, error)
}
