package daemon

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
	"github.com/bulkhead-ai/bulkhead/worker/internal/requestlog"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"

	"go.uber.org/zap"
)

// newQueries serves the tenant's logbook and limits on the query socket, which only the
// supervisor can reach. GET /limits answers a list of control.LimitStatus, the nearest first,
// for any of project, env, account and key. GET /client-networks answers Books.ClientNetworks. GET /logs with the filter as query parameters answers
// receipts with their details (receipt.Record), newest first, one a line: all of
// them, or limit=N. final=true leaves out attempts that others followed; before=SEQ
// goes on after a page that ended with that receipt; content=true adds the texts that were logged, and grep=WORDS searches them; settled=TIME ends
// with the requests that ended then. GET /receipts answers the leaves of the tree of
// receipts from the journal's records behind after=SEQ up to to=SEQ, POST /receipts those of a file of the archive; see
// sendLeaves. GET /bundle answers the next such file; see books.NextBundle. POST /flush answers Books.FlushReceipts.
func newQueries(b *accounting.Accountant, log *zap.Logger) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /logs", func(w http.ResponseWriter, r *http.Request) {
		f, err := parseFilter(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		w.Header().Set("Content-Type", "application/x-ndjson")
		out := bufio.NewWriterSize(w, 64<<10)
		err = b.Query(r.Context(), f, func(line []byte) error {
			if _, err := out.Write(line); err != nil {
				return err
			}
			return out.WriteByte('\n')
		})
		if err == nil {
			err = out.Flush()
		}
		if err != nil {
			log.Warn("query logbook", zap.Error(err))
			// Cut the answer: a short list must not look like a whole one.
			panic(http.ErrAbortHandler)
		}
	})
	mux.HandleFunc("POST /flush", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, b.FlushReceipts()) })
	mux.HandleFunc("GET /client-networks", func(w http.ResponseWriter, _ *http.Request) {
		if err := json.NewEncoder(w).Encode(b.ClientNetworks()); err != nil {
			log.Warn("answer places", zap.Error(err))
		}
	})
	mux.HandleFunc("GET /limits", func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		w.Header().Set("Content-Type", "application/json")
		if err := json.NewEncoder(w).Encode(b.ListLimits(limits.Scope{Project: q.Get("project"), Env: q.Get("env"), Account: q.Get("account"), Key: bulkhead.KeyID(q.Get("key"))})); err != nil {
			log.Warn("answer limits", zap.Error(err))
		}
	})
	leaves := func(w http.ResponseWriter, r *http.Request) {
		if err := sendLeaves(w, r, b); err != nil {
			log.Warn("send receipts", zap.Error(err))
			panic(http.ErrAbortHandler) // as above
		}
	}
	mux.HandleFunc("GET /receipts", leaves)
	mux.HandleFunc("POST /receipts", leaves)
	mux.HandleFunc("GET /bundle", func(w http.ResponseWriter, r *http.Request) {
		bundle, err := b.NextBundle(number(r, "safe"), number(r, "after"), number(r, "count"))
		switch {
		case errors.Is(err, accounting.ErrDropped):
			w.WriteHeader(http.StatusGone)
		case err != nil:
			http.Error(w, err.Error(), http.StatusInternalServerError)
		case bundle == nil:
			w.WriteHeader(http.StatusNoContent)
		default:
			w.Header().Set(control.HeaderBundle, fmt.Sprintf("%d %d %x", bundle.Seq, bundle.Until, bundle.Root[:]))
			w.Write(bundle.File)
		}
	})
	return mux
}

// number returns a query parameter, or 0 if it is no number.
func number(r *http.Request, name string) uint64 {
	n, _ := strconv.ParseUint(r.URL.Query().Get(name), 10, 64)
	return n
}

// sendLeaves answers the leaves of the tree of receipts, as receipt.AppendLeaf writes them: those of
// the file that is the body, or of the journal.
func sendLeaves(w http.ResponseWriter, r *http.Request, b *accounting.Accountant) error {
	out, request := bufio.NewWriterSize(w, 64<<10), bulkhead.RequestID(r.URL.Query().Get("request"))
	send := func(canonical []byte) error {
		_, err := out.Write(receipt.AppendLeaf(out.AvailableBuffer(), canonical, request))
		return err
	}
	if r.Method == http.MethodGet {
		return errors.Join(b.ReadReceipts(number(r, "after"), number(r, "to"), send), out.Flush())
	}
	file, err := io.ReadAll(r.Body)
	if err != nil {
		return fmt.Errorf("read archived receipts: %w", err)
	}
	return errors.Join(b.ReadBundle(file, send), out.Flush())
}

func parseFilter(r *http.Request) (requestlog.Filter, error) {
	q := r.URL.Query()
	f := requestlog.Filter{
		RequestID: bulkhead.RequestID(q.Get("request")), Project: q.Get("project"), Env: q.Get("env"),
		Account: q.Get("account"), Key: bulkhead.KeyID(q.Get("key")), User: q.Get("user"),
		Model: q.Get("model"), Outcome: bulkhead.Outcome(q.Get("outcome")), Final: q.Get("final") == "true", Failed: q.Get("failed") == "true",
		Grep: q.Get("grep"), Content: q.Get("content") == "true",
	}
	if len(f.RequestID) < len("req_")+32 {
		f.RequestID, f.Prefix = "", string(f.RequestID)
	}
	var err error
	for name, t := range map[string]*time.Time{"from": &f.From, "to": &f.To, "settled": &f.SettledAfter} {
		if *t, err = time.Parse(time.RFC3339Nano, q.Get(name)); err != nil && q.Get(name) != "" {
			return f, err
		}
	}
	if s := q.Get("before"); s != "" {
		if f.Before, err = strconv.ParseUint(s, 10, 64); err != nil {
			return f, bulkhead.NewError(bulkhead.CodeInvalidBefore, "before must be a sequence number")
		}
	}
	if s := q.Get("limit"); s != "" {
		n, err := strconv.Atoi(s)
		if err != nil || n < 1 {
			return f, bulkhead.NewError(bulkhead.CodeInvalidLimit, "limit must be a number from 1 on")
		}
		f.Limit = n
	}
	return f, nil
}
