package systemtest

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// directive steers the mock from inside a prompt: [[mock l=50 c=100 d=10 a=1024
// s=32 h=1 e=503 k=A]].
type directive struct {
	latency time.Duration // l: ms before the answer
	chunks  int           // c: events of a stream
	delay   time.Duration // d: ms between events
	answer  int           // a: bytes of a plain answer
	size    int           // s: bytes per event
	hang    bool          // h: never answer
	status  int           // e: answer this error
	label   string        // k: counter label
	noUsage bool          // u=0: leave the usage out
	in, out int           // i, o: tokens reported
}

func parseDirective(body []byte) directive {
	d := directive{chunks: 10, answer: 1024, size: 32, label: "-", in: 256, out: 256}
	i := bytes.Index(body, []byte("[[mock "))
	if i < 0 {
		return d
	}
	rest := body[i+7:]
	j := bytes.Index(rest, []byte("]]"))
	if j < 0 {
		return d
	}
	for _, f := range strings.Fields(string(rest[:j])) {
		k, v, _ := strings.Cut(f, "=")
		n, _ := strconv.Atoi(v)
		switch k {
		case "l":
			d.latency = time.Duration(n) * time.Millisecond
		case "c":
			d.chunks = n
		case "d":
			d.delay = time.Duration(n) * time.Millisecond
		case "a":
			d.answer = n
		case "s":
			d.size = n
		case "h":
			d.hang = n != 0
		case "e":
			d.status = n
		case "k":
			d.label = v
		case "u":
			d.noUsage = n == 0
		case "i":
			d.in = n
		case "o":
			d.out = n
		}
	}
	return d
}

// ceiling returns the max_tokens of a body, which no provider exceeds.
func ceiling(body []byte) int {
	_, rest, found := bytes.Cut(body, []byte(`"max_tokens":`))
	rest = bytes.TrimLeft(rest, " ")
	digits := rest[:len(rest)-len(bytes.TrimLeft(rest, "0123456789"))]
	if n, err := strconv.Atoi(string(digits)); found && err == nil {
		return n
	}
	return math.MaxInt
}

// entry is the mock's own record of a request: what it would put on its bill.
type entry struct {
	Client   string `json:"client_request_id"` // X-Client-Request-Id of the caller
	Label    string `json:"label"`
	Complete bool   `json:"complete"` // the whole answer was written
	Status   int    `json:"status"`
	Input    int    `json:"input"`
	Output   int    `json:"output"`
	Peer     string `json:"peer"` // address of the caller
	At       int64  `json:"at"`   // arrival, Unix microseconds
}

// mock counts what it served.
type mock struct {
	mu      sync.Mutex
	labels  map[string]map[string]int
	journal *os.File
}

// runMock answers at args[0], and appends one JSON line for every request answered
// or cut to the file args[1], if it is given.
func runMock(args []string) error {
	m := &mock{labels: map[string]map[string]int{}}
	if len(args) > 1 {
		f, err := os.OpenFile(args[1], os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		m.journal = f
	}
	l, err := net.Listen("tcp", args[0])
	if err != nil {
		return err
	}
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		go m.serve(c)
	}
}

func (m *mock) record(e entry) {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.labels[e.Label]
	if l == nil {
		l = map[string]int{}
		m.labels[e.Label] = l
	}
	l["requests"]++
	if e.Complete && e.Status == 200 {
		l["complete"]++
	}
	if m.journal != nil {
		b, _ := json.Marshal(e)
		m.journal.Write(append(b, '\n'))
	}
}

// request is what the mock reads of one request.
type request struct {
	method, path, client string
	body                 []byte
}

func readRequest(c net.Conn, r *bufio.Reader, buf []byte) (request, []byte, error) {
	var q request
	line, err := r.ReadSlice('\n')
	if err != nil {
		return q, buf, err
	}
	f := bytes.Fields(line)
	if len(f) != 3 {
		return q, buf, errors.New("bad request line")
	}
	q.method, q.path = string(f[0]), string(f[1])
	n := 0
	chunked := false
	for {
		line, err := r.ReadSlice('\n')
		if err != nil {
			return q, buf, err
		}
		line = bytes.TrimRight(line, "\r\n")
		if len(line) == 0 {
			break
		}
		k, v, _ := bytes.Cut(line, []byte(":"))
		v = bytes.TrimSpace(v)
		switch {
		case bytes.EqualFold(k, []byte("content-length")):
			n, _ = strconv.Atoi(string(v))
		case bytes.EqualFold(k, []byte("transfer-encoding")):
			chunked = true
		case bytes.EqualFold(k, []byte("x-client-request-id")):
			q.client = string(v)
		}
	}
	if chunked {
		return q, buf, errors.New("chunked body")
	}
	kept := min(n, keptHead+keptTail)
	if cap(buf) < kept {
		buf = make([]byte, keptHead+keptTail)
	}
	q.body = buf[:kept]
	if n == kept {
		_, err = io.ReadFull(r, q.body)
		return q, buf, err
	}
	if _, err = io.ReadFull(r, q.body[:keptHead]); err != nil {
		return q, buf, err
	}
	if err = drop(c, r, n-kept); err != nil {
		return q, buf, err
	}
	_, err = io.ReadFull(r, q.body[keptHead:])
	return q, buf, err
}

// Of a large body the middle is dropped: the directive is at its start, what
// asks for a stream at its end.
const keptHead, keptTail = 16 << 10, 2 << 10

