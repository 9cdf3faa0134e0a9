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

// maxProbeAnswer is the most of a server's answer to a probe that is read, in bytes.
const maxProbeAnswer = 1 << 20

// asks are the requests that prove that a model works, with a mark of their answers. The
// first that the server knows counts; clients may ask for nothing else.
var asks = [...]struct{ path, body, mark string }{
	{"/v1/completions", `"prompt":"a","max_tokens":1`, `"choices"`},
	{"/v1/chat/completions", `"messages":[{"role":"user","content":"a"}],"max_tokens":1`, `"choices"`},
	{"/v1/embeddings", `"input":"a"`, `"embedding"`},
}

// probe makes a process complete one token.
func (s *server) probe(ctx context.Context, process *spawn.Process) error {
	ctx, cancel := context.WithTimeoutCause(ctx, s.m.cfg.ProbeTimeout, errors.New("it takes connections and completes nothing"))
	defer cancel()
	client := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			f, err := s.m.cfg.Spawner.ConnectServer(ctx, process)
			if err != nil {
				return nil, err
			}
			defer f.Close()
			if s.status().State == Starting {
				s.enter(Loading, "", nil)
			}
			return net.FileConn(f)
		},
	}}
	var err error
	for _, a := range asks {
		status := 0
		if status, err = ask(ctx, client, a.path, fmt.Sprintf(`{"model":%q,%s}`, s.id.Model, a.body), a.mark); err == nil || status/100 != 4 {
			break
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// ask sends one request. An answer without mark is an error.
func ask(ctx context.Context, client *http.Client, path, body, mark string) (status int, err error) {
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
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxProbeAnswer))
	switch {
	case resp.StatusCode != http.StatusOK:
		err = fmt.Errorf("%s answers %d", path, resp.StatusCode)
	case err == nil && !bytes.Contains(text, []byte(mark)):
		err = fmt.Errorf("%s answers without %s", path, mark)
	}
	return resp.StatusCode, err
}
