package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/record"
)

// redialPause keeps a client from spinning while the gateway is down.
const redialPause = 10 * time.Millisecond

// connection is a keep-alive connection that is dialed on first use and again after a failure.
type connection struct {
	conn   net.Conn // nil while disconnected
	reader *bufio.Reader
}

func (c *connection) ensureDialed(addr string) error {
	if c.conn != nil {
		return nil
	}
	conn, err := net.DialTimeout("tcp", addr, 5*time.Second)
	if err != nil {
		return err
	}
	c.conn = conn
	c.reader = bufio.NewReaderSize(conn, 16<<10)
	return nil
}

func (c *connection) close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}

// exchange holds how one request is to be sent (when, streamed or not, aborted or not) and what was
// observed of its response.
type exchange struct {
	start       time.Time // scheduled start
	stream      bool
	cancel      bool          // abort the request instead of reading the entire response
	cancelEarly bool          // abort without waiting for the response headers
	cancelDelay time.Duration // time between sending the request and an early abort

	headerLatency time.Duration
	requestID     string
	status        int  // 0 until the response headers have arrived
	connReusable  bool // the connection can carry another request
}

// sendRequest performs one request on conn and records its outcome. Streaming and cancellation follow
// from the sequence number, so that their proportions are exact.
func (g *generator) sendRequest(conn *connection, start time.Time) {
	n := g.requestSeq.Add(1)
	mixedStream := g.mixStreamingAndPlain && n%2 == 1
	cancel := float64(n%100) < g.cancelFraction*100
	x := exchange{
		start:       start,
		stream:      g.stream || mixedStream,
		cancel:      cancel,
		cancelEarly: cancel && n%3 == 0,
		cancelDelay: time.Duration(n%10) * time.Millisecond,
	}

	err := g.roundTrip(conn, &x)
	if !x.connReusable {
		conn.close()
	}
	g.recordOutcome(&x, time.Since(start), err)
	if err != nil {
		time.Sleep(g.errorPause)
	}
}

func (g *generator) recordOutcome(x *exchange, latency time.Duration, err error) {
	line := record.ClientRequest{
		ID:             x.requestID,
		Status:         x.status,
		Complete:       err == nil && !x.cancel,
		StartMicros:    x.start.UnixMicro(),
		DurationMicros: latency.Microseconds(),
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case err != nil:
		line.Error = err.Error()
		g.errors[line.Error]++
	case x.cancel:
		g.canceledCount++
	default:
		g.latencies = append(g.latencies, latency)
		g.headerLatencies = append(g.headerLatencies, x.headerLatency)
	}
	if g.requestLog != nil {
		g.requestLog.Encode(line)
	}
}

// roundTrip writes the request and reads the response. Its errors name only the failed step,
// because the result counts errors by message.
func (g *generator) roundTrip(conn *connection, x *exchange) error {
	if err := conn.ensureDialed(g.addr); err != nil {
		time.Sleep(redialPause)
		return errors.New("dial")
	}
	request := g.plainRequest
	if x.stream {
		request = g.streamRequest
	}
	conn.conn.SetDeadline(time.Now().Add(g.timeout))
	if _, err := conn.conn.Write(request); err != nil {
		return errors.New("write")
	}
	if x.cancelEarly {
		time.Sleep(x.cancelDelay)
		return nil
	}

	resp, err := http.ReadResponse(conn.reader, nil)
	if err != nil {
		return errors.New("read headers")
	}
	x.headerLatency = time.Since(x.start)
	x.requestID = resp.Header.Get("X-Request-Id")
	x.status = resp.StatusCode
	if x.cancel && x.status == http.StatusOK {
		resp.Body.Read(make([]byte, 16))
		return nil
	}

	endsWithDone, err := g.drainBody(resp.Body)
	if err != nil {
		return errors.New("read body")
	}
	x.connReusable = !resp.Close
	switch {
	case resp.StatusCode != http.StatusOK:
		return fmt.Errorf("http_%d", resp.StatusCode)
	case x.stream && !endsWithDone:
		return errors.New("stream without [DONE]")
	}
	return nil
}

// drainBody reads body to its end and reports whether its last bytes contain the [DONE] event.
func (g *generator) drainBody(body io.Reader) (endsWithDone bool, err error) {
	const suffixLen = 64
	buf := make([]byte, 32<<10)
	if g.readDelay > 0 {
		buf = buf[:512]
	}

	var suffix []byte
	for {
		time.Sleep(g.readDelay)
		n, err := body.Read(buf)
		suffix = append(suffix, buf[:n]...)
		if len(suffix) > suffixLen {
			suffix = append(suffix[:0], suffix[len(suffix)-suffixLen:]...)
		}
		if errors.Is(err, io.EOF) {
			return bytes.Contains(suffix, []byte("[DONE]")), nil
		}
		if err != nil {
			return false, err
		}
	}
}