// drop skips n bytes of a body, those that are still in the socket without
// copying them: the mock must not be what is measured.
func drop(c net.Conn, r *bufio.Reader, n int) error {
	skipped, err := r.Discard(min(r.Buffered(), n))
	if err != nil {
		return err
	}
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err != nil {
		return err
	}
	var none [1]byte // MSG_TRUNC leaves the buffer alone, whatever length it is given
	for n -= skipped; n > 0; {
		var got uintptr
		var errno syscall.Errno
		if err := raw.Read(func(fd uintptr) bool {
			got, _, errno = syscall.Syscall6(syscall.SYS_RECVFROM, fd, uintptr(unsafe.Pointer(&none[0])), uintptr(n), unix.MSG_TRUNC, 0, 0)
			return errno != syscall.EAGAIN
		}); err != nil {
			return err
		}
		if errno == syscall.EINTR {
			continue
		}
		if errno != 0 {
			return errno
		}
		if got == 0 {
			return io.ErrUnexpectedEOF
		}
		n -= int(got)
	}
	return nil
}

func (m *mock) serve(c net.Conn) {
	defer c.Close()
	r := bufio.NewReaderSize(c, 16<<10)
	peer, _, _ := net.SplitHostPort(c.RemoteAddr().String())
	var buf, out []byte
	for {
		q, b, err := readRequest(c, r, buf)
		buf = b
		if err != nil {
			return
		}
		if q.method == "GET" {
			out = m.stats(out[:0], q.path)
			if _, err := c.Write(out); err != nil {
				return
			}
			continue
		}
		d := parseDirective(q.body)
		d.out = min(d.out, ceiling(q.body))
		e := entry{Client: q.client, Label: d.label, Status: 200, Input: d.in, Output: d.out, Peer: peer, At: time.Now().UnixMicro()}
		if d.latency > 0 {
			time.Sleep(d.latency)
		}
		if d.hang {
			m.record(entry{Client: q.client, Label: d.label, Peer: peer, At: e.At})
			r.ReadByte() // until the peer goes away
			return
		}
		switch {
		case d.status != 0:
			e.Status, e.Input, e.Output = d.status, 0, 0
			out = plainAnswer(out[:0], d.status, []byte(`{"error":{"message":"mock error","type":"server_error","param":null,"code":null}}`))
			_, err = c.Write(out)
		case bytes.Contains(q.body, []byte(`"stream":true`)):
			out, err = streamAnswer(c, out, d)
		default:
			out = completion(out[:0], d)
			_, err = c.Write(out)
		}
		e.Complete = err == nil
		m.record(e)
		if err != nil {
			return
		}
	}
}

func (m *mock) stats(out []byte, path string) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	if path == "/_reset" {
		m.labels = map[string]map[string]int{}
	}
	b, _ := json.Marshal(m.labels)
	return plainAnswer(out, 200, b)
}

// TestStreamIsWrittenEventByEvent: a pipe hands over one write a read.
func TestStreamIsWrittenEventByEvent(t *testing.T) {
	t.Parallel()
	ours, theirs := net.Pipe()
	go func() {
		defer theirs.Close()
		streamAnswer(theirs, nil, directive{chunks: 5, size: 8, in: 3, out: 5})
	}()
	buf := make([]byte, 64<<10)
	for i := 0; ; i++ {
		n, err := ours.Read(buf)
		if err == io.EOF {
			// head, five pieces, finish, usage, [DONE], end of the chunks
			if i != 10 {
				t.Errorf("%d writes, want 10", i)
			}
			return
		}
		if c := bytes.Count(buf[:n], []byte("data: ")); c > 1 {
			t.Errorf("write %d has %d events", i, c)
		}
	}
}

// TestMockReadsLargeBodies: the middle of a body is dropped, not what steers.
func TestMockReadsLargeBodies(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	m := &mock{labels: map[string]map[string]int{}}
	go func() {
		if c, err := l.Accept(); err == nil {
			m.serve(c)
		}
	}()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(time.Minute))
	r := bufio.NewReader(c)
	for _, size := range []int{10, keptHead, keptHead + keptTail, keptHead + keptTail + 1, 100_000, 3 << 20} {
		for _, stream := range []bool{false, true} {
			body := fmt.Sprintf(`{"messages":[{"content":"[[mock k=big o=7]]%s"}],"stream":%t}`, strings.Repeat("z", size), stream)
			go fmt.Fprintf(c, "POST /v1/chat/completions HTTP/1.1\r\nX-Client-Request-Id: %d\r\nContent-Length: %d\r\n\r\n%s", size, len(body), body)
			resp, err := http.ReadResponse(r, nil)
			if err != nil {
				t.Fatalf("%d bytes: %v", size, err)
			}
			b, err := io.ReadAll(resp.Body)
			if err != nil || !bytes.Contains(b, []byte(`"completion_tokens":7`)) || stream != bytes.Contains(b, []byte("[DONE]")) {
				t.Errorf("%d bytes, stream %t: %v %.200s", size, stream, err, b)
			}
		}
	}
	fmt.Fprint(c, "GET /_stats HTTP/1.1\r\n\r\n")
	resp, err := http.ReadResponse(r, nil)
	if err != nil {
		t.Fatal(err)
	}
	var stats map[string]map[string]int
	if err := json.NewDecoder(resp.Body).Decode(&stats); err != nil || stats["big"]["complete"] != 12 {
		t.Errorf("%v %v", stats, err)
	}
}

func TestCeiling(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]int{
		`{"max_tokens":88,"stream":true}`: 88, `{"max_tokens": 7}`: 7, `{"messages":[]}`: math.MaxInt, `{"max_tokens":null}`: math.MaxInt,
	} {
		if got := ceiling([]byte(body)); got != want {
			t.Errorf("%s: %d, want %d", body, got, want)
		}
	}
}
