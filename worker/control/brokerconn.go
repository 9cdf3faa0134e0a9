//go:build linux

package control

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"syscall"
)

// maxResponseFiles is the maximum number of descriptors in a response: a plugin's stdout and stderr.
const maxResponseFiles = 2

// BrokerConn is one end of a broker socket. It exchanges JSON packets, and responses can carry
// descriptors. Its methods are safe for concurrent use, except that only one read may run at a time.
//
// Requests cannot carry descriptors: the kernel discards them and ReadRequest fails. A worker
// therefore cannot pass a descriptor to the supervisor.
type BrokerConn struct{ conn *net.UnixConn }

// NewBrokerConn takes ownership of the seqpacket socket conn.
func NewBrokerConn(conn *net.UnixConn) *BrokerConn { return &BrokerConn{conn: conn} }

// FileBrokerConn creates a BrokerConn from the descriptor of a seqpacket socket and closes file. It
// works in the sandbox, because it neither creates nor connects a socket.
func FileBrokerConn(file *os.File) (*BrokerConn, error) {
	defer file.Close()
	conn, err := net.FileConn(file)
	if err != nil {
		return nil, fmt.Errorf("broker socket: %w", err)
	}
	unixConn, ok := conn.(*net.UnixConn)
	if !ok || conn.LocalAddr().Network() != "unixpacket" {
		conn.Close()
		return nil, fmt.Errorf("broker socket: is a %s socket, want unixpacket", conn.LocalAddr().Network())
	}
	return NewBrokerConn(unixConn), nil
}

// Close closes the socket. A blocked read returns an error.
func (b *BrokerConn) Close() error { return b.conn.Close() }

// SendRequest sends a request to the server side.
func (b *BrokerConn) SendRequest(req BrokerRequest) error {
	return b.send(req, nil)
}

// ReadRequest reads the next request. It returns ErrFrame if the peer violates the protocol.
func (b *BrokerConn) ReadRequest() (BrokerRequest, error) {
	raw, _, err := b.receive(nil)
	if err != nil {
		return BrokerRequest{}, err
	}
	return Decode[BrokerRequest](raw)
}

// SendResponse sends a response with duplicates of files attached. The caller must still close files.
func (b *BrokerConn) SendResponse(response BrokerResponse, files ...*os.File) error {
	if len(files) > maxResponseFiles {
		return fmt.Errorf("send broker response: internal error: %d descriptors", len(files))
	}
	return b.sendFiles(response, files, nil)
}

// sendFiles sends a response with the descriptors fds and those of files. It recurses through
// RawConn.Control for each file, because File.Fd would switch the open file description, which the
// receiver shares, to blocking mode.
func (b *BrokerConn) sendFiles(response BrokerResponse, files []*os.File, fds []int) error {
	if len(files) == 0 {
		var oob []byte
		if len(fds) > 0 {
			oob = syscall.UnixRights(fds...)
		}
		return b.send(response, oob)
	}
	raw, err := files[0].SyscallConn()
	if err != nil {
		return fmt.Errorf("send broker response: %w", err)
	}
	var sendErr error
	err = raw.Control(func(fd uintptr) { sendErr = b.sendFiles(response, files[1:], append(fds, int(fd))) })
	if err != nil {
		return fmt.Errorf("send broker response: %w", err)
	}
	return sendErr
}

// ReadResponse reads the next response and its descriptors, which the caller must close. The
// descriptors are non-blocking and close-on-exec.
func (b *BrokerConn) ReadResponse() (BrokerResponse, []*os.File, error) {
	raw, oob, err := b.receive(make([]byte, syscall.CmsgSpace(4*maxResponseFiles)))
	if err != nil {
		return BrokerResponse{}, nil, err
	}
	files, err := parseFiles(oob)
	if err != nil {
		return BrokerResponse{}, nil, err
	}
	response, err := Decode[BrokerResponse](raw)
	if err != nil {
		closeFiles(files)
		return BrokerResponse{}, nil, err
	}
	return response, files, nil
}

func (b *BrokerConn) send(v any, oob []byte) error {
	packet, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode broker packet: %w", err)
	}
	if len(packet) > MaxPacket {
		return fmt.Errorf("encode broker packet: %w: %d bytes, at most %d", ErrFrame, len(packet), MaxPacket)
	}
	if _, _, err := b.conn.WriteMsgUnix(packet, oob, nil); err != nil {
		return fmt.Errorf("send broker packet: %w", err)
	}
	return nil
}

// receive reads one packet. oob is the buffer for control messages; if it is nil, a packet with
// descriptors is an error.
func (b *BrokerConn) receive(oob []byte) (packet, rights []byte, err error) {
	packet = make([]byte, MaxPacket)
	n, oobn, flags, _, err := b.conn.ReadMsgUnix(packet, oob)
	if err != nil {
		return nil, nil, fmt.Errorf("read broker packet: %w", err)
	}
	if flags&(syscall.MSG_TRUNC|syscall.MSG_CTRUNC) != 0 {
		files, _ := parseFiles(oob[:oobn])
		closeFiles(files)
		return nil, nil, fmt.Errorf("read broker packet: %w: too long or with descriptors", ErrFrame)
	}
	return packet[:n], oob[:oobn], nil
}

// parseFiles returns the descriptors in the socket control messages oob.
func parseFiles(oob []byte) ([]*os.File, error) {
	if len(oob) == 0 {
		return nil, nil
	}
	messages, err := syscall.ParseSocketControlMessage(oob)
	if err != nil {
		return nil, fmt.Errorf("read descriptors: %w", err)
	}
	var files []*os.File
	for i := range messages {
		fds, err := syscall.ParseUnixRights(&messages[i])
		if err != nil {
			continue // a control message without descriptors, such as credentials
		}
		for _, fd := range fds {
			// Without O_NONBLOCK the runtime would give each blocked read a
			// thread of its own, and Close would not wake it.
			if err := syscall.SetNonblock(fd, true); err != nil {
				syscall.Close(fd)
				continue
			}
			files = append(files, os.NewFile(uintptr(fd), "brokered"))
		}
	}
	return files, nil
}

func closeFiles(files []*os.File) {
	for _, f := range files {
		f.Close()
	}
}
