package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"go.uber.org/zap"
	"golang.org/x/mod/sumdb/note"
)

// object is a JSON object of the API.
type object = map[string]any

// pageSize is the number of rows in a table.
const pageSize = 50

// client returns a client of the API that acts as the session's person. once is as in inProcess.
func (v *visit) client(once string) (*client.Client, error) {
	cfg := &v.console.cfg
	return client.New(client.Config{
		Addrs: []string{"http://" + cfg.Node}, Token: v.session.bearer(v.r.Context()), Reason: v.Q("reason"),
		Transport: &inProcess{api: cfg.API, peer: v.r.RemoteAddr, once: once, record: !v.background(), log: cfg.Log},
	})
}

// do makes one call of the API and decodes the answer into out. The idempotency key comes from the
// form, so a form that is sent twice takes effect once.
func (v *visit) do(call client.Call, out any) error {
	api, err := v.client(v.Q("once"))
	if err != nil {
		return err
	}
	return api.Do(v.r.Context(), call, out)
}

func get(path string, pairs ...any) client.Call {
	return client.Call{Method: http.MethodGet, Path: path, Query: query(pairs...)}
}

// eachLine calls fn for every JSON object in r, until fn fails.
func eachLine(r io.Reader, fn func(object) error) error {
	for d := json.NewDecoder(r); ; {
		var line object
		if err := d.Decode(&line); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := fn(line); err != nil {
			return err
		}
	}
}

// Get returns the API's answer at path; pairs are as for query. An error ends the template, and
// the browser gets the API's status.
func (v *visit) Get(path string, pairs ...any) (answer any, err error) {
	err = v.do(get(path, pairs...), &answer)
	return answer, err
}

// Try is Get for a part without which the screen is still of use. The result has either the
// field answer or the field trouble.
func (v *visit) Try(path string, pairs ...any) object {
	answer, err := v.Get(path, pairs...)
	if err != nil {
		_, why := describe(err)
		return object{"trouble": why}
	}
	return object{"answer": answer}
}

// Lines is Get for an answer with one JSON object a line.
func (v *visit) Lines(path string, pairs ...any) (lines []any, err error) {
	call := get(path, pairs...)
	call.Stream = func(r io.Reader) error {
		r = http.MaxBytesReader(nil, io.NopCloser(r), maxLines)
		return eachLine(r, func(line object) error { lines = append(lines, line); return nil })
	}
	err = v.do(call, nil)
	return lines, err
}

// Objects returns the desired state of a kind in v.Tenant.
func (v *visit) Objects(kind string) ([]any, error) {
	var answer struct{ Objects []any }
	err := v.do(get("/objects", "kind", kind, "tenant", v.Tenant), &answer)
	return answer.Objects, err
}

// Spec returns the object of v.Tenant, or a 404 error.
func (v *visit) Spec() (any, error) {
	all, err := v.Objects("Tenant")
	if found := where("name", v.Tenant, all); len(found) > 0 {
		return found[0], nil
	}
	return nil, cmp.Or(err, problem(http.StatusNotFound, "There is no such tenant."))
}

// Document returns as YAML the object of v.Tenant with that kind and name, or "" if there is none.
func (v *visit) Document(kind, name string) (string, error) {
	list, out := wire.Objects{}, strings.Builder{}
	err := v.do(get("/objects", "kind", kind, "tenant", v.Tenant, "name", name), &list)
	err = cmp.Or(err, documents.Write(&out, slices.DeleteFunc(list.Objects, func(o manifest.Object) bool { return string(o.Tenant) != v.Tenant })))
	return out.String(), err
}

// InForce is Objects with the platform's objects too, if the person may see them.
func (v *visit) InForce(kind string) ([]any, error) {
	if v.Tenant == "" || len(v.Me.Platform) == 0 {
		return v.Objects(kind)
	}
	var all struct{ Objects []any }
	err := v.do(get("/objects", "kind", kind), &all)
	return append(where("tenant", v.Tenant, all.Objects), where("tenant", "", all.Objects)...), err
}

// Page cuts the rows of one page out of a list. The query's parameter param counts the rows before
// it. The result has the field rows, and the URLs previous and next where there are such pages.
func (v *visit) Page(param string, list any) object {
	rows, _ := list.([]any)
	first, _ := strconv.Atoi(v.Q(param))
	first = max(0, min(first, len(rows)))
	end := min(first+pageSize, len(rows))
	page := object{"rows": rows[first:end]}
	if first > 0 {
		page["previous"] = v.Keep(v.Screen.Name, param, max(0, first-pageSize))
	}
	if end < len(rows) {
		page["next"] = v.Keep(v.Screen.Name, param, end)
	}
	return page
}

