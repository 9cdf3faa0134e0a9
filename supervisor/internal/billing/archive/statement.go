package archive

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"golang.org/x/mod/sumdb/note"
)

// Statement is what a tenant is charged for a month. It is signed as a C2SP note whose text is
// indented JSON.
type Statement struct {
	Cluster  string            `json:"cluster"`
	Tenant   bulkhead.TenantID `json:"tenant"`
	Month    string            `json:"month"` // YYYY-MM in TimeZone
	TimeZone string            `json:"time_zone"`
	Owner    string            `json:"owner"`
	ClosedAt time.Time         `json:"closed_at"`
	Receipts uint64            `json:"receipts"` // in the tenant's signed log when the month was closed
	Root     string            `json:"root"`     // of their RFC 6962 tree, base64
	Totals   []Total           `json:"totals"`
	Lines    []json.RawMessage `json:"lines"` // rows of a usage report; one of an earlier month came late

	// Corrections were booked in the month, and in months before it without a statement. Totals have
	// their amounts.
	Corrections []state.Correction `json:"corrections,omitempty"`
}

// Total is the sum of a statement's lines in one currency.
type Total struct {
	Currency string         `json:"currency"`
	Cost     bulkhead.Total `json:"cost"`
}

// lineNames are the names by which a statement's lines are split.
func lineNames() []string {
	return []string{"month", "cost_center", "tenant", "project", "env", "model", "provider", "hosting"}
}

// maxLines is how many lines of a statement may tell models apart. Only a worker in foreign hands
// names so many, and the statement is made in the memory of a process that all tenants share.
const maxLines = 10_000

// sign returns the signed statement about rows, which are all that is left until the month's end, and the
// shared costs. It may change the rows' models.
func (a *Archive) sign(tenant *state.Tenant, month string, now time.Time, rows []state.UsageRow, shared *command.ShareCosts) ([]byte, error) {
	s := Statement{
		Cluster: a.cfg.ClusterName, Tenant: tenant.ID, Month: month, TimeZone: now.Location().String(), Owner: tenant.Spec.Owner,
		ClosedAt: now.UTC().Truncate(time.Second), Receipts: tenant.TreeSize, Root: base64.StdEncoding.EncodeToString(tenant.TreeRoot),
	}
	lines, err := ledger.Sum(rows, lineNames())
	if len(lines) > maxLines {
		for i := range rows {
			rows[i].Model = state.OtherName
		}
		lines, err = ledger.Sum(rows, lineNames())
	}
	if err != nil {
		return nil, fmt.Errorf("lines of the statement: %w", err)
	}
	added, err := markups(a.cfg.Cluster.State().View(), tenant, month, lines, shared)
	if err != nil {
		return nil, fmt.Errorf("mark-ups of the statement: %w", err)
	}
	lines = append(lines, added...)
	for i := range lines {
		line, err := json.Marshal(&lines[i])
		if err != nil {
			return nil, fmt.Errorf("line of the statement: %w", err)
		}
		s.Lines = append(s.Lines, line)
	}
	s.Corrections = corrections(a.cfg.Cluster.State().View(), tenant.ID, month, now.Location())
	if s.Totals, err = s.totals(); err != nil {
		return nil, err
	}
	text, err := json.MarshalIndent(&s, "", " ")
	if err != nil {
		return nil, fmt.Errorf("encode statement: %w", err)
	}
	signed, err := note.Sign(&note.Note{Text: string(text) + "\n"}, a.cfg.Signer)
	if err != nil {
		return nil, fmt.Errorf("sign statement: %w", err)
	}
	return signed, nil
}

// corrections returns what was booked until the end of a month and is in no statement before it.
func corrections(v *state.View, tenant bulkhead.TenantID, month string, zone *time.Location) (all []state.Correction) {
	closed := ""
	for _, c := range v.UsageArchives(tenant) {
		if c.Final && c.Month < month {
			closed = max(closed, c.Month)
		}
	}
	v.Corrections(tenant, func(c *state.Correction) {
		if booked := time.UnixMilli(c.At).In(zone).Format(monthForm); booked > closed && booked <= month {
			one := *c
			one.By = ""
			all = append(all, one)
		}
	})
	return all
}

// totals adds up lines and corrections by currency. Lines without a price have none.
func (s *Statement) totals() ([]Total, error) {
	all, err := s.positions()
	if err != nil {
		return nil, err
	}
	var sums []Total
	for _, s := range sum(all) {
		sums = append(sums, s.Total)
	}
	slices.SortFunc(sums, func(x, y Total) int { return strings.Compare(x.Currency, y.Currency) })
	return sums, nil
}

// VerifyStatement checks a signed statement without any node: the signature, and that its lines
// add up to its totals.
func VerifyStatement(signed []byte, key note.Verifier) (*Statement, error) {
	n, err := note.Open(signed, note.VerifierList(key))
	if err != nil {
		return nil, fmt.Errorf("signature: %w", err)
	}
	s := new(Statement)
	if err := json.Unmarshal([]byte(n.Text), s); err != nil {
		return nil, fmt.Errorf("read statement: %w", err)
	}
	sums, err := s.totals()
	if err != nil {
		return nil, err
	}
	if !slices.EqualFunc(sums, s.Totals, func(x, y Total) bool { return x.Currency == y.Currency && x.Cost.Cmp(y.Cost) == 0 }) {
		return nil, errors.New("the lines do not add up to the totals")
	}
	return s, nil
}
