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

// Statement is the bill of a tenant for one month. It is signed as a C2SP note whose text is
// indented JSON.
type Statement struct {
	Cluster  string            `json:"cluster"`
	Tenant   bulkhead.TenantID `json:"tenant"`
	Month    string            `json:"month"` // YYYY-MM in TimeZone
	TimeZone string            `json:"time_zone"`
	Owner    string            `json:"owner"`
	ClosedAt time.Time         `json:"closed_at"`
	Receipts uint64            `json:"receipts"` // number of the tenant's receipts when the statement was issued
	Root     string            `json:"root"`     // root of the RFC 6962 Merkle tree of those receipts, in base64
	Totals   []Total           `json:"totals"`
	Lines    []json.RawMessage `json:"lines"` // usage report rows; a row of an earlier month is usage that arrived late

	// Corrections lists the corrections made in this month, or in earlier months that have no
	// statement. They are included in Totals.
	Corrections []state.Correction `json:"corrections,omitempty"`
}

// Total is the sum of a statement's lines in one currency.
type Total struct {
	Currency string         `json:"currency"`
	Cost     bulkhead.Total `json:"cost"`
}

// statementLineDimensions returns the dimensions by which the lines of a statement are grouped.
func statementLineDimensions() []string {
	return []string{"month", "cost_center", "tenant", "project", "env", "model", "provider", "hosting"}
}

// maxStatementLines is the number of lines above which a statement stops distinguishing models. Only a
// compromised worker reports that many, and statements are built in memory that all tenants share.
const maxStatementLines = 10_000

// signStatement builds and signs a tenant's statement from rows, which hold all unbilled usage up to
// the end of month. It may overwrite the model names in rows.
func (a *Archive) signStatement(
	tenant *state.Tenant, month string, now time.Time, rows []state.UsageRow, shared *command.ShareCosts,
) ([]byte, error) {
	s := Statement{
		Cluster: a.cfg.ClusterName, Tenant: tenant.ID, Month: month, TimeZone: now.Location().String(), Owner: tenant.Spec.Owner,
		ClosedAt: now.UTC().Truncate(time.Second), Receipts: tenant.TreeSize, Root: base64.StdEncoding.EncodeToString(tenant.TreeRoot),
	}
	lines, err := ledger.Sum(rows, statementLineDimensions())
	if len(lines) > maxStatementLines {
		for i := range rows {
			rows[i].Model = state.OtherName
		}
		lines, err = ledger.Sum(rows, statementLineDimensions())
	}
	if err != nil {
		return nil, fmt.Errorf("sum statement lines: %w", err)
	}
	added, err := surchargeLines(a.cfg.Cluster.State().View(), tenant, month, lines, shared)
	if err != nil {
		return nil, fmt.Errorf("calculate markups: %w", err)
	}
	lines = append(lines, added...)
	for i := range lines {
		line, err := json.Marshal(&lines[i])
		if err != nil {
			return nil, fmt.Errorf("encode statement line: %w", err)
		}
		s.Lines = append(s.Lines, line)
	}
	s.Corrections = unbilledCorrections(a.cfg.Cluster.State().View(), tenant.ID, month, now.Location())
	if s.Totals, err = s.ComputeTotals(); err != nil {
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

// unbilledCorrections returns the billing corrections made up to the end of month that are on no earlier
// statement.
func unbilledCorrections(v *state.View, tenant bulkhead.TenantID, month string, zone *time.Location) (all []state.Correction) {
	closed := ""
	for _, c := range v.UsageArchives(tenant) {
		if c.Final && c.Month < month {
			closed = max(closed, c.Month)
		}
	}
	v.Corrections(tenant, func(c *state.Correction) {
		if madeIn := time.UnixMilli(c.At).In(zone).Format(monthLayout); madeIn > closed && madeIn <= month {
			correction := *c
			correction.By = ""
			all = append(all, correction)
		}
	})
	return all
}

// ComputeTotals sums the lines and corrections by currency. Unpriced lines have no currency and are skipped.
func (s *Statement) ComputeTotals() ([]Total, error) {
	all, err := s.lineItems()
	if err != nil {
		return nil, err
	}
	var sums []Total
	for _, s := range sumByCurrency(all) {
		sums = append(sums, s.Total)
	}
	slices.SortFunc(sums, func(x, y Total) int { return strings.Compare(x.Currency, y.Currency) })
	return sums, nil
}

// VerifyStatement decodes a signed statement and verifies it offline: the signature must be valid and
// the lines must add up to the totals.
func VerifyStatement(signed []byte, key note.Verifier) (*Statement, error) {
	n, err := note.Open(signed, note.VerifierList(key))
	if err != nil {
		return nil, fmt.Errorf("signature: %w", err)
	}
	s := new(Statement)
	if err := json.Unmarshal([]byte(n.Text), s); err != nil {
		return nil, fmt.Errorf("read statement: %w", err)
	}
	sums, err := s.ComputeTotals()
	if err != nil {
		return nil, err
	}
	if !slices.EqualFunc(sums, s.Totals, func(x, y Total) bool { return x.Currency == y.Currency && x.Cost.Cmp(y.Cost) == 0 }) {
		return nil, errors.New("the lines do not add up to the totals")
	}
	return s, nil
}
