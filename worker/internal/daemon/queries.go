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

// queryServer answers the supervisor's HTTP queries for the tenant's request log, limits and receipts. It listens on
// a socket that only the supervisor can reach.
type queryServer struct {
	accountant *accounting.Accountant
	log        *zap.Logger
}

// newQueryHandler returns the handler of the query socket. The methods of queryServer describe its routes.
func newQueryHandler(accountant *accounting.Accountant, log *zap.Logger) *http.ServeMux {
	s := &queryServer{accountant: accountant, log: log}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /logs", s.serveLogs)
	mux.HandleFunc("POST /flush", s.serveFlushReceipts)
	mux.HandleFunc("GET /client-networks", s.serveClientNetworks)
	mux.HandleFunc("GET /limits", s.serveLimits)
	mux.HandleFunc("GET /receipts", s.serveReceipts)
	mux.HandleFunc("POST /receipts", s.serveReceipts)
	mux.HandleFunc("GET /bundle", s.serveReceiptArchiveBundle)
	return mux
}

// serveLogs responds with the request log's records that match the query parameters (see parseFilter). It
// writes one receipt.Record per line, newest first.
func (s *queryServer) serveLogs(w http.ResponseWriter, r *http.Request) {
	filter, err := parseFilter(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	w.Header().Set("Content-Type", "application/x-ndjson")
	out := bufio.NewWriterSize(w, 64<<10)
	err = s.accountant.Query(r.Context(), filter, func(line []byte) error {
		if _, err := out.Write(line); err != nil {
			return err
		}
		return out.WriteByte('\n')
	})
	if err == nil {
		err = out.Flush()
	}
	if err != nil {
		s.log.Warn("query request log", zap.Error(err))
		panic(http.ErrAbortHandler) // so that a partial list does not look complete
	}
}

// serveFlushReceipts starts sending all pending receipts to the ledger, and responds with the journal sequence number
// of the last one.
func (s *queryServer) serveFlushReceipts(w http.ResponseWriter, _ *http.Request) {
	fmt.Fprint(w, s.accountant.FlushReceipts())
}

// serveClientNetworks responds with the number of IP networks from which each API key was used today, as JSON; see
// Accountant.ClientNetworks.
func (s *queryServer) serveClientNetworks(w http.ResponseWriter, _ *http.Request) {
	if err := json.NewEncoder(w).Encode(s.accountant.ClientNetworks()); err != nil {
		s.log.Warn("send client networks", zap.Error(err))
	}
}

// serveLimits responds with a JSON list of control.LimitStatus, starting with the limit that is closest to
// exhaustion. The optional parameters project, env, account and key narrow the list.
func (s *queryServer) serveLimits(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	scope := limits.Scope{Project: q.Get("project"), Env: q.Get("env"), Account: q.Get("account"), Key: bulkhead.KeyID(q.Get("key"))}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(s.accountant.ListLimits(scope)); err != nil {
		s.log.Warn("send limits", zap.Error(err))
	}
}

// serveReceipts responds with leaves of the receipt Merkle tree; see sendMerkleTreeLeaves.
func (s *queryServer) serveReceipts(w http.ResponseWriter, r *http.Request) {
	if err := sendMerkleTreeLeaves(w, r, s.accountant); err != nil {
		s.log.Warn("send receipts", zap.Error(err))
		panic(http.ErrAbortHandler) // so that a partial list does not look complete
	}
}

// serveReceiptArchiveBundle responds with the next encrypted file of receipts that the supervisor should archive.
// The query parameters safe, after and count are the arguments of Accountant.NextBundle. The status is 204 if
// nothing needs archiving, and 410 if the journal no longer has the receipts.
func (s *queryServer) serveReceiptArchiveBundle(w http.ResponseWriter, r *http.Request) {
	bundle, err := s.accountant.NextBundle(uintParam(r, "safe"), uintParam(r, "after"), uintParam(r, "count"))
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
}

// uintParam returns the named query parameter, or 0 if it is missing or not a number.
func uintParam(r *http.Request, name string) uint64 {
	n, _ := strconv.ParseUint(r.URL.Query().Get(name), 10, 64)
	return n
}

// sendMerkleTreeLeaves writes leaves of the receipt Merkle tree in the format of receipt.AppendLeaf. For GET, it reads
// the journal records in the range (after, to] given by the query parameters. For POST, it reads the archive
// bundle in the request body.
func sendMerkleTreeLeaves(w http.ResponseWriter, r *http.Request, accountant *accounting.Accountant) error {
	out := bufio.NewWriterSize(w, 64<<10)
	request := bulkhead.RequestID(r.URL.Query().Get("request"))
	send := func(canonical []byte) error {
		_, err := out.Write(receipt.AppendLeaf(out.AvailableBuffer(), canonical, request))
		return err
	}
	if r.Method == http.MethodGet {
		return errors.Join(accountant.ReadReceipts(uintParam(r, "after"), uintParam(r, "to"), send), out.Flush())
	}
	file, err := io.ReadAll(r.Body)
	if err != nil {
		return fmt.Errorf("read archived receipts: %w", err)
	}
	return errors.Join(accountant.ReadBundle(file, send), out.Flush())
}

// parseFilter converts the query parameters of GET /logs to a filter. Most parameters are named like the
// fields of requestlog.Filter. The exceptions are settled (SettledAfter) and request, which is a complete
// request ID or a prefix.
func parseFilter(r *http.Request) (requestlog.Filter, error) {
	q := r.URL.Query()
	f := requestlog.Filter{
		RequestID: bulkhead.RequestID(q.Get("request")), Project: q.Get("project"), Env: q.Get("env"),
		Account: q.Get("account"), Key: bulkhead.KeyID(q.Get("key")), User: q.Get("user"),
		Model: q.Get("model"), Outcome: bulkhead.Outcome(q.Get("outcome")), Grep: q.Get("grep"),
		Final: q.Get("final") == "true", Failed: q.Get("failed") == "true", Content: q.Get("content") == "true",
	}
	if len(f.RequestID) < len("req_")+32 { // shorter than a complete ID
		f.Prefix = string(f.RequestID)
		f.RequestID = ""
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
			return f, bulkhead.NewError(bulkhead.CodeInvalidLimit, "limit must be a positive integer")
		}
		f.Limit = n
	}
	return f, nil
}
