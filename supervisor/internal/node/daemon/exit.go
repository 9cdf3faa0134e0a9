package daemon

// Exit statuses of the process. They tell the service manager whether to restart the node; see
// configs/systemd. An error of type *configs.InvalidError leads to status 2.
const (
	exitDiskStalled = 3 // the node stopped itself because its disk failed; a restart may help
	exitExpelled    = 4 // the node was removed or its disk was rolled back; it must not restart
)

// exitError is an error that determines the exit status of the process.
type exitError struct {
	error
	status int
}

func (e *exitError) Unwrap() error { return e.error }

// ExitStatus returns the exit status. Package cli looks for this method.
func (e *exitError) ExitStatus() int { return e.status }
