package streams

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// Sixteen unread uploads of 4 MiB do not delay other streams of the same service.
func TestStalledStreamsDoNotBlockOthers(t *testing.T) {
	a, b, _ := startPair(t)
	release := make(chan struct{})
	b.HandleStream("upload", func(_ context.Context, _ string, c net.Conn) {
		word := make([]byte, 5)
		if _, err := io.ReadFull(c, word); err == nil && string(word) == "quick" {
			_, _ = c.Write(word)
			return
		}
		<-release
	})
	var uploads sync.WaitGroup
	stuck := make([]net.Conn, 16)
	for i := range stuck {
		stuck[i] = open(t, a, "b", "upload")
		uploads.Go(func() {
			if n, err := stuck[i].Write(make([]byte, 4<<20)); err == nil || n > 2*streamWindowBytes {
				t.Errorf("wrote %d bytes of an unread upload: %v", n, err)
			}
		})
	}
	testbed.Eventually(t, "the uploads to start", func() bool {
		return a.outboundSessions[[2]string{"b", "upload"}].session.mux.NumStreams() >= 16
	})
	for range 20 {
		c := open(t, a, "b", "upload")
		if _, err := c.Write([]byte("quick")); err != nil {
			t.Fatal(err)
		}
		_ = c.SetReadDeadline(time.Now().Add(testTimeout))
		if _, err := io.ReadFull(c, make([]byte, 5)); err != nil {
			t.Fatal(err)
		}
		_ = c.Close()
	}
	close(release)
	for _, c := range stuck {
		_, _ = io.ReadAll(c) // the handler has returned
		_ = c.Close()
	}
	uploads.Wait()
}

func TestDataWrittenBeforeCloseIsDelivered(t *testing.T) {
	a, b, _ := startPair(t)
	data := bytes.Repeat([]byte("0123456789abcdef"), streamWindowBytes/16)
	given := make(chan struct{})
	b.HandleStream("give", func(_ context.Context, _ string, c net.Conn) {
		// the stream's initial status byte has already used one byte of the flow-control window
		_, _ = c.Write(data[1:])
		_ = c.Close()
		close(given)
	})
	c := open(t, a, "b", "give")
	defer c.Close()
	<-given
	got, err := io.ReadAll(c)
	if err != nil || !bytes.Equal(got, data[1:]) {
		t.Fatalf("read %d bytes of %d, %v", len(got), len(data)-1, err)
	}
}

func TestStreamClosedRightAfterWriteIsDelivered(t *testing.T) {
	a, b, _ := startPair(t)
	got := make(chan string, 100)
	b.HandleStream("note", func(_ context.Context, _ string, c net.Conn) {
		data, _ := io.ReadAll(c)
		got <- string(data)
	})
	for range cap(got) {
		c := open(t, a, "b", "note")
		if _, err := c.Write([]byte("note")); err != nil {
			t.Fatal(err)
		}
		_ = c.Close()
	}
	for range cap(got) {
		if s := <-got; s != "note" {
			t.Fatalf("got %q", s)
		}
	}
}

func TestHalfCloseKeepsOtherDirectionOpen(t *testing.T) {
	a, b, _ := startPair(t)
	b.HandleStream("sum", func(_ context.Context, _ string, c net.Conn) {
		if data, err := io.ReadAll(c); err == nil {
			_, _ = c.Write(bytes.ToUpper(data))
		}
	})
	c := open(t, a, "b", "sum")
	defer c.Close()
	if _, err := c.Write([]byte("abc")); err != nil {
		t.Fatal(err)
	}
	if err := c.(*stream).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Write([]byte("d")); err == nil {
		t.Error("wrote after CloseWrite")
	}
	if got, err := io.ReadAll(c); err != nil || string(got) != "ABC" {
		t.Fatalf("read %q, %v", got, err)
	}
}

// When the reader closes the stream, the handler sees EOF and closes its end, which stops its
// writer. No timeout is involved.
func TestCloseStopsRemoteWriter(t *testing.T) {
	a, b, _ := startPair(t)
	ended := make(chan error, 1)
	b.HandleStream("pour", func(_ context.Context, _ string, c net.Conn) {
		go func() {
			_, _ = io.Copy(io.Discard, c)
			_ = c.Close()
		}()
		var err error
		for err == nil {
			_, err = c.Write(make([]byte, 100<<10))
		}
		ended <- err
	})
	c := open(t, a, "b", "pour")
	if _, err := io.ReadFull(c, make([]byte, 1<<20)); err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; !errors.Is(err, net.ErrClosed) {
		t.Fatalf("writer got %v", err)
	}
	testbed.Eventually(t, "the stream to be released", func() bool {
		return a.outboundSessions[[2]string{"b", "pour"}].session.mux.NumStreams() == 0
	})
}

func TestCloseUnblocksReadAndWrite(t *testing.T) {
	a, b, _ := startPair(t)
	b.HandleStream("hold", func(ctx context.Context, _ string, _ net.Conn) { <-ctx.Done() })
	c := open(t, a, "b", "hold")
	results := make(chan error, 2)
	go func() {
		_, err := c.Read(make([]byte, 1))
		results <- err
	}()
	go func() {
		_, err := c.Write(make([]byte, 2*streamWindowBytes))
		results <- err
	}()
	_ = c.Close()
	for range 2 {
		if err := <-results; !errors.Is(err, net.ErrClosed) {
			t.Errorf("got %v", err)
		}
	}
	if err := c.SetDeadline(time.Time{}); !errors.Is(err, net.ErrClosed) {
		t.Errorf("deadline: %v", err)
	}
}

func TestReadAndWriteHonorDeadline(t *testing.T) {
	a, b, _ := startPair(t)
	b.HandleStream("hold", func(ctx context.Context, _ string, _ net.Conn) { <-ctx.Done() })
	c := open(t, a, "b", "hold")
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(10 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("read: %v", err)
	}
	if _, err := c.Write(make([]byte, 2*streamWindowBytes)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("write: %v", err)
	}
}

func TestStreamToUnknownServiceFailsOnFirstRead(t *testing.T) {
	a, _, _ := startPair(t)
	for _, name := range []string{"nonesuch", "No Such"} {
		c := open(t, a, "b", name)
		for range 2 {
			_, err := c.Read(make([]byte, 1))
			wrongCode := name == "nonesuch" && bulkhead.AsError(err).Code != "service_unknown"
			if err == nil || wrongCode {
				t.Errorf("%s: got %v", name, err)
			}
		}
		_ = c.Close()
	}
}
