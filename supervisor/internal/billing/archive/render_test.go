package archive_test

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
)

func novemberStatement(t *testing.T) *archive.Statement {
	t.Helper()
	s := &archive.Statement{Cluster: "bank", Tenant: "fraud", Month: "2026-11", TimeZone: "Europe/Berlin",
		Owner: "o@bank.example", ClosedAt: time.Unix(1_796_000_000, 0).UTC()}
	for _, line := range []string{
		`{"month":"2026-11","cost_center":"CC-1","project":"scoring","env":"prod","model":"<fast>","provider":"openai","requests":3,"input_tokens":1000,"output_tokens":200,"cost":"0.005","currency":"USD"}`,
		`{"month":"2026-11","cost_center":"CC-2","project":"=cmd()","env":"prod","model":"big","provider":"openai","requests":1,"input_tokens":10,"output_tokens":2,"cost":"1.015","currency":"USD","unknown":2,"unknown_cost":"0.5"}`,
		`{"month":"2026-10","cost_center":"CC-1","project":"scoring","env":"prod","model":"<fast>","provider":"openai","requests":1,"input_tokens":10,"output_tokens":2,"cost":"0.005","currency":"USD"}`,
		`{"month":"2026-11","cost_center":"CC-1","project":"scoring","env":"test","model":"own","provider":"","requests":1,"input_tokens":10,"output_tokens":2,"cost":"0.00","currency":"","unpriced":1}`,
	} {
		s.Lines = append(s.Lines, json.RawMessage(line))
	}
	s.Corrections = []state.Correction{{CostCenter: "CC-1", CorrectUsage: command.CorrectUsage{
		Tenant: "fraud", Day: "2026-10-31", Provider: "openai", Model: "gpt-5", Kind: "refund",
		Amount: bulkhead.TotalOf(-250_000_000_000), Currency: "USD", Reason: "an outage",
	}}}
	var err error
	if s.Totals, err = s.ComputeTotals(); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestHTMLStatementShowsSubtotalsAndEscapesNames(t *testing.T) {
	t.Parallel()
	var page strings.Builder
	if err := novemberStatement(t).WriteHTML(&page); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"CC-1", "CC-2", "&lt;fast&gt;", "correction of 2026-10-31 (refund): an outage", "-0.25 USD", "-0.24 USD", "1.02 USD",
		`Exact sum of the lines<td class="n">0.775 USD`, `Sum of the rounded lines<td class="n">0.77 USD`,
		`Amount due<td class="n">0.78 USD`, "2 with unknown cost", "1 without a price",
	} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("%q is missing in\n%s", want, page.String())
		}
	}
	if strings.Contains(page.String(), "<fast>") || strings.Contains(page.String(), "<script") {
		t.Error("a name is not escaped")
	}
}

func TestAmountsAreRoundedHalfToEvenInMinorUnits(t *testing.T) {
	t.Parallel()
	for _, tt := range [][3]string{
		{"0.005", "USD", "0.00"}, {"0.015", "USD", "0.02"}, {"0.025", "USD", "0.02"},
		{"0.025000000001", "USD", "0.03"}, {"-0.005", "USD", "0.00"}, {"-0.015", "USD", "-0.02"},
		{"-0.016", "EUR", "-0.02"}, {"12.5", "JPY", "12"}, {"13.5", "JPY", "14"}, {"0.0005", "KWD", "0.000"}, {"7", "credits", "7.00"},
	} {
		amount, err := bulkhead.ParseTotal(tt[0])
		if got := (archive.Total{Currency: tt[1], Cost: amount}).Rounded(); err != nil || got != tt[2] {
			t.Errorf("%s %s is %s, want %s (%v)", tt[0], tt[1], got, tt[2], err)
		}
	}
}

var (
	decimalPattern   = regexp.MustCompile(`^-?[0-9]+\.[0-9]+$`)
	timestampPattern = regexp.MustCompile(`^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}Z$`)
)

