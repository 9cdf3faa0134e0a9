package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"go.uber.org/zap"
)

// handlerTransport passes requests directly to a handler.
type handlerTransport struct{ handler http.Handler }

func (t handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	recorder := httptest.NewRecorder()
	t.handler.ServeHTTP(recorder, r)
	return recorder.Result(), nil
}

func newClient(t *testing.T, handler http.Handler) *client.Client {
	t.Helper()
	api, err := client.New(client.Config{Addrs: []string{"http://node"}, Transport: handlerTransport{handler}})
	if err != nil {
		t.Fatal(err)
	}
	return api
}

// openAPIOperation is the part of an operation's OpenAPI description that the tests use.
type openAPIOperation struct {
	OperationID string
	Parameters  []struct{ Name, In string }
}

// serverOperations returns the operations of the real API by their ServeMux patterns.
func serverOperations(t *testing.T) map[string]openAPIOperation {
	t.Helper()
	raw, err := admintest.New(t, zap.NewNop()).API.OpenAPI()
	if err != nil {
		t.Fatal(err)
	}
	var doc struct {
		Paths map[string]map[string]openAPIOperation
	}
	if err := json.Unmarshal(raw, &doc); err != nil {
		t.Fatal(err)
	}

	operations := map[string]openAPIOperation{}
	for path, methods := range doc.Paths {
		for method, op := range methods {
			operations[strings.ToUpper(method)+" "+path] = op
		}
	}
	return operations
}

// sampleArgument returns a value for a parameter of a client method. It sets all strings, also in
// structs, so that they appear in the path and the query.
func sampleArgument(ctx context.Context, typ reflect.Type) reflect.Value {
	value := reflect.New(typ).Elem()
	switch arg := value.Addr().Interface().(type) {
	case *context.Context:
		*arg = ctx
	case *client.StreamFunc:
		*arg = func(io.Reader) error { return nil }
	case *client.Upload:
		arg.Open = func() (io.ReadCloser, error) { return http.NoBody, nil }
	case *string:
		*arg = "sample"
	}
	if typ.Kind() == reflect.Struct {
		for field, fieldValue := range value.Fields() {
			if field.IsExported() && field.Type.Kind() == reflect.String {
				fieldValue.SetString("sample")
			}
		}
	}
	return value
}

func TestEveryAPIOperationHasExactlyOneClientMethod(t *testing.T) {
	operations := serverOperations(t)
	methodsByPattern := map[string][]string{}
	var currentMethod string

	mux := http.NewServeMux()
	for pattern, op := range operations {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			methodsByPattern[pattern] = append(methodsByPattern[pattern], currentMethod)
			for name := range r.URL.Query() {
				if !slices.Contains(op.Parameters, struct{ Name, In string }{name, "query"}) {
					t.Errorf("%s sends the parameter %s, which %s does not have", currentMethod, name, op.OperationID)
				}
			}
			io.WriteString(w, "null")
		})
	}

	for method, fn := range reflect.ValueOf(newClient(t, mux)).Methods() {
		if method.Name == "LastAddr" || method.Name == "CheckReady" {
			continue
		}
		currentMethod = method.Name
		var args []reflect.Value
		for typ := range fn.Type().Ins() {
			args = append(args, sampleArgument(t.Context(), typ))
		}
		results := fn.Call(args)
		if err := results[len(results)-1]; !err.IsNil() {
			t.Errorf("%s: %v", method.Name, err)
		}
	}

	for pattern, op := range operations {
		if methods := methodsByPattern[pattern]; len(methods) != 1 {
			t.Errorf("operation %s (%s) has the methods %v, want exactly one", op.OperationID, pattern, methods)
		}
	}
}

func TestQueryStringOmitsZeroValuesUnlessServerDefaultIsNonZero(t *testing.T) {
	var got string
	api := newClient(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got = r.URL.RawQuery
		io.WriteString(w, "null")
	}))

	query := wire.AuditQuery{From: time.Date(2026, 11, 30, 0, 0, 0, 0, time.UTC), Changes: true, Limit: 5}
	query.Tenant = "acme"
	err := api.SearchAudit(t.Context(), query, func(io.Reader) error { return nil })
	if want := "changes=true&from=2026-11-30T00%3A00%3A00Z&limit=5&tenant=acme"; err != nil || got != want {
		t.Errorf("audit query = %q, %v; want %q", got, err, want)
	}

	_, err = api.ListOrphans(t.Context(), wire.OrphansQuery{})
	if want := "unused_days=0"; err != nil || got != want {
		t.Errorf("orphans query = %q, %v; want %q", got, err, want)
	}
}

func TestPathTraversalInObjectNameCannotReachAnotherEndpoint(t *testing.T) {
	var paths []string
	api := newClient(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		paths = append(paths, r.URL.EscapedPath())
	}))

	for _, id := range []string{"", ".", ".."} {
		if err := api.RevokeGrant(t.Context(), "acme", id); !errors.Is(err, client.ErrInvalidName) {
			t.Errorf("RevokeGrant(%q) = %v, want ErrInvalidName", id, err)
		}
	}
	if err := api.RevokeGrant(t.Context(), "acme", "../erasure"); err != nil {
		t.Fatal(err)
	}
	if want := []string{"/admin/v1/tenants/acme/grants/..%2Ferasure"}; !slices.Equal(paths, want) {
		t.Errorf("requested %q, want %q", paths, want)
	}
}
