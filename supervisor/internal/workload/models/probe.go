package models

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/spawn"
)

// maxProbeResponseBytes is the maximum number of bytes that are read of a response to a probe.
const maxProbeResponseBytes = 1 << 20

// probeRequests are minimal inference requests, each with a marker that a valid response contains.
// They are tried in order until the server does not reject one with a 4xx status.
var probeRequests = [...]struct{ path, body, marker string }{
	{"/v1/completions", `"prompt":"a","max_tokens":1`, `"choices"`},
	{"/v1/chat/completions", `"messages":[{"role":"user","content":"a"}],"max_tokens":1`, `"choices"`},
	{"/v1/embeddings", `"input":"a"`, `"embedding"`},
}

// probe checks that a process can generate one token or one embedding.
func (s *server) probe(ctx context.Context, process *spawn.Process) error {
	errUnresponsive := errors.New("the server accepts connections but does not respond")
	ctx, cancel := context.WithTimeoutCause(ctx, s.manager.cfg.ProbeTimeout, errUnresponsive)
	defer cancel()
	client := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			f, err := s.manager.cfg.Spawner.ConnectServer(ctx, process)
			if err != nil {
				return nil, err
			}
			defer f.Close()
			if s.status().State == Starting {
				s.setState(Loading, "", nil)
			}
			return net.FileConn(f)
		},
	}}
	var err error
	for _, a := range probeRequests {
		var status int
		status, err = sendProbe(ctx, client, a.path, fmt.Sprintf(`{"model":%q,%s}`, s.id.Model, a.body), a.marker)
		if err == nil || status/100 != 4 {
			break
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// sendProbe posts body to path. It fails unless the response has status 200 and contains marker.
func sendProbe(ctx context.Context, client *http.Client, path, body, marker string) (status int, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://model.internal"+path, strings.NewReader(body))
	if err != nil {
		return 0, err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := client.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxProbeResponseBytes))
	switch {
	case resp.StatusCode != http.StatusOK:
		err = fmt.Errorf("%s returned status %d", path, resp.StatusCode)
	case err == nil && !bytes.Contains(text, []byte(marker)):
		err = fmt.Errorf("the response of %s does not contain %s", path, marker)
	}
	return resp.StatusCode, err
}
