package streams

import (
	"context"
	"io"
	"net"
	"testing"
)

// BenchmarkRoundTrip echoes 1 KiB over an open stream, which resembles journal replication.
func BenchmarkRoundTrip(b *testing.B) {
	a, _, _ := startPair(b)
	c := open(b, a, "b", "echo")
	defer c.Close()
	buf := make([]byte, 1<<10)
	for b.Loop() {
		if _, err := c.Write(buf); err != nil {
			b.Fatal(err)
		}
		if _, err := io.ReadFull(c, buf); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkThroughput(b *testing.B) {
	a, far, _ := startPair(b)
	far.HandleStream("sink", func(_ context.Context, _ string, c net.Conn) { _, _ = io.Copy(io.Discard, c) })
	c := open(b, a, "b", "sink")
	defer c.Close()
	buf := make([]byte, 256<<10)
	b.SetBytes(int64(len(buf)))
	for b.Loop() {
		if _, err := c.Write(buf); err != nil {
			b.Fatal(err)
		}
	}
}
