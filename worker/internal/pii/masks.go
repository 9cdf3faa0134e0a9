package pii

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// Session are the values of one request and what stands for them. One goroutine uses them, and
// nothing but its memory has the values.
type Session struct {
	guard   *Masker
	known   map[string]string // by value: its mask; "" = it is not masked
	values  map[string]string // by mask
	counts  map[string]int    // values by detector
	last    map[string]int    // number of the last mask by detector
	before  int               // number before the first mask
	own     bool
	all     bool // every value is masked, whatever the rules say
	blocked *detector
	streams map[string]*tail // texts that come in events, by their place and member

	label  string // line at the end of answers; "" = none
	prose  bool   // a block of the stream was text for people
	blocks int    // of the stream
}

// NewSession returns an empty set for a request. continues says that the provider has earlier parts
// of the conversation, with masks whose values are forgotten.
func (g *Masker) NewSession(continues bool) *Session {
	m := &Session{guard: g, known: map[string]string{}, values: map[string]string{}, counts: map[string]int{}, last: map[string]int{}}
	if continues {
		m.before = 1000 * (1 + rand.IntN(1_000_000))
	}
	return m
}

// RequiresOwnProvider reports whether only providers of one's own may get the request.
func (m *Session) RequiresOwnProvider() bool { return m != nil && m.own }

// Counts returns how many values were found, as DETECTOR:NUMBER separated by spaces.
func (m *Session) Counts() string {
	if m == nil {
		return ""
	}
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(m.counts)) {
		parts = append(parts, name+":"+strconv.Itoa(m.counts[name]))
	}
	return strings.Join(parts, " ")
}

// MaskBody returns a request's JSON body with masks. It fails if a policy blocks a value.
func (m *Session) MaskBody(body []byte) ([]byte, error) {
	for bytes.Contains(body, []byte("_"+strconv.Itoa(m.before+1)+"]")) { // perhaps a mask of an earlier answer
		m.before = 1000 * (1 + rand.IntN(1<<24)) // no body can hold them all
	}
	body = rewrite(body, 1, func(text, key string) string { return m.replace(text, key, prompts) })
	return body, m.err("request")
}