// generic returns value as templates get the API's answers, and passes failed on.
func generic(value any, failed error) (out any, err error) {
	raw, err := json.Marshal(value)
	err = cmp.Or(failed, err, json.Unmarshal(raw, &out))
	return out, err
}

// signedStatement returns the signed note of v.Tenant for the month in the query.
func (v *visit) signedStatement() (string, error) {
	if _, err := time.Parse("2006-01", v.Q("month")); err != nil || v.Tenant == "" {
		return "", problem(http.StatusBadRequest, "Name a tenant and a month such as 2026-11.")
	}
	var s wire.Statement
	err := v.do(get("/statements/"+v.Tenant+"/"+v.Q("month")), &s)
	return s.Note, err
}

func (v *visit) downloadStatement() error {
	signed, err := v.signedStatement()
	if err != nil {
		return err
	}
	v.w.Header().Set("Content-Disposition", "attachment; filename="+v.Tenant+"-"+v.Q("month")+".note")
	send(v.w, v.r, http.StatusOK, "text/plain", []byte(signed))
	return nil
}

// Statement returns the statement that the query names; see verified.
func (v *visit) Statement() (any, error) {
	signed, err := v.signedStatement()
	if err != nil {
		return nil, err
	}
	return v.verified(signed)
}

// verifyPasted verifies the statement in the form, whose line ends the browser has changed.
func (v *visit) verifyPasted() (any, error) {
	return v.verified(strings.ReplaceAll(v.Q("note"), "\r\n", "\n") + "\n")
}

// verified checks the signature and the sums of a signed statement. The result has the fields
// statement and key.
func (v *visit) verified(signed string) (any, error) {
	var k wire.AuditKey
	if err := v.do(get("/audit/key"), &k); err != nil {
		return nil, err
	}
	key, err := note.NewVerifier(k.Key)
	if err != nil {
		return nil, fmt.Errorf("read the cluster's key: %w", err)
	}
	s, err := archive.VerifyStatement([]byte(signed), key)
	if err != nil {
		return nil, problem(http.StatusUnprocessableEntity, "The statement does not hold: %v.", err)
	}
	return generic(object{"statement": s, "key": k.Key}, nil)
}

// inProcess is an http.RoundTripper that hands requests to the API's handler as if the browser
// had sent them.
type inProcess struct {
	api    http.Handler
	peer   string // the browser's address and port
	once   string // replaces the idempotency key; "" = the client's own stays
	record bool   // see wire.HeaderRecord
	log    *zap.Logger
}

// RoundTrip returns when the handler has written its header. The handler runs on until it ends or
// the body is closed.
func (t *inProcess) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancel(r.Context())
	r = r.Clone(ctx)
	r.RemoteAddr = t.peer
	r.Header.Set(wire.HeaderRecord, strconv.FormatBool(t.record))
	if r.Body == nil {
		r.Body = http.NoBody
	}
	if t.once != "" {
		r.Header.Set(wire.HeaderIdempotencyKey, t.once)
	}
	body, pipe := io.Pipe()
	w, done := &pipeWriter{header: http.Header{}, pipe: pipe, head: make(chan *http.Response, 1)}, make(chan struct{})
	go func() {
		defer close(done)
		defer func() { // as net/http does: a handler that panics breaks its response, not the node
			if p := recover(); p != nil {
				if p != http.ErrAbortHandler {
					t.log.Error("internal error: the admin API panicked", zap.Any("panic", p), zap.Stack("stack"))
				}
				w.WriteHeader(http.StatusInternalServerError)
				pipe.CloseWithError(problem(http.StatusBadGateway, "The answer broke off. Try again."))
			}
		}()
		t.api.ServeHTTP(w, r)
		w.WriteHeader(http.StatusOK)
		pipe.Close()
	}()
	resp := <-w.head
	resp.Body = closer{body, func() { cancel(); body.Close(); <-done }}
	return resp, nil
}

// pipeWriter is an http.ResponseWriter that sends its header to head and its body into pipe.
type pipeWriter struct {
	header http.Header
	pipe   *io.PipeWriter
	head   chan *http.Response
	sent   sync.Once
}

func (w *pipeWriter) Header() http.Header { return w.header }
func (w *pipeWriter) Flush()              { w.WriteHeader(http.StatusOK) }

func (w *pipeWriter) WriteHeader(status int) {
	w.sent.Do(func() {
		w.head <- &http.Response{StatusCode: status, Status: http.StatusText(status), Header: w.header.Clone()}
	})
}

func (w *pipeWriter) Write(b []byte) (int, error) {
	w.Flush()
	return w.pipe.Write(b)
}

// closer is a reader whose Close calls a function.
type closer struct {
	io.Reader
	close func()
}

func (c closer) Close() error { c.close(); return nil }
