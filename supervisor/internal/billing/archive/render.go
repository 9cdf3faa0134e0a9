package archive

import (
	"cmp"
	_ "embed" // for htmlTemplateText
	"encoding/json"
	"fmt"
	"html/template"
	"io"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"golang.org/x/text/currency"
)

// lineItem is one charge on a monthly bill (statement): either usage or a billing correction.
type lineItem struct {
	Total
	Month       string         `json:"month"`
	CostCenter  string         `json:"cost_center"`
	Project     string         `json:"project"`
	Env         string         `json:"env"`
	Model       string         `json:"model"`
	Provider    string         `json:"provider"`
	Requests    int64          `json:"requests"`
	Input       int64          `json:"input_tokens"`
	Output      int64          `json:"output_tokens"`
	Unpriced    int64          `json:"unpriced"`
	Unknown     int64          `json:"unknown"`
	UnknownCost bulkhead.Total `json:"unknown_cost"`
	Correction  string         `json:"-"` // describes a correction; empty for a usage line
}

func (s *Statement) lineItems() ([]lineItem, error) {
	all := make([]lineItem, len(s.Lines), len(s.Lines)+len(s.Corrections))
	for i, raw := range s.Lines {
		if err := json.Unmarshal(raw, &all[i]); err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	for _, c := range s.Corrections {
		all = append(all, lineItem{
			Total: Total{c.Currency, c.Amount}, Month: c.Day[:len(monthLayout)],
			CostCenter: c.CostCenter, Provider: c.Provider, Model: c.Model,
			Correction: fmt.Sprintf("correction of %s (%s): %s", c.Day, c.Kind, c.Reason),
		})
	}
	return all, nil
}

// Rounded returns the amount rounded to the currency's minor unit, half to even.
func (t Total) Rounded() string {
	scale := 2
	if unit, err := currency.ParseISO(t.Currency); err == nil {
		scale, _ = currency.Standard.Rounding(unit)
	}
	exact, _ := new(big.Rat).SetString(t.Cost.String())
	unitsPerMajor := new(big.Rat).SetInt(new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(scale)), nil))
	minorUnits := exact.Mul(exact, unitsPerMajor)
	// Compute floor(minorUnits + 1/2). There is no remainder exactly if the amount was a tie.
	numerator := new(big.Int).Add(new(big.Int).Mul(minorUnits.Num(), big.NewInt(2)), minorUnits.Denom())
	rounded, remainder := new(big.Int).DivMod(numerator, new(big.Int).Mul(minorUnits.Denom(), big.NewInt(2)), new(big.Int))
	if remainder.Sign() == 0 && rounded.Bit(0) == 1 { // Round a tie to the even neighbor.
		rounded.Sub(rounded, big.NewInt(1))
	}
	return new(big.Rat).Quo(new(big.Rat).SetInt(rounded), unitsPerMajor).FloatString(scale)
}

// Sum is the exact total of some line items in one currency.
type Sum struct {
	Total
	Lines Total // the total if each line item is rounded first
}

// sumByCurrency returns the totals of the charges, in order of the currencies' first appearance.
func sumByCurrency(charges []lineItem) (sums []Sum) {
	for _, c := range charges {
		i := slices.IndexFunc(sums, func(s Sum) bool { return s.Currency == c.Currency })
		if c.Currency == "" {
			continue
		}
		if i < 0 {
			i, sums = len(sums), append(sums, Sum{Total{Currency: c.Currency}, Total{Currency: c.Currency}})
		}
		rounded, err := bulkhead.ParseTotal(c.Rounded())
		if err != nil {
			panic("internal error: rounded amount: " + err.Error())
		}
		sums[i].Cost, sums[i].Lines.Cost = sums[i].Cost.Plus(c.Total.Cost), sums[i].Lines.Cost.Plus(rounded)
	}
	return sums
}

//go:embed page.html
var htmlTemplateText string

// costCenterSection holds the charges of one cost center in the HTML version of a statement.
type costCenterSection struct {
	CostCenter string
	Charges    []lineItem
	Sums       []Sum
}

