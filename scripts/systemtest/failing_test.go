package systemtest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"text/tabwriter"
	"time"

	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"
	"golang.org/x/sys/unix"
)

// provider is an upstream on loopback that answers every request in one way.
type provider struct {
	name  string
	url   string
	calls atomic.Int64
}

// answers makes a provider of the handler h.
func answers(name string, h http.HandlerFunc) (*provider, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &provider{name: name, url: "http://" + l.Addr().String() + "/v1"}
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.calls.Add(1)
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "application/json")
		h(w, r)
	}))
	return p, nil
}

// deadProvider makes a provider whose host does not answer the attempt to connect: the queue of
// its socket is full, and nobody empties it.
func deadProvider() (*provider, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		return nil, err
	}
	if err := unix.Listen(fd, 0); err != nil {
		return nil, err
	}
	at, err := unix.Getsockname(fd)
	if err != nil {
		return nil, err
	}
	addr := "127.0.0.1:" + strconv.Itoa(at.(*unix.SockaddrInet4).Port)
	for range 4 {
		_, _ = net.DialTimeout("tcp", addr, 100*time.Millisecond) // stays open, or fails once the queue is full
	}
	return &provider{name: "dead", url: "http://" + addr + "/v1"}, nil
}

// failingProviders returns a provider that serves, and one for each way to fail.
func failingProviders() (good *provider, bad []*provider, err error) {
	if good, err = answers("good", func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"id":"c","object":"chat.completion","choices":[{"index":0,"message":{"role":"assistant","content":"answer"},"finish_reason":"stop"}],"usage":{"prompt_tokens":5,"completion_tokens":1,"total_tokens":6}}`)
	}); err != nil {
		return nil, nil, err
	}
	for _, c := range []struct {
		name string
		h    http.HandlerFunc
	}{
		{"limited", func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusTooManyRequests)
			io.WriteString(w, `{"error":{"message":"slow down"}}`)
		}},
		{"silent", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }},
		{"lying", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `<html>`) }},
	} {
		p, err := answers(c.name, c.h)
		if err != nil {
			return nil, nil, err
		}
		bad = append(bad, p)
	}
	d, err := deadProvider()
	return good, append(bad, d), err
}

// patience is how long the clients wait for an answer; scripts/compat/clients/calls.mjs has the same.
const patience = 4 * time.Second

// sdkCall tells how long a chat call took, and how it ended.
type sdkCall struct {
	Seconds float64 `json:"seconds"`
	End     string  `json:"end"`
}

// sdks make n chat calls, one after the other, with the retries of each client library.
var sdks = []struct {
	name  string
	calls func(url, key, model string, n int) ([]sdkCall, error)
}{{"openai-node", nodeCalls}, {"openai-go", goCalls}}

func nodeCalls(url, key, model string, n int) ([]sdkCall, error) {
	cmd := exec.Command("node", "calls.mjs")
	cmd.Dir = filepath.Join("scripts", "compat", "clients")
	cmd.Env = append(os.Environ(), "BASE_URL="+url, "KEY="+key, "MODEL="+model, "CALLS="+strconv.Itoa(n))
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("scripts/compat/clients/calls.mjs (after `npm ci` there): %w", err)
	}
	var calls []sdkCall
	return calls, json.Unmarshal(out, &calls)
}

func goCalls(url, key, model string, n int) (calls []sdkCall, _ error) {
	client := openai.NewClient(option.WithBaseURL(url), option.WithAPIKey(key), option.WithRequestTimeout(patience))
	ask := openai.ChatCompletionNewParams{Model: model, Messages: []openai.ChatCompletionMessageParamUnion{openai.UserMessage("hello")}}
	for range n {
		start, end := time.Now(), "answer"
		answer, err := client.Chat.Completions.New(context.Background(), ask)
		var refused *openai.Error
		switch {
		case errors.As(err, &refused):
			end = fmt.Sprintf("error %d", refused.StatusCode)
		case errors.Is(err, context.DeadlineExceeded):
			end = "timeout"
		case err != nil || len(answer.Choices) != 1 || answer.Choices[0].Message.Content != "answer":
			end = "nonsense"
		}
		calls = append(calls, sdkCall{time.Since(start).Seconds(), end})
	}
	return calls, nil
}

// runFailing prints what clients with OpenAI's packages meet at providers that fail:
// alone, and through a node whose route has a second provider.
func runFailing(bin string, n int) error {
	dir, err := os.MkdirTemp("", "rig-failing-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	good, bad, err := failingProviders()
	if err != nil {
		return err
	}
	node, err := newNode(bin, filepath.Join(dir, "node"))
	if err != nil {
		return err
	}
	defer node.stop()
	if err := node.serve(); err != nil {
		return err
	}
	key, err := node.tenant("rig", good.url, "{}")
	if err != nil {
		return err
	}
	out := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(out, "CLIENT\tPROVIDER\tALONE: CALLS\tSECONDS\tEND\tFIRST REQUEST: CALLS\tSECONDS\tEND\tNEXT %d: CALLS\tSLOWEST\tANSWERED\n", n-1)
	for _, sdk := range sdks {
		for _, p := range bad {
			name := p.name + "-" + sdk.name // so that nothing is known of it
			if _, err := node.cli(fmt.Sprintf(`kind: Provider
metadata: {name: %[1]s, tenant: rig}
spec: {adapter: openai, base_url: "%[2]s", allow_private: true, timeout: 2s}
---
kind: Route
metadata: {name: %[1]s, tenant: rig}
spec: {targets: [{provider: %[1]s, model: m}, {provider: mock, model: m}]}
`, name, p.url), "apply", "-f", "-"); err != nil {
				return err
			}
			fmt.Fprintf(out, "%s\t%s", sdk.name, p.name)
			for _, c := range []struct {
				url   string
				calls int
			}{{p.url, 1}, {node.base() + "/v1", 1}, {node.base() + "/v1", n - 1}} {
				before := p.calls.Load()
				calls, err := sdk.calls(c.url, key, name, c.calls)
				if err != nil {
					return err
				}
				fmt.Fprintf(out, "\t%d\t%s", p.calls.Load()-before, sum(calls))
			}
			fmt.Fprintln(out)
		}
	}
	return out.Flush()
}

// sum returns two cells: the seconds of the slowest call, and how many calls had an
// answer or, of a single one, how it ended.
func sum(calls []sdkCall) string {
	slowest, answered := 0.0, 0
	for _, c := range calls {
		slowest = max(slowest, c.Seconds)
		if c.End == "answer" {
			answered++
		}
	}
	if len(calls) == 1 {
		return fmt.Sprintf("%.2f\t%s", slowest, calls[0].End)
	}
	return fmt.Sprintf("%.2f\t%d", slowest, answered)
}
