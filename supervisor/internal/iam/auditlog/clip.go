package auditlog

import (
	"encoding/json"
	"strings"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
)

// clip shortens texts and details of an event to the limits of the trail. It does not
// refuse them: clients must not be able to prevent an event with long input.
func clip(e audit.Event) audit.Event {
	tenant, phase, result := string(e.Tenant), string(e.Phase), string(e.Result)
	for _, s := range []*string{
		&e.Op, &phase, &e.Action, &tenant, &e.Object, &e.Reason, &result, &e.Code, &e.Request, &e.Node,
		&e.Actor.Subject, &e.Actor.Name, &e.Actor.Method, &e.Actor.Issuer, &e.Actor.Role, &e.Actor.Address,
	} {
		*s = clipText(*s, audit.MaxText)
	}
	e.Tenant, e.Phase, e.Result = bulkhead.TenantID(tenant), audit.Phase(phase), audit.Result(result)
	e.Before, e.After = clipDetail(e.Before), clipDetail(e.After)
	return e
}

// clipText returns s as valid UTF-8 of at most n bytes.
func clipText(s string, n int) string {
	if len(s) <= n && utf8.ValidString(s) {
		return s
	}
	s = strings.ToValidUTF8(s[:min(len(s), n)], "�")
	for len(s) > n || !utf8.ValidString(s) {
		_, size := utf8.DecodeLastRuneInString(s)
		s = s[:len(s)-size]
	}
	return s
}

// cutDetail replaces a detail that is too long or not valid JSON.
type cutDetail struct {
	Cut   string `json:"cut"` // beginning of the detail
	Bytes int    `json:"bytes"`
}

// clipDetail returns the detail as valid JSON of at most audit.MaxDetail bytes. It cuts
// at an eighth of that, since encoding can turn one byte into six.
func clipDetail(raw json.RawMessage) json.RawMessage {
	if len(raw) == 0 {
		return nil
	}
	if encoded, err := json.Marshal(raw); err == nil && len(encoded) <= audit.MaxDetail && utf8.Valid(encoded) {
		return encoded
	}
	cut, err := json.Marshal(cutDetail{Cut: clipText(string(raw[:min(len(raw), audit.MaxDetail/8)]), audit.MaxDetail/8), Bytes: len(raw)})
	if err != nil {
		panic("internal error: encode detail: " + err.Error())
	}
	return cut
}