// MaskForm is Body for a multipart form. The content of files stays as it is, their names do not.
func (m *Session) MaskForm(body []byte, mediaType string) ([]byte, error) {
	var edits []rawjson.Edit
	err := provider.EachFormPart(body, mediaType, func(p provider.FormPart) error {
		start, end := p.Start, p.End
		if p.IsFile {
			head := bytes.ToLower(body[p.HeaderStart:p.Start])
			start = p.HeaderStart + bytes.Index(head, []byte("filename"))
			end = start + bytes.IndexByte(body[start:], '\r')
		}
		if text := string(body[start:end]); p.IsFile || p.Name != "model" {
			if masked := m.replace(text, p.Name, prompts); masked != text {
				edits = append(edits, rawjson.Edit{Start: start, End: end, Text: masked})
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return rawjson.Splice(body, edits), m.err("request")
}

// Redact returns the text of the JSON member key with masks in place of its values, whatever their action.
// Attempts at injection stay. g may be nil.
func (g *Masker) Redact(text, key string) string {
	if g == nil || text == "" {
		return text
	}
	m := g.NewSession(false)
	m.all = true
	return m.replace(text, key, prompts)
}

// RedactJSON returns a text, which may be JSON, with masks that nothing can undo.
// It masks values whatever their action. Of JSON that is cut off it decodes the escapes. g may be nil.
func (g *Masker) RedactJSON(text []byte) []byte {
	if g == nil {
		return text
	}
	if json.Valid(text) {
		m := g.NewSession(false)
		m.all = true
		text, _ = m.MaskBody(text) // the error only says what a policy would block
		return text
	}
	if bytes.Contains(text, []byte(`":`)) {
		text = escape.ReplaceAllFunc(text, func(e []byte) []byte {
			plain, _ := rawjson.String([]byte(`"\` + string(bytes.TrimLeft(e, `\`)) + `"`))
			return []byte(plain)
		})
	}
	return []byte(g.Redact(string(text), ""))
}

// escape matches an escape that may hide a value, also of JSON within JSON.
var escape = regexp.MustCompile(`\\+([nrt/]|u[0-9a-fA-F]{4})`)

func (m *Session) err(where string) error {
	if m.blocked == nil {
		return nil
	}
	return bulkhead.NewError(bulkhead.CodeContentBlocked, "The policy "+m.blocked.rule+" does not allow this "+where+": "+
		cmp.Or(m.blocked.message, "it holds a value of the kind "+m.blocked.name+"."))
}

// replace counts the values in a text and masks those that must be.
func (m *Session) replace(text, key string, where int) string {
	hits := m.guard.find(text, key)
	if len(hits) == 0 {
		return text
	}
	var b strings.Builder
	at := 0
	for i, h := range hits {
		value, act := text[h.start:h.end], h.actions[where]
		if m.all && h.name != manifest.Injection {
			act = mask
		}
		if known, asked := m.known[value]; act == 0 || where == answers && asked && (known == "" || m.values[known] != known) {
			continue // the request had it
		}
		if i == 0 || hits[i-1].name != h.name || hits[i-1].start != h.start { // not found by another rule, too
			m.counts[h.name]++
		}
		m.own = m.own || act&route != 0
		if act&block != 0 && m.blocked == nil {
			m.blocked = h.detector
		}
		if act&mask == 0 && where == prompts && m.known[value] == "" {
			m.known[value] = ""
		} else if act&mask != 0 && h.end > at {
			start := max(at, h.start) // a value in front of it may be masked already
			b.WriteString(text[at:start])
			b.WriteString(m.mask(h.name, text[start:h.end], where))
			at = h.end
		}
	}
	b.WriteString(text[at:])
	return b.String()
}

// mask returns the mask of a value, which is the same each time. That of an answer's value stays.
func (m *Session) mask(name, value string, where int) string {
	if known := m.known[value]; known != "" {
		return known
	}
	m.last[name]++
	text := "[" + strings.ToUpper(name) + "_" + strconv.Itoa(m.before+m.last[name]) + "]"
	m.known[value], m.values[text] = text, value
	if where == answers {
		m.values[text] = text
	}
	return text
}

// restore returns a text with the values in place of their masks.
func (m *Session) restore(text string) string {
	var b strings.Builder
	for {
		open := strings.IndexByte(text, '[')
		if open < 0 {
			break
		}
		value, n := m.valueAt(text[open:])
		if n == 0 {
			value, n = "[", 1
		}
		b.WriteString(text[:open])
		b.WriteString(value)
		text = text[open+n:]
	}
	if b.Len() == 0 {
		return text
	}
	b.WriteString(text)
	return b.String()
}

// valueAt returns the value of the mask that text begins with, and the length of that; 0 = there is none.
func (m *Session) valueAt(text string) (value string, n int) {
	n = strings.IndexByte(text[:min(len(text), maxMask)], ']') + 1
	value, ok := m.values[text[:n]]
	if !ok {
		return "", 0
	}
	return value, n
}

// EachText calls f with every text that Body looks at, or with the fields of a form if there is a
// mediaType. key is the name of its member or field, and "" for a name itself. body must be well-formed.
func EachText(body []byte, mediaType string, f func(text, key string)) {
	if mediaType == "" {
		rewrite(body, 1, func(text, key string) string { f(text, key); return text })
		return
	}
	_ = provider.EachFormPart(body, mediaType, func(p provider.FormPart) error {
		if !p.IsFile {
			f(string(body[p.Start:p.End]), p.Name)
		}
		return nil
	})
}

// longNumber is the length of the numbers in JSON that may be values.
const longNumber = 9

// rewrite returns a JSON value in which change has replaced texts: strings, names of members,
// long numbers, and the texts in strings that hold JSON or a text file. Without a change it is b. The
// model and the numbers at depth top, which is that of a request's own fields, stay.
func rewrite(b []byte, top int, change func(text, key string) string) []byte {
	var edits []rawjson.Edit
	rawjson.EachText(b, func(member []byte, start, end, depth int) {
		text, isString := rawjson.String(b[start:end])
		switch {
		case isString && depth == top && string(member) == "model":
			return
		case !isString && (depth == top || end-start < longNumber || bytes.ContainsAny(bytes.TrimSuffix(b[start:end], []byte(".0")), "-+.eE")):
			return
		case !isString:
			text = string(b[start:end])
		}
		if next := changed(text, string(member), change); next != text {
			edits = append(edits, rawjson.Edit{Start: start, End: end, Text: rawjson.Quote(next)})
		}
	})
	if len(edits) == 0 {
		return b
	}
	return rawjson.Splice(b, edits)
}

func changed(text, key string, change func(text, key string) string) string {
	if text == "" {
		return text
	}
	if start := strings.TrimLeft(text, " \t\r\n"); start != "" && (start[0] == '{' || start[0] == '[') {
		if raw := []byte(text); json.Valid(raw) {
			return string(rewrite(raw, 0, change))
		}
	}
	if head, data := file(text, key); data != "" {
		if head != "" {
			if next := change(head, ""); next != head { // its parameters may name the file
				head, text = next, next+data
			}
		}
		start, _ := base64.StdEncoding.DecodeString(data[:min(len(data), 16)])
		if r, _ := utf8.DecodeRune(start); r != utf8.RuneError { // no picture and no sound
			if raw, err := base64.StdEncoding.DecodeString(data); err == nil && utf8.Valid(raw) {
				if next := changed(string(raw), key, change); next != string(raw) {
					return head + base64.StdEncoding.EncodeToString([]byte(next))
				}
				return text
			}
		}
		if head != "" || len(text) >= leastFile && strings.IndexFunc(text[:leastFile/4], unicode.IsLetter) >= 0 {
			return text
		}
	}
	return change(text, key)
}

// leastFile is the length from which on a text without spaces may be a file in any field.
const leastFile = 256

// file splits the text of a file in base64 in front of its data; "" = it is none.
func file(text, key string) (head, data string) {
	if strings.HasPrefix(text, "data:") {
		if at := strings.Index(text[:min(len(text), 256)], ";base64,"); at > 0 {
			head, text = text[:at+len(";base64,")], text[at+len(";base64,"):]
		}
	}
	if head == "" && len(text) < leastFile && key != "data" && key != "file_data" {
		return "", ""
	}
	for i := range len(text) {
		if c := text[i]; !isWord(c) && strings.IndexByte("+/=-", c) < 0 && (c != '\n' && c != '\r' || head == "" && key != "file_data") {
			return "", ""
		}
	}
	return head, text
}