// focusRules are the static MUST rules for the mandatory columns of FOCUS 1.2, with their IDs in
// finopsfoundation/focus_validator, rules/model-1.2.json.
var focusRules = []struct {
	id      string
	columns []string
	holds   func(row map[string]string, column string) bool
}{
	{"*-C-003-M, not null", []string{
		"BilledCost", "BillingAccountId", "BillingAccountName", "BillingCurrency", "BillingPeriodEnd", "BillingPeriodStart",
		"ChargeCategory", "ChargeDescription", "ChargePeriodEnd", "ChargePeriodStart",
		"ContractedCost", "EffectiveCost", "InvoiceIssuerName", "ListCost", "ProviderName",
		"PublisherName", "ServiceCategory", "ServiceName",
	}, func(r map[string]string, c string) bool { return r[c] != "" }},
	{"NumericFormat-A-000-M", []string{"BilledCost", "ContractedCost", "EffectiveCost", "ListCost", "PricingQuantity",
		"ConsumedQuantity"}, func(r map[string]string, c string) bool { return r[c] == "" || decimalPattern.MatchString(r[c]) }},
	{"DateTimeFormat-A-000-M", []string{"BillingPeriodEnd", "BillingPeriodStart", "ChargePeriodEnd", "ChargePeriodStart"},
		func(r map[string]string, c string) bool { return timestampPattern.MatchString(r[c]) }},
	{"BilledCost-C-005-C", []string{"BilledCost"}, func(r map[string]string, c string) bool {
		return r["ProviderName"] == r["InvoiceIssuerName"] || strings.Trim(r[c], "0.") == ""
	}},
	{"ChargeClass-C-005-C", []string{"ChargeClass"},
		func(r map[string]string, c string) bool { return r[c] == "" || r[c] == "Correction" }},
	{"PricingQuantity-C-005-C", []string{"PricingQuantity"}, func(r map[string]string, c string) bool {
		return r[c] != "" || (r["ChargeCategory"] != "Usage" && r["ChargeCategory"] != "Purchase") || r["ChargeClass"] == "Correction"
	}},
	{"PricingUnit-C-005-C, 006-C", []string{"PricingUnit"},
		func(r map[string]string, c string) bool { return (r[c] == "") == (r["PricingQuantity"] == "") }},
	{"ChargeCategory, allowed values", []string{"ChargeCategory"}, func(r map[string]string, c string) bool {
		return slices.Contains([]string{"Usage", "Purchase", "Tax", "Credit", "Adjustment"}, r[c])
	}},
	{"BillingCurrency-C-006-M", []string{"BillingCurrency"},
		func(r map[string]string, c string) bool { return len(r[c]) == 3 && strings.ToUpper(r[c]) == r[c] }},
	{"EffectiveCost-C-010-C", []string{"EffectiveCost"}, func(r map[string]string, c string) bool {
		return r["ChargeCategory"] == "Usage" || r[c] == r["BilledCost"]
	}},
}

// violatedFOCUSRules returns the IDs of the FOCUS rules that a row violates.
func violatedFOCUSRules(row map[string]string) (ids []string) {
	for _, rule := range focusRules {
		if slices.ContainsFunc(rule.columns, func(c string) bool { _, ok := row[c]; return !ok || !rule.holds(row, c) }) {
			ids = append(ids, rule.id)
		}
	}
	return ids
}

func TestBillExportSatisfiesMandatoryRulesOfFinOpsFOCUSFormat(t *testing.T) {
	t.Parallel()
	s := novemberStatement(t)
	columns, rows, err := s.FOCUS()
	if err != nil || len(rows) != 5 {
		t.Fatalf("%d rows, %v", len(rows), err)
	}
	var billed bulkhead.Total
	for i, cells := range rows {
		row := map[string]string{}
		for i, c := range columns {
			row[c] = cells[i]
		}
		if ids := violatedFOCUSRules(row); ids != nil {
			t.Errorf("row %d violates %v: %v", i+1, ids, row)
		}
		cost, err := bulkhead.ParseTotal(row["BilledCost"])
		if err != nil {
			t.Fatal(err)
		}
		billed = billed.Plus(cost)
		late := i == 2 || i == 4
		if (row["ChargeClass"] == "Correction") != late || row["BillingPeriodStart"] != "2026-10-31T23:00:00Z" ||
			(row["ChargePeriodStart"] == "2026-09-30T22:00:00Z") != late {
			t.Errorf("row %d: %v", i+1, row)
		}
		for column, bad := range map[string]string{
			"ServiceName": "", "ListCost": "1", "ChargePeriodEnd": "2026-11-30", "ProviderName": "openai", "ChargeClass": "Late",
			"PricingUnit":    strings.Repeat("Tokens", 1-min(len(row["PricingUnit"]), 1)),
			"ChargeCategory": "Fee", "BillingCurrency": "usd",
		} {
			good := row[column]
			row[column] = bad
			if len(violatedFOCUSRules(row)) == 0 && row["BilledCost"] != "0.00" {
				t.Errorf("%s = %q violates nothing", column, bad)
			}
			row[column] = good
		}
	}
	if billed.Cmp(s.Totals[0].Cost) != 0 {
		t.Errorf("the rows add up to %s, not to %s", billed, s.Totals[0].Cost)
	}
}
