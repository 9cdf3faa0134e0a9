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

// Form reads a multipart form as Body reads JSON, with the same errors. mediaType is the
// body's type with its boundary. Files count as the endpoint's Unit only.
func Form(body []byte, mediaType string, ep bulkhead.Endpoint) (Summary, error) {
	d, named, picture := Summary{N: 1, BestOf: 1, Prompts: 1}, false, int64(0)
	unit := bulkhead.FindEndpoint(string(ep)).Unit
	if unit == bulkhead.ClassImages {
		picture = pictureTokens
	}
	err := provider.EachFormPart(body, mediaType, func(p provider.FormPart) error {
		value := body[p.Start:p.End]
		switch name := classifyFolded([]byte(p.Name)); {
		case name == nameSteering:
			return errSteering([]byte(p.Name))
		case name != classify([]byte(p.Name)):
			return errAmbiguous([]byte(p.Name))
		case name == nameModel && named:
			return errDuplicate(p.Start, []byte(p.Name), 1)
		case name == nameModel:
			named = true
			if err := d.setModel(value); err != nil {
				return err
			}
		case name == nameN:
			n, err := strconv.ParseInt(string(value), 10, 64)
			if err != nil || n < 1 || n > maxAnswers {
				return errRange("n", maxAnswers)
			}
			d.N = max(d.N, n)
		case p.IsFile:
			d.MediaTokens += picture
		case link([]byte(strings.TrimSuffix(strings.ToLower(p.Name), "[]"))) != nil && !bytes.HasPrefix(value, []byte("data:")): // of unknown length
			return errNotAllowed(p.Name, "Files must come in the form, and not as an address.")
		default:
			d.PromptBytes += int64(len(value))
		}
		return nil
	})
	if err != nil {
		return Summary{}, bulkhead.AsError(err)
	}
	d.count(unit, body)
	return d, nil
}

// unitDocuments is how many documents Cohere ranks for one search unit.
const unitDocuments = 100

func (d *Summary) count(unit bulkhead.Class, body []byte) {
	switch unit {
	case bulkhead.ClassImages:
		d.Units = d.N
	case bulkhead.ClassAudioSeconds:
		d.Units = int64(len(body))/soundRate + 1
	case bulkhead.ClassCharacters:
		text, _ := rawjson.String(rawjson.Find(body, "input")) // nothing else is spoken
		d.Units = int64(utf8.RuneCountInString(text))
	case bulkhead.ClassSearchUnits:
		documents := 0
		// What is no list has no documents.
		_ = rawjson.EachElement(rawjson.Find(body, "documents"), func([]byte) bool { documents++; return true })
		d.Units = int64(max(1, (documents+unitDocuments-1)/unitDocuments))
	}
}
