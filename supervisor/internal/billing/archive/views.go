package archive

import (
	"cmp"
	_ "embed" // for pageText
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

// position is a line or a correction of a statement.
type position struct {
	Total
	Month      string         `json:"month"`
	CostCenter string         `json:"cost_center"`
	Project    string         `json:"project"`
	Env        string         `json:"env"`
	Model      string         `json:"model"`
	Provider   string         `json:"provider"`
	Requests   int64          `json:"requests"`
	Input      int64          `json:"input_tokens"`
	Output     int64          `json:"output_tokens"`
	Unpriced   int64          `json:"unpriced"`
	Unknown    int64          `json:"unknown"`
	Bound      bulkhead.Total `json:"unknown_cost"`
	Correction string         `json:"-"` // what for; "" = it is a line
}

func (s *Statement) positions() ([]position, error) {
	all := make([]position, len(s.Lines), len(s.Lines)+len(s.Corrections))
	for i, raw := range s.Lines {
		if err := json.Unmarshal(raw, &all[i]); err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	for _, c := range s.Corrections {
		all = append(all, position{
			Total: Total{c.Currency, c.Amount}, Month: c.Day[:len(monthForm)], CostCenter: c.CostCenter, Provider: c.Provider, Model: c.Model,
			Correction: fmt.Sprintf("correction of %s (%s): %s", c.Day, c.Kind, c.Reason),
		})
	}
	return all, nil
}

// Rounded returns the amount in the currency's smallest coins, half to even.
func (t Total) Rounded() string {
	scale := 2
	if unit, err := currency.ParseISO(t.Currency); err == nil {
		scale, _ = currency.Standard.Rounding(unit)
	}
	exact, _ := new(big.Rat).SetString(t.Cost.String())
	coin := new(big.Rat).SetInt(new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(scale)), nil))
	coins := exact.Mul(exact, coin)
	twice := new(big.Int).Add(new(big.Int).Mul(coins.Num(), big.NewInt(2)), coins.Denom())
	whole, rest := new(big.Int).DivMod(twice, new(big.Int).Mul(coins.Denom(), big.NewInt(2)), new(big.Int))
	if rest.Sign() == 0 && whole.Bit(0) == 1 { // half way
		whole.Sub(whole, big.NewInt(1))
	}
	return new(big.Rat).Quo(new(big.Rat).SetInt(whole), coin).FloatString(scale)
}

// Sum is what charges add up to in a currency: exactly, and with each of them rounded.
type Sum struct {
	Total
	Lines Total
}

// sum adds charges up by currency.
func sum(charges []position) (sums []Sum) {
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
var pageText string

// part is the charges of a cost centre.
type part struct {
	CostCenter string
	Charges    []position
	Sums       []Sum
}

// WriteHTML writes the statement as an HTML page for print.
func (s *Statement) WriteHTML(w io.Writer) error {
	page, err := template.New("statement").Parse(pageText)
	if err != nil {
		return fmt.Errorf("read the page's template: %w", err)
	}
	all, err := s.positions()
	if err != nil {
		return err
	}
	slices.SortStableFunc(all, func(a, b position) int { return strings.Compare(a.CostCenter, b.CostCenter) })
	var parts []part
	for _, c := range all {
		if len(parts) == 0 || parts[len(parts)-1].CostCenter != c.CostCenter {
			parts = append(parts, part{CostCenter: c.CostCenter})
		}
		last := &parts[len(parts)-1]
		last.Charges = append(last.Charges, c)
		last.Sums = sum(last.Charges)
	}
	return page.Execute(w, struct {
		*Statement
		Parts []part
		Sums  []Sum
	}{s, parts, sum(all)})
}

// FOCUS returns the statement as a table with the columns of FOCUS 1.2: the 21 that it always wants,
// those for sub-accounts and usage, and some of our own, which begin with x_. The platform is provider
// and issuer of the invoice; the provider behind it is the publisher.
func (s *Statement) FOCUS() (columns []string, rows [][]string, err error) {
	all, err := s.positions()
	if err != nil {
		return nil, nil, err
	}
	begin, end, err := s.period(s.Month)
	if err != nil {
		return nil, nil, err
	}
	priced := "XXX" // no currency
	for _, t := range s.Totals {
		priced = t.Currency
	}
	for i := range all {
		c := &all[i]
		from, to, err := s.period(c.Month)
		if err != nil {
			return nil, nil, err
		}
		cost, tokens := c.Cost.String(), strconv.FormatInt(c.Input+c.Output, 10)+".0"
		category, class, unit, what := "Usage", "", "Tokens", c.Model+" for "+cmp.Or(c.Project, "the team")
		if c.Requests+c.Input+c.Output == 0 { // a correction, a mark-up, or time
			category, tokens, unit, what = "Adjustment", "", "", cmp.Or(c.Correction, c.Model)
		}
		if c.Month != s.Month {
			class = "Correction" // of a period with a statement
		}
		row := []struct{ column, cell string }{
			{"BilledCost", cost}, {"EffectiveCost", cost}, {"ListCost", cost}, {"ContractedCost", cost},
			{"BillingCurrency", cmp.Or(c.Currency, priced)},
			{"BillingAccountId", string(s.Tenant)}, {"BillingAccountName", string(s.Tenant)}, {"SubAccountId", c.Project}, {"SubAccountName", c.Project},
			{"BillingPeriodStart", begin}, {"BillingPeriodEnd", end}, {"ChargePeriodStart", from}, {"ChargePeriodEnd", to},
			{"ChargeCategory", category}, {"ChargeClass", class}, {"ChargeDescription", what},
			{"PricingQuantity", tokens}, {"PricingUnit", unit}, {"ConsumedQuantity", tokens}, {"ConsumedUnit", unit},
			{"InvoiceIssuerName", s.Cluster}, {"ProviderName", s.Cluster}, {"PublisherName", cmp.Or(c.Provider, s.Cluster)},
			{"ServiceCategory", "AI and Machine Learning"}, {"ServiceSubcategory", "Generative AI"}, {"ServiceName", cmp.Or(c.Model, "Gateway")},
			{"x_CostCenter", c.CostCenter}, {"x_Environment", c.Env}, {"x_UnpricedRequests", strconv.FormatInt(c.Unpriced, 10)},
			{"x_UnknownAttempts", strconv.FormatInt(c.Unknown, 10)}, {"x_UpperBound", c.Bound.String()}, {"x_MappingVersion", "1"},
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

// period returns the first moment of a month and that of the next one, in UTC.
func (s *Statement) period(month string) (from, to string, err error) {
	zone, err := time.LoadLocation(s.TimeZone)
	if err != nil {
		return "", "", fmt.Errorf("time zone of the statement: %w", err)
	}
	t, err := time.ParseInLocation(monthForm, month, zone)
	if err != nil {
		return "", "", fmt.Errorf("month of a line: %w", err)
	}
	return t.UTC().Format(time.RFC3339), t.AddDate(0, 1, 0).UTC().Format(time.RFC3339), nil
}
