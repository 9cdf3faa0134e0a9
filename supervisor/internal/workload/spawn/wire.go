package spawn

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"runtime"
	"syscall"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"golang.org/x/sys/unix"
)

// A packet is one JSON message with at most maxFDsPerPacket descriptors.
const (
	maxPacketBytes  = 64 << 10
	maxFDsPerPacket = 7
)

// Operations of the spawner protocol, each with the descriptors that its request carries. opInit
// must be sent first, and only once.
const (
	opInit            = "init"     // probes the host; carries the worker binary
	opStartWorker     = "worker"   // starts a worker; carries the seven file descriptors listed in WorkerSpec
	opStartPlugin     = "plugin"   // starts a plugin for the worker Process; carries the binary; returns stdout and stderr
	opDescribePlugin  = "describe" // runs a plugin in describe mode; carries the binary; returns reply.Output
	opStartServer     = "server"   // starts a sandbox init process; carries its log and its socket
	opConnectPlugin   = "connect"  // connects to a plugin's socket; returns the connection
	opMarkWorkerReady = "ready"    // ends the extra CPU weight that a worker has during startup
	opKill            = "kill"     // kills a process; has no reply
)

// request is a message from the supervisor to the spawner. The ID of a request that starts a
// process identifies that process from then on.
type request struct {
	ID      uint64         `json:"id"`
	Op      string         `json:"op"`
	Process uint64         `json:"process,omitempty"`
	Name    string         `json:"name,omitempty"`
	Init    *initRequest   `json:"init,omitempty"`
	Worker  *workerRequest `json:"worker,omitempty"`
	Plugin  *pluginRequest `json:"plugin,omitempty"`
	Server  *serverRequest `json:"server,omitempty"`
}

type initRequest struct {
	ScratchDir   string `json:"scratch_dir"`
	NoNamespaces bool   `json:"no_namespaces"`
	NoCgroups    bool   `json:"no_cgroups"`
}

type workerRequest struct {
	Tenant string   `json:"tenant"`
	Slot   uint32   `json:"slot"`
	Dir    string   `json:"dir"`
	Env    []string `json:"env"`
	Limits Limits   `json:"limits"`
}

type pluginRequest struct {
	Name   string   `json:"name"`
	Digest string   `json:"digest"`
	Env    []string `json:"env"`
	Limits Limits   `json:"limits"`
}

type serverRequest struct {
	Tenant string   `json:"tenant"`
	Name   string   `json:"name"`
	Slot   uint32   `json:"slot"`
	Mounts []string `json:"mounts"` // host paths that the sandbox init process mounts
	Limits Limits   `json:"limits"`
}

// reply is the response to the request ID or, if Exit is set, reports that the process ID has exited.
type reply struct {
	ID             uint64          `json:"id"`
	Err            string          `json:"err,omitempty"`
	DigestMismatch bool            `json:"digest_mismatch,omitempty"` // true if the error in Err is ErrDigestMismatch
	PID            int             `json:"pid,omitempty"`
	Layers         []control.Layer `json:"layers,omitempty"`
	Output         []byte          `json:"output,omitempty"`
	Exit           *Exit           `json:"exit,omitempty"`
}

func sendPacket(conn *net.UnixConn, message any, files []*os.File) error {
	b, err := json.Marshal(message)
	if err != nil {
		return err
	}
	if len(b) > maxPacketBytes || len(files) > maxFDsPerPacket {
		return fmt.Errorf("message of %d bytes with %d descriptors is too large", len(b), len(files))
	}
	fds := make([]int, 0, maxFDsPerPacket)
	for _, f := range files {
		if f == nil {
			return fmt.Errorf("descriptor %d is missing", len(fds))
		}
		fd, err := rawFD(f)
		if err != nil {
			return err
		}
		fds = append(fds, fd)
	}
	var rights []byte
	if len(fds) > 0 {
		rights = syscall.UnixRights(fds...)
	}
	_, _, err = conn.WriteMsgUnix(b, rights, nil)
	runtime.KeepAlive(files)
	return err
}

// receivePacket reads one message and returns its descriptors, which have close-on-exec set. The
// caller must close them.
func receivePacket(conn *net.UnixConn, message any) ([]*os.File, error) {
	b := make([]byte, maxPacketBytes)
	oob := make([]byte, unix.CmsgSpace(4*maxFDsPerPacket))
	n, oobn, flags, _, err := conn.ReadMsgUnix(b, oob)
	if err != nil {
		return nil, err
	}
	files, err := parsePassedFiles(oob[:oobn])
	switch {
	case err != nil:
	case n == 0:
		err = net.ErrClosed // An empty packet means end of file.
	case flags&(unix.MSG_TRUNC|unix.MSG_CTRUNC) != 0:
		err = fmt.Errorf("message is larger than %d bytes or %d descriptors", maxPacketBytes, maxFDsPerPacket)
	default:
		err = json.Unmarshal(b[:n], message)
	}
	if err != nil {
		closeAll(files)
		return nil, err
	}
	return files, nil
}

func parsePassedFiles(oob []byte) ([]*os.File, error) {
	messages, err := syscall.ParseSocketControlMessage(oob)
	if err != nil {
		return nil, err
	}
	var files []*os.File
	for i := range messages {
		fds, err := syscall.ParseUnixRights(&messages[i])
		if err != nil {
			continue
		}
		for _, fd := range fds {
			files = append(files, os.NewFile(uintptr(fd), "passed"))
		}
	}
	return files, nil
}
