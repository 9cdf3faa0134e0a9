package console

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"html/template"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"
)

// templateFuncs returns the functions that templates can call. Their arguments are values of decoded JSON, in
// which a missing field is nil.
func templateFuncs() template.FuncMap {
	return template.FuncMap{
		// These return a <data> element with both the formatted and the exact value.
		"count":       func(v any) template.HTML { return htmlDataElement(v, formatNumber(v, 0)) },
		"ms":          func(v any) template.HTML { return htmlDataElement(v, formatNumber(v, 0)+" ms") },
		"money":       func(v any) template.HTML { return htmlDataElement(v, formatMoney(v)) },
		"dataElement": htmlDataElement,

		"formatNumber": formatNumber,
		"formatMoney":  formatMoney,
		"text":         toText,
		"time":         toTime,
		"humanize":     func(v any) string { return strings.ReplaceAll(toText(v), "_", " ") },
		"json":         toJSON,
		"hasPrefix":    strings.HasPrefix,
		"hasSuffix":    strings.HasSuffix,

		"add":     func(a, b any) float64 { return toFloat(a) + toFloat(b) },
		"sub":     func(a, b any) float64 { return max(0, toFloat(a)-toFloat(b)) }, // never negative
		"div":     func(a, b any) float64 { return toFloat(a) / toFloat(b) },
		"percent": percent,

		"list":        func(items ...any) []any { return items },
		"where":       filterByField,
		"chartMaxima": chartAxisMaxByCurrency,
		"page":        pageOrDefault,
		"random":      rand.Text,
		"fail":        func(status int, message string) (string, error) { return "", userError(status, "%s", message) },
	}
}

// toText formats a value as plain text. It joins the elements of a list with commas.
func toText(value any) string {
	switch value := value.(type) {
	case nil:
		return ""
	case float64:
		return strconv.FormatFloat(value, 'f', -1, 64)
	case []any:
		parts := make([]string, len(value))
		for i, element := range value {
			parts[i] = toText(element)
		}
		return strings.Join(parts, ", ")
	}
	return fmt.Sprint(value)
}

// toFloat converts a number or a decimal string to a finite float, and any other value to 0. The result may be
// inexact, so it is only used for drawing.
func toFloat(value any) float64 {
	f, err := strconv.ParseFloat(toText(value), 64)
	if err != nil || math.IsNaN(f) || math.IsInf(f, 0) {
		return 0
	}
	return f
}

// toTime converts an RFC 3339 string or Unix milliseconds to a time in UTC, and any other value to the zero time.
func toTime(value any) time.Time {
	if ms, ok := value.(float64); ok {
		return time.UnixMilli(int64(ms)).UTC()
	}
	t, _ := time.Parse(time.RFC3339Nano, toText(value))
	return t.UTC()
}

func toJSON(value any) (string, error) {
	raw, err := json.Marshal(value)
	return string(raw), err
}

// htmlDataElement returns a <data> element that displays formatted and carries the API's exact value.
func htmlDataElement(exact any, formatted string) template.HTML {
	value := template.HTMLEscapeString(cmp.Or(toText(exact), "0"))
	return template.HTML(fmt.Sprintf(`<data value="%s" title="%s">%s</data>`, value, value, template.HTMLEscapeString(formatted)))
}

// formatNumber rounds a number or a decimal string to the given number of decimals and adds thousands separators.
func formatNumber(value any, decimals int) string {
	exact := new(big.Rat)
	// The check also rejects huge exponents, with which a worker could make big.Rat exhaust the memory.
	if toFloat(value) != 0 {
		exact.SetString(toText(value))
	}

	s := exact.FloatString(decimals)
	integerPart, _, _ := strings.Cut(s, ".")
	for i := len(integerPart) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// formatMoney formats an amount with two decimals, or with two significant digits if it is below 0.01.
func formatMoney(value any) string {
	const maxDecimals = 12
	magnitude := math.Abs(toFloat(value))
	if magnitude == 0 || magnitude >= 0.01 {
		return formatNumber(value, 2)
	}
	decimals := 1 - int(math.Floor(math.Log10(magnitude)))
	return formatNumber(value, min(decimals, maxDecimals))
}

// percent returns part as a percentage of total, clamped to the range 0 to 100 and rounded to two decimals.
func percent(part, total any) float64 {
	if toFloat(total) <= 0 {
		return 0
	}
	ratio := min(1, max(0, toFloat(part)/toFloat(total)))
	return math.Round(ratio*1e4) / 100
}

// jsonObjects returns the elements of a decoded JSON list that are objects.
func jsonObjects(list any) []jsonObject {
	elements, _ := list.([]any)
	var objects []jsonObject
	for _, element := range elements {
		if object, ok := element.(jsonObject); ok {
			objects = append(objects, object)
		}
	}
	return objects
}

// filterByField returns the objects in list whose field has the given value. A missing field equals "".
func filterByField(field string, value, list any) []any {
	var matches []any
	for _, object := range jsonObjects(list) {
		if toText(object[field]) == toText(value) {
			matches = append(matches, object)
		}
	}
	return matches
}

// chartAxisMaxByCurrency returns the top of the vertical axis for each currency in a usage report: the highest cost, rounded
// up to one significant digit.
func chartAxisMaxByCurrency(report any) map[string]float64 {
	maxima := map[string]float64{}
	for _, row := range jsonObjects(report) {
		currency, cost := toText(row["currency"]), toFloat(row["cost"])
		if cost > 0 {
			unit := math.Pow(10, math.Floor(math.Log10(cost)))
			maxima[currency] = max(maxima[currency], math.Ceil(cost/unit)*unit)
		}
	}
	return maxima
}

// ChartBuckets returns the start times of a chart's bars, which are hoursPerBar wide and cover the given number
// of days up to now. The results are wall-clock times in the named time zone, labeled as UTC.
func (p *pageContext) ChartBuckets(days, hoursPerBar int, timeZone any) []time.Time {
	location, err := time.LoadLocation(toText(timeZone))
	if err != nil {
		location = time.UTC
	}
	_, offset := p.Now.In(location).Zone()
	now := p.Now.Add(time.Duration(offset) * time.Second)
	firstDay := now.Truncate(24*time.Hour).AddDate(0, 0, 1-days)

	var buckets []time.Time
	for start := firstDay; !start.After(now); start = start.Add(time.Duration(hoursPerBar) * time.Hour) {
		buckets = append(buckets, start)
	}
	return buckets
}
