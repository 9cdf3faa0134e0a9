package auditlog

import (
	"encoding/json"
	"strings"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
)

// truncateEvent shortens the fields of an event to the size limits of an audit record. Rejecting the event instead
// would let a client suppress it by sending long input.
func truncateEvent(e audit.Event) audit.Event {
	for _, field := range []*string{
		&e.Op, (*string)(&e.Phase), &e.Action, (*string)(&e.Tenant), &e.Object, &e.Reason, (*string)(&e.Result),
		&e.Code, &e.Request, &e.Node,
		&e.Actor.Subject, &e.Actor.Name, &e.Actor.Method, &e.Actor.Issuer, &e.Actor.Role, &e.Actor.Address,
	} {
		*field = truncateText(*field, audit.MaxText)
	}
	e.Before = truncateDetail(e.Before)
	e.After = truncateDetail(e.After)
	return e
}

// truncateText returns text as valid UTF-8 of at most limit bytes.
func truncateText(text string, limit int) string {
	if len(text) <= limit && utf8.ValidString(text) {
		return text
	}
	text = strings.ToValidUTF8(text[:min(len(text), limit)], string(utf8.RuneError))
	for len(text) > limit { // A replacement character can be longer than the bytes that it replaces.
		_, size := utf8.DecodeLastRuneInString(text)
		text = text[:len(text)-size]
	}
	return text
}

// truncatedDetail replaces an audit event's Before or After value (the changed object as JSON) that is too long or
// is not valid JSON.
type truncatedDetail struct {
	Prefix string `json:"cut"`
	Bytes  int    `json:"bytes"` // length of the original value
}

// truncatedDetailPrefixBytes is how many bytes of an audit event's oversized Before or After value are kept. It is
// well below the size limit because JSON escaping can turn one byte into six.
const truncatedDetailPrefixBytes = audit.MaxDetail / 8

// truncateDetail returns an audit event's Before or After value (the changed object) as valid JSON of at most
// audit.MaxDetail bytes.
func truncateDetail(detail json.RawMessage) json.RawMessage {
	if len(detail) == 0 {
		return nil
	}
	encoded, err := json.Marshal(detail)
	if err == nil && len(encoded) <= audit.MaxDetail && utf8.Valid(encoded) {
		return encoded
	}

	prefix := string(detail[:min(len(detail), truncatedDetailPrefixBytes)])
	encoded, err = json.Marshal(truncatedDetail{Prefix: truncateText(prefix, truncatedDetailPrefixBytes), Bytes: len(detail)})
	if err != nil {
		panic("internal error: encode detail: " + err.Error())
	}
	return encoded
}