// WriteHTML writes the statement as a printable HTML page.
func (s *Statement) WriteHTML(w io.Writer) error {
	page, err := template.New("statement").Parse(htmlTemplateText)
	if err != nil {
		return fmt.Errorf("parse statement template: %w", err)
	}
	all, err := s.lineItems()
	if err != nil {
		return err
	}
	slices.SortStableFunc(all, func(a, b lineItem) int { return strings.Compare(a.CostCenter, b.CostCenter) })
	var parts []costCenterSection
	for _, c := range all {
		if len(parts) == 0 || parts[len(parts)-1].CostCenter != c.CostCenter {
			parts = append(parts, costCenterSection{CostCenter: c.CostCenter})
		}
		last := &parts[len(parts)-1]
		last.Charges = append(last.Charges, c)
		last.Sums = sumByCurrency(last.Charges)
	}
	return page.Execute(w, struct {
		*Statement
		Parts []costCenterSection
		Sums  []Sum
	}{s, parts, sumByCurrency(all)})
}

// FOCUS returns the statement as a table in the FinOps FOCUS 1.2 format. It has the 21 mandatory
// columns, the columns for sub-accounts and usage, and custom columns prefixed with x_. The platform
// appears as provider and invoice issuer, and the upstream provider as publisher.
func (s *Statement) FOCUS() (columns []string, rows [][]string, err error) {
	all, err := s.lineItems()
	if err != nil {
		return nil, nil, err
	}
	begin, end, err := s.monthBounds(s.Month)
	if err != nil {
		return nil, nil, err
	}
	defaultCurrency := "XXX" // the ISO 4217 code for "no currency"
	for _, t := range s.Totals {
		defaultCurrency = t.Currency
	}
	for i := range all {
		c := &all[i]
		from, to, err := s.monthBounds(c.Month)
		if err != nil {
			return nil, nil, err
		}
		cost, tokens := c.Cost.String(), strconv.FormatInt(c.Input+c.Output, 10)+".0"
		category, unit := "Usage", "Tokens"
		description := c.Model + " for " + cmp.Or(c.Project, "the team")
		// A line without requests or tokens is a billing correction, a surcharge or GPU time.
		if c.Requests+c.Input+c.Output == 0 {
			category, unit = "Adjustment", ""
			tokens = ""
			description = cmp.Or(c.Correction, c.Model)
		}
		class := ""
		if c.Month != s.Month {
			class = "Correction" // The charge belongs to a period that was already billed.
		}
		row := []struct{ column, cell string }{
			{"BilledCost", cost}, {"EffectiveCost", cost}, {"ListCost", cost}, {"ContractedCost", cost},
			{"BillingCurrency", cmp.Or(c.Currency, defaultCurrency)},
			{"BillingAccountId", string(s.Tenant)}, {"BillingAccountName", string(s.Tenant)},
			{"SubAccountId", c.Project}, {"SubAccountName", c.Project},
			{"BillingPeriodStart", begin}, {"BillingPeriodEnd", end}, {"ChargePeriodStart", from}, {"ChargePeriodEnd", to},
			{"ChargeCategory", category}, {"ChargeClass", class}, {"ChargeDescription", description},
			{"PricingQuantity", tokens}, {"PricingUnit", unit}, {"ConsumedQuantity", tokens}, {"ConsumedUnit", unit},
			{"InvoiceIssuerName", s.Cluster}, {"ProviderName", s.Cluster}, {"PublisherName", cmp.Or(c.Provider, s.Cluster)},
			{"ServiceCategory", "AI and Machine Learning"}, {"ServiceSubcategory", "Generative AI"},
			{"ServiceName", cmp.Or(c.Model, "Gateway")},
			{"x_CostCenter", c.CostCenter}, {"x_Environment", c.Env}, {"x_UnpricedRequests", strconv.FormatInt(c.Unpriced, 10)},
			{"x_UnknownAttempts", strconv.FormatInt(c.Unknown, 10)}, {"x_UpperBound", c.UnknownCost.String()}, {"x_MappingVersion", "1"},
		}
		cells := make([]string, len(row))
		columns = columns[:0]
		for i := range row {
			columns, cells[i] = append(columns, row[i].column), row[i].cell
		}
		rows = append(rows, cells)
	}
	return columns, rows, nil
}

// monthBounds returns the start of month and the start of the next month, as RFC 3339 in UTC.
func (s *Statement) monthBounds(month string) (from, to string, err error) {
	zone, err := time.LoadLocation(s.TimeZone)
	if err != nil {
		return "", "", fmt.Errorf("time zone of the statement: %w", err)
	}
	t, err := time.ParseInLocation(monthLayout, month, zone)
	if err != nil {
		return "", "", fmt.Errorf("month of a line: %w", err)
	}
	return t.UTC().Format(time.RFC3339), t.AddDate(0, 1, 0).UTC().Format(time.RFC3339), nil
}
