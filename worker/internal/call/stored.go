package call

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
)

// ResponseIDCodec makes the ids by which clients name responses that providers store. An id holds all
// that is known of its response, encrypted for the project and environment that it belongs
// to: for others it is no id. So nothing is kept, and an id is good on every node for as long
// as the tenant has its data key.
type ResponseIDCodec struct{ aead cipher.AEAD }

// NewResponseIDCodec returns the Seal of a tenant with the data key, which has 32 bytes.
func NewResponseIDCodec(dataKey []byte, t bulkhead.TenantID) (*ResponseIDCodec, error) {
	key, err := hkdf.Key(sha256.New, dataKey, nil, "bulkhead response ids v1\x00"+string(t), 32)
	if err != nil {
		return nil, fmt.Errorf("derive key of response ids: %w", err)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("cipher of response ids: %w", err)
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	return &ResponseIDCodec{aead}, err
}

// stored is a response that a provider stores.
type stored struct {
	provider string
	model    string // as the client has named it
	id       string // the provider's
	tokens   int64  // of the conversation up to the response: what continuing it adds to a prompt. An upper bound if its stream had only begun
}

// responseID begins the ids of responses, as OpenAI's do.
const responseID = "resp_"

func owner(k *control.Key) []byte { return []byte(k.Project + "\x00" + k.Env) }

func (s *ResponseIDCodec) seal(r stored, k *control.Key) string {
	b := binary.AppendUvarint(nil, uint64(r.tokens))
	b = append(b, r.provider+"\x00"+r.model+"\x00"+r.id...)
	return responseID + base64.RawURLEncoding.EncodeToString(s.aead.Seal(nil, nil, b, owner(k)))
}

// open returns the response with an id that seal has made for the project and environment
// of k, and nil for any other id.
func (s *ResponseIDCodec) open(id string, k *control.Key) *stored {
	text, _ := strings.CutPrefix(id, responseID)
	b, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if err == nil {
		b, err = s.aead.Open(nil, nil, b, owner(k))
	}
	if err != nil {
		return nil
	}
	tokens, n := binary.Uvarint(b)
	part := strings.Split(string(b[n:]), "\x00") // the text is authentic: seal has written it
	return &stored{part[0], part[1], part[2], int64(tokens)}
}

// errNoResponse is the same for ids that never existed and for those of others.
func errNoResponse(param string) *bulkhead.Error {
	return bulkhead.NewError(bulkhead.CodeResponseNotFound, bulkhead.CodeResponseNotFound.Message()).WithParam(param)
}

// find opens the id of the stored response that the request names in its path, or continues.
// A continuation's body gets the provider's id.
func (q *request) find() error {
	if !q.responses {
		return nil
	}
	value, id, param := rawjson.Find(q.body, scan.PreviousResponseID), q.in.PathID, ""
	if !q.endpoint.HasID() {
		if rawjson.IsNull(value) {
			return nil
		}
		id, _ = rawjson.String(value)
		param = scan.PreviousResponseID
	}
	s := q.h.cfg.ResponseIDs.open(id, q.key)
	if s == nil {
		return errNoResponse(param)
	}
	q.stored, q.needs, q.names = s, param, names{{rawjson.Quote(s.id), rawjson.Quote(id)}}
	if param == "" {
		q.doc.Model = s.model
		return nil
	}
	// The id of a client is longer than what it holds.
	copy(value, q.names[0][0]+strings.Repeat(" ", len(value)-len(q.names[0][0])))
	s.tokens = q.h.learned.conversation(s)
	q.doc.MediaTokens += s.tokens
	return nil
}

// at reports whether the stored response that the request needs is at t's provider.
func (q *request) at(t manifest.Target) bool {
	return q.stored == nil || q.stored.provider == t.Provider
}

// query returns the parameters that a provider gets with a request for a stored response.
func (q *request) query() string {
	sent, _ := url.ParseQuery(q.in.Query) // what is malformed is left out
	out := url.Values{}
	for _, name := range [...]string{"after", "before", "include", "include[]", "limit", "order"} {
		if v := sent[name]; v != nil {
			out[name] = v
		}
	}
	return out.Encode()
}

// names are ids of responses as they stand in JSON: the provider's, and what the client gets.
type names [][2]string

// own adds the ids in an answer of t to n: that of the response, and that of the one it continues.
func (n *names) own(a *attempts, t *target, response []byte) {
	tokens, counted := rawjson.TokenCount(rawjson.Find(rawjson.Find(response, "usage"), "total_tokens"))
	if !counted {
		tokens = a.h.learned.estimate(t.prompt) + a.mostOutput(t)
	}
	for _, field := range [...]string{"id", scan.PreviousResponseID} {
		raw := string(rawjson.Find(response, field))
		id, ok := rawjson.String([]byte(raw))
		if !ok || id == "" || raw != `"`+id+`"` || slices.ContainsFunc(*n, func(known [2]string) bool { return known[0] == raw }) {
			continue
		}
		ours := a.h.cfg.ResponseIDs.seal(stored{t.Provider, a.doc.Model, id, tokens}, a.key)
		*n = append(*n, [2]string{raw, rawjson.Quote(ours)})
	}
}

// in returns b with the client's ids in place of the provider's.
func (n names) in(b []byte) []byte {
	for _, id := range n {
		if theirs := []byte(id[0]); bytes.Contains(b, theirs) { // ReplaceAll copies in any case
			b = bytes.ReplaceAll(b, theirs, []byte(id[1]))
		}
	}
	return b
}
