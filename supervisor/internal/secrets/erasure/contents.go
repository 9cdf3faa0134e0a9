package erasure

import (
	"bufio"
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// writeTenantManifests writes the tenant's objects as input for 'bulkhead apply', without
// credentials.
func writeTenantManifests(w io.Writer, view *state.View, id bulkhead.TenantID) error {
	var objects []manifest.Object
	if o, _, ok := view.Object(manifest.Ref{Kind: manifest.KindTenant, Name: string(id)}); ok {
		objects = append(objects, o)
	}
	for _, kind := range manifest.Kinds() {
		objects = append(objects, view.ObjectsOf(kind, id)...)
	}
	for i := range objects {
		if s, ok := objects[i].Spec.(manifest.CredentialHolder); ok {
			objects[i].Spec = s.WithSecret(nil) // an encrypted credential is useless outside this cluster
		}
	}
	return documents.Write(w, objects)
}

// writeAPIKeysCSV writes the properties of the tenant's keys as CSV, without their hashes.
func writeAPIKeysCSV(w io.Writer, view *state.View, id bulkhead.TenantID) error {
	out := csv.NewWriter(w)
	out.Write([]string{
		"id", "display", "project", "env", "service_account", "owner", "service", "label", "personal", "models",
		"endpoints", "sources", "created_by", "created_at", "expires_at", "revoked_at",
	})
	for _, k := range view.Keys(id) {
		out.Write([]string{
			string(k.ID), k.Display, k.Project, k.Env, k.Account, k.Owner, k.Service, escapeSpreadsheetFormula(k.Label),
			strconv.FormatBool(k.Personal),
			strings.Join(k.Models, " "), strings.Join(k.Endpoints, " "), strings.Join(k.Sources, " "), k.CreatedBy,
			formatTime(k.CreatedAt), formatTime(k.ExpiresAt), formatTime(k.RevokedAt),
		})
	}
	out.Flush()
	return out.Error()
}

// escapeSpreadsheetFormula escapes a CSV value that a spreadsheet would interpret as a formula.
func escapeSpreadsheetFormula(s string) string {
	if s != "" && strings.ContainsRune("=+-@\t\r\n", rune(s[0])) {
		return "'" + s
	}
	return s
}

func formatTime(ms int64) string {
	if ms == 0 {
		return ""
	}
	return fromUnixMilli(ms).Format(time.RFC3339)
}

// usageLine is a row of the ledger as it is written to a tenant's data export.
type usageLine struct {
	Project       string         `json:"project"`
	Env           string         `json:"env"`
	Account       string         `json:"service_account"`
	Key           string         `json:"key_id"`
	Model         string         `json:"model"`
	Day           string         `json:"day"`
	Requests      int64          `json:"requests"`
	Served        int64          `json:"served"`
	Failed        int64          `json:"failed"`
	TimedOut      int64          `json:"timed_out"`
	Canceled      int64          `json:"cancelled"`
	RefusedLimit  int64          `json:"refused_limit"`
	RefusedPolicy int64          `json:"refused_policy"`
	RefusedAuth   int64          `json:"refused_auth"`
	Tokens        bulkhead.Usage `json:"tokens"`
	Cost          bulkhead.Total `json:"cost"`
	Currency      string         `json:"currency"`
	Unpriced      int64          `json:"unpriced"`
	Unknown       int64          `json:"unknown"`
	UnknownCost   bulkhead.Total `json:"unknown_cost"`
}

func writeUsage(w io.Writer, usage Usage, id bulkhead.TenantID) (err error) {
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	readErr := usage.Rows(id, func(r *state.UsageRow) {
		if err == nil {
			err = enc.Encode(usageLine{
				r.Project, r.Env, r.Account, r.Key, r.Model, r.Day,
				r.Requests, r.Served, r.Failed, r.TimedOut, r.Canceled, r.RefusedLimit, r.RefusedPolicy, r.RefusedAuth,
				r.Usage, r.Cost, r.Currency, r.Unpriced, r.Unknown, r.UnknownCost,
			})
		}
	})
	return errors.Join(err, readErr)
}

const (
	// Maximum bytes of one request log entry (receipt), including the logged request and response; workers are not
	// trusted to limit it.
	maxReceiptSize  = 1 << 20
	defaultPageSize = 200_000 // number of request log entries requested per query
)

// requestLogPager copies a tenant's request log, page by page from the newest entry (receipt) to the oldest. It
// queries the tenant's worker, which is the only process that can decrypt the log.
type requestLogPager struct {
	client    *http.Client
	tenant    bulkhead.TenantID
	out       io.Writer
	pageSize  int
	beforeSeq uint64 // sequence number of the last copied receipt, or 0 before the first
}

// copyAll copies the tenant's whole request log to w.
func (p *requestLogPager) copyAll(ctx context.Context, w io.Writer) (err error) {
	p.out = w
	for more := true; more && err == nil; {
		more, err = p.copyPage(ctx)
	}
	return err
}

// copyPage copies one page of the request log and reports whether there may be another.
func (p *requestLogPager) copyPage(ctx context.Context) (more bool, err error) {
	target := "http://worker/logs?content=true&limit=" + strconv.Itoa(p.pageSize)
	if p.beforeSeq != 0 {
		target += "&before=" + strconv.FormatUint(p.beforeSeq, 10)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return false, err
	}
	resp, err := p.client.Do(req)
	if err != nil {
		return false, bulkhead.NewError(bulkhead.CodeWorkerUnavailable, "The tenant's worker does not respond.").WithCause(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return false, bulkhead.NewError(bulkhead.CodeWorkerFailed,
			"The tenant's worker refused the query.").WithCause(errors.New(resp.Status))
	}
	n, err := p.copyReceipts(resp.Body)
	return n == p.pageSize && p.beforeSeq > 1, err
}

// copyReceipts copies the request log entries (receipts) in one response of the worker and returns their number. It
// verifies that they belong to the tenant and are in descending order.
func (p *requestLogPager) copyReceipts(r io.Reader) (n int, err error) {
	in := bufio.NewScanner(r)
	in.Buffer(make([]byte, 4<<10), maxReceiptSize)
	for in.Scan() {
		var rec struct { // the fields of receipt.Receipt that are checked
			Tenant bulkhead.TenantID `json:"tenant"`
			Seq    uint64            `json:"seq"`
		}
		if err := json.Unmarshal(in.Bytes(), &rec); err != nil {
			return n, fmt.Errorf("read receipt: %w", err)
		}
		outOfOrder := p.beforeSeq != 0 && rec.Seq >= p.beforeSeq
		if rec.Tenant != p.tenant || rec.Seq == 0 || outOfOrder {
			return n, fmt.Errorf("the worker of %s returned the unexpected receipt %d of %q", p.tenant, rec.Seq, rec.Tenant)
		}
		p.beforeSeq = rec.Seq
		if _, err := p.out.Write(in.Bytes()); err != nil {
			return n, err
		}
		if _, err := io.WriteString(p.out, "\n"); err != nil {
			return n, err
		}
		n++
	}
	if err := in.Err(); err != nil {
		return n, fmt.Errorf("read log: %w", err)
	}
	return n, nil
}
