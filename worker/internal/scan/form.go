package scan

import (
	"bytes"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// Form is like Body for a multipart form. mediaType is the content type with its boundary.
func Form(body []byte, mediaType string, ep bulkhead.Endpoint) (Summary, error) {
	form := formScanner{summary: Summary{N: 1, BestOf: 1, Prompts: 1}, billingUnit: bulkhead.FindEndpoint(string(ep)).Unit}
	err := provider.EachFormPart(body, mediaType, func(part provider.FormPart) error {
		if err := form.readPart(part, body[part.Start:part.End]); err != nil {
			return err
		}
		return nil
	})
	if err != nil {
		return Summary{}, bulkhead.AsError(err)
	}
	form.summary.estimateBillingUnits(form.billingUnit, body)
	return form.summary, nil
}

// formScanner holds the state of one call of Form.
type formScanner struct {
	summary     Summary
	billingUnit bulkhead.Class // the unit in which the endpoint is charged
	hasModel    bool
}

// readPart validates one part of the form and adds it to the summary.
func (f *formScanner) readPart(part provider.FormPart, value []byte) *bulkhead.Error {
	key := []byte(part.Name)
	switch kind := classifyFieldIgnoringCase(key); {
	case kind == fieldUpstreamOverride:
		return errUpstreamOverride(key)
	case kind != classifyField(key):
		return errAmbiguousKey(key)
	case kind == fieldModel && f.hasModel:
		return errDuplicateKey(part.Start, key, 1)
	case kind == fieldModel:
		f.hasModel = true
		return f.summary.setModel(value)
	case kind == fieldN:
		n, err := strconv.ParseInt(string(value), 10, 64)
		if err != nil || n < 1 || n > maxChoices {
			return errOutOfRange("n", maxChoices)
		}
		f.summary.N = max(f.summary.N, n)
	case part.IsFile:
		if f.billingUnit == bulkhead.ClassImages { // uploaded audio is charged by duration instead
			f.summary.MediaTokens += estimatedTokensPerImage
		}
	case isURLPart(part.Name, value): // the size of the file would be unknown
		return errNotAllowed(part.Name, "A form field refers to a file by URL, which is not allowed. Upload the file in the form.")
	default:
		f.summary.PromptBytes += int64(len(value))
	}
	return nil
}

// isURLPart reports whether a server would fetch a file from the value of a form field. Booleans
// are flags, such as return_url, whose names only look like those of URL fields.
func isURLPart(name string, value []byte) bool {
	key := []byte(strings.TrimSuffix(strings.ToLower(name), "[]"))
	isFlag := string(value) == "true" || string(value) == "false"
	return keyIfAcceptsURL(key) != nil && !isFlag && !bytes.HasPrefix(value, []byte("data:"))
}

// documentsPerSearchUnit is the number of documents that Cohere ranks for one search unit.
const documentsPerSearchUnit = 100

// estimateBillingUnits estimates how many billing units, such as images or searches, the request uses, and stores the
// number in d.Units. unit is the unit in which the endpoint is charged.
func (d *Summary) estimateBillingUnits(unit bulkhead.Class, body []byte) {
	switch unit {
	case bulkhead.ClassImages:
		d.Units = d.N
	case bulkhead.ClassAudioSeconds:
		d.Units = int64(len(body))/audioBytesPerSecond + 1
	case bulkhead.ClassCharacters:
		text, _ := rawjson.String(rawjson.Find(body, "input")) // only the input is spoken
		d.Units = int64(utf8.RuneCountInString(text))
	case bulkhead.ClassSearchUnits:
		documents := 0
		_ = rawjson.EachElement(rawjson.Find(body, "documents"), func([]byte) bool { // other types count as no documents
			documents++
			return true
		})
		d.Units = int64(max(1, (documents+documentsPerSearchUnit-1)/documentsPerSearchUnit))
	}
}
