package admin

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// Workers are not trusted, so every response from one has a size limit.
const (
	maxWorkerJSONBytes     = 16 << 20 // a response that is one JSON value
	maxWorkerLineBytes     = 1 << 20  // one line of a request log
	maxWorkerBufferedBytes = 64 << 20 // the lines of a request log that are collected in memory
)

// Workers connects to the query sockets of the tenants' workers.
type Workers interface {
	// Query starts the tenant's worker if necessary. It returns an HTTP client that reaches the worker
	// under any host name, and a function that releases the worker.
	Query(ctx context.Context, tenant bulkhead.TenantID) (*http.Client, func(), error)
}

// QueryLimits returns the limits of a tenant, the closest to exhaustion first. scope may narrow them with
// the parameters project, env, account and key.
func QueryLimits(ctx context.Context, workers Workers, tenant bulkhead.TenantID, scope url.Values) ([]control.LimitStatus, error) {
	return queryWorkerJSON[[]control.LimitStatus](ctx, workers, tenant, "limits", scope)
}

// QueryKeyNetworks returns from how many networks each key of a tenant was used today. It omits keys that
// were used from only one.
func QueryKeyNetworks(ctx context.Context, workers Workers, tenant bulkhead.TenantID) (map[bulkhead.KeyID]int, error) {
	return queryWorkerJSON[map[bulkhead.KeyID]int](ctx, workers, tenant, "client-networks", nil)
}

// queryWorkerJSON sends a query to a tenant's worker and decodes the response.
func queryWorkerJSON[T any](ctx context.Context, workers Workers, tenant bulkhead.TenantID, path string, params url.Values) (T, error) {
	var out T
	body, err := queryWorker(ctx, workers, tenant, path, params, nil)
	if err != nil {
		return out, err
	}
	defer body.Close()

	if err := json.NewDecoder(io.LimitReader(body, maxWorkerJSONBytes)).Decode(&out); err != nil {
		return out, fmt.Errorf("read the worker's response: %w", err)
	}
	return out, nil
}

// queryWorker sends a query to a tenant's worker, the only process that can read the tenant's request log
// and counters. The query is a POST if body is not nil. The worker is kept running until the returned
// response body is closed.
func queryWorker(
	ctx context.Context, workers Workers, tenant bulkhead.TenantID, path string, params url.Values, body io.Reader,
) (io.ReadCloser, error) {
	method := http.MethodGet
	if body != nil {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://worker/"+path+"?"+params.Encode(), body)
	if err != nil {
		return nil, err
	}

	client, release, err := workers.Query(ctx, tenant)
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		release()
		cause := errors.Unwrap(err) // Drop the URL, whose search terms may be taken from a prompt.
		return nil, bulkhead.NewError(bulkhead.CodeWorkerUnavailable, "The tenant's worker does not respond. Try again.").WithCause(cause)
	}

	respBody := &workerResponseBody{ReadCloser: resp.Body, release: sync.OnceFunc(release)}
	if resp.StatusCode != http.StatusOK {
		respBody.Close()
		cause := errors.New(resp.Status)
		return nil, bulkhead.NewError(bulkhead.CodeWorkerFailed, "The tenant's worker refused the query.").WithCause(cause)
	}
	return respBody, nil
}

// workerResponseBody is a response body that releases its worker when it is first closed.
type workerResponseBody struct {
	io.ReadCloser
	release func()
}

func (b *workerResponseBody) Close() error {
	defer b.release()
	return b.ReadCloser.Close()
}

// errStopReading can be returned by the callback of forEachLastAttemptRecord to stop without an error.
var errStopReading = errors.New("stop reading")

// forEachLastAttemptRecord reads a worker's request log from r and calls fn for the final record of each request.
// That record's details also describe the earlier attempts.
//
// It fails at a record of another tenant or, if env is set, of another environment, because the caller may
// not be allowed to see it.
func forEachLastAttemptRecord(r io.Reader, tenant bulkhead.TenantID, env string, fn func(*receipt.Record) error) error {
	scanner := bufio.NewScanner(r)
	scanner.Buffer(make([]byte, 4<<10), maxWorkerLineBytes)
	for scanner.Scan() {
		var record receipt.Record
		if err := json.Unmarshal(scanner.Bytes(), &record); err != nil {
			return fmt.Errorf("read receipt: %w", err)
		}
		if record.Tenant != tenant {
			return fmt.Errorf("worker of %s returned a receipt of tenant %q", tenant, record.Tenant)
		}
		if !matchesFilter(env, record.Env) {
			return fmt.Errorf("worker of %s returned a receipt of environment %q instead of %q", tenant, record.Env, env)
		}
		if !record.Final {
			continue
		}

		err := fn(&record)
		if errors.Is(err, errStopReading) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("write log: %w", err)
		}
	}
	if err := scanner.Err(); err != nil {
		return fmt.Errorf("read log: %w", err)
	}
	return nil
}
