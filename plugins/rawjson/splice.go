package rawjson

import (
	"encoding/json"
	"slices"
)

// Edit replaces the bytes from offset Start up to End with Text.
type Edit struct {
	Start, End int
	Text       string
}

// Splice returns a copy of body with the edits applied and all other bytes unchanged. The edits must
// not overlap; Splice sorts them in place.
func Splice(body []byte, edits []Edit) []byte {
	slices.SortStableFunc(edits, func(a, b Edit) int { return a.Start - b.Start })
	n := len(body)
	for _, e := range edits {
		n += len(e.Text) - (e.End - e.Start)
	}
	out := make([]byte, 0, n)
	at := 0
	for _, e := range edits {
		out = append(out, body[at:e.Start]...)
		out = append(out, e.Text...)
		at = e.End
	}
	return append(out, body[at:]...)
}

// InsertMember returns the edit that inserts a member at the start of the JSON object body, before any
// existing members. value is raw JSON.
func InsertMember(body []byte, name, value string) Edit {
	at := skipSpace(body, 0) + 1
	text := Quote(name) + ":" + value
	if i := skipSpace(body, at); i < len(body) && body[i] != '}' {
		text += ","
	}
	return Edit{Start: at, End: at, Text: text}
}

// RemoveMember returns a copy of the valid JSON object body without the named member.
func RemoveMember(body []byte, name string) []byte {
	out := []byte{'{'}
	_ = EachMember(body, func(key []byte, start, end int) bool {
		if string(key) == name {
			return true
		}
		if len(out) > 1 {
			out = append(out, ',')
		}
		out = append(out, Quote(string(key))...)
		out = append(out, ':')
		out = append(out, body[start:end]...)
		return true
	})
	return append(out, '}')
}

// Quote returns s encoded as a JSON string.
func Quote(s string) string {
	for i := 0; i < len(s); i++ {
		if c := s[i]; c < ' ' || c >= 0x7f || c == '"' || c == '\\' {
			b, err := json.Marshal(s)
			if err != nil {
				panic("internal error: quote string: " + err.Error())
			}
			return string(b)
		}
	}
	return `"` + s + `"`
}
