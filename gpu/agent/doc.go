// Package agent keeps NVIDIA's driver library out of the supervisor. NVML can hang or crash, so each
// call runs in a new bulkhead-gpu process that can be killed.
//
// [Client] runs in the supervisor and [Serve] in the child. The child reads one JSON request from
// stdin, writes the JSON response to stdout and exits; it also exits when stdin is closed. Both sides
// reject unknown fields.
//
// A call always returns at its deadline. A process that survives SIGKILL because it is stuck in the
// kernel driver is abandoned. While three such processes exist, no new one is started.
package agent
