package models_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/models"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/spawn"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// BenchmarkColdStart reports the phases of a hosted model's start in milliseconds: acquiring the
// slice and weights, setting up the sandbox, listening, and generating the first token. Set
// LLAMA_SERVER and MODEL=FILE.gguf to use a real server.
func BenchmarkColdStart(b *testing.B) {
	n := newNode(b, models.Config{})
	n.applyModel("acme", nil)
	argv, read := []string{filepath.Join(testBinariesDir, "server"), control.ModelSocket, "/weights"}, []string{testBinariesDir}
	if server, err := exec.LookPath(os.Getenv("LLAMA_SERVER")); err == nil {
		text, err := os.ReadFile(os.Getenv("MODEL"))
		if err != nil {
			b.Fatal(err)
		}
		n.setWeights("acme", string(text))
		argv = []string{server, "-m", "/weights/model.gguf", "--host", control.ModelSocket, "-t", "1"}
		read = []string{filepath.Dir(filepath.Dir(server))}
	}
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		b.Fatal(err)
	}
	defer null.Close()
	var parts [4]time.Duration
	for b.Loop() {
		at := time.Now()
		part := func(i int) { parts[i] += time.Since(at); at = time.Now() }
		slice, err := n.slices.Acquire(b.Context(), "acme", "small", "tiny")
		if err != nil {
			b.Fatal(err)
		}
		t, _ := n.state.View().Tenant("acme")
		dir, err := n.weights.Open(b.Context(), "acme", "story", n.spawner.ServerUID(t.Slot))
		if err != nil {
			b.Fatal(err)
		}
		part(0)
		p, err := n.spawner.StartServer(spawn.ServerSpec{
			Tenant: "acme", Slot: t.Slot, Name: "tiny", Argv: argv, Read: read, Weights: dir, Log: null,
			Limits: spawn.Limits{MemoryBytes: 1 << 30},
		})
		if err != nil {
			b.Fatal(err)
		}
		part(1)
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			f, err := n.spawner.ConnectServer(ctx, p)
			if err != nil {
				return nil, err
			}
			defer f.Close()
			return net.FileConn(f)
		}}}
		listens, status := false, 0
		for status != http.StatusOK {
			resp, err := client.Post("http://m/v1/completions", "application/json", strings.NewReader(`{"prompt":"a","max_tokens":1}`))
			if err != nil {
				continue
			}
			if !listens {
				part(2)
				listens = true
			}
			io.Copy(io.Discard, resp.Body)
			resp.Body.Close()
			status = resp.StatusCode
		}
		part(3)
		n.spawner.StopServer(p, time.Minute)
		slice.Release(false)
	}
	for i, name := range []string{"claim", "sandbox", "listen", "token"} {
		b.ReportMetric(float64(parts[i].Microseconds())/1000/float64(b.N), name+"-ms")
	}
}
