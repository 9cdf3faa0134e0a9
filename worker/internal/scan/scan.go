package scan

import (
	"bytes"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// The bounds of what is read; beyond them a body is refused.
const (
	MaxDepth  = 192     // objects and arrays inside each other; a level of a JSON schema takes up to four
	MaxKeys   = 100_000 // keys of all objects together
	MaxNumber = 1024    // bytes of one number
)

// toolOverhead is added to the prompt bound of a request with tools: providers
// wrap tool definitions in instructions of their own (346 to 530 tokens at
// Anthropic, about 150 in Qwen's template), which a small body would not cover.
const toolOverhead = 1024

// Summary is what the body says. Its slices alias the body.
type Summary struct {
	Model                   string // "" when the body names none; else a bulkhead.ValidModel
	Stream                  bool
	IncludeUsage            bool  // stream_options.include_usage
	MaxOutput               int64 // the highest ceiling of output tokens of one answer, of all that the client set; 1..2^31-1, 0 = none
	StandardMaxOutput       int64 // the highest of those in fields of the endpoint's API, which every provider obeys; 0 = none
	HasNonstandardMaxOutput bool  // there are others, which some servers obey instead
	MinOutput               int64 // output tokens that one answer must be able to have: min_tokens, a thinking budget; 0..2^31
	N                       int64 // n, 1..128; 1 when absent
	BestOf                  int64 // best_of, 1..128; 1 when absent
	Prompts                 int64 // prompts of a completions request, at least 1
	PromptBytes             int64 // of the body, without what MediaTokens counts
	MediaTokens             int64 // estimate of the tokens of pictures, sound, video and documents, and those that the client sent as numbers

	// HasPrediction says that the body holds a predicted answer. What of it is wrong is
	// charged as output.
	HasPrediction bool
	// StoredObjectField is the first field by which the body names something that the
	// provider stores (a conversation, a file, a container), "" if there is none; Previous
	// does not count at the endpoints of responses. What is stored may become prompt.
	StoredObjectField string
	// HasHostedTools says that the provider may run tools itself (web search,
	// MCP, code), whose results become prompt and which it may charge for.
	HasHostedTools bool
	// Units estimates how many of the endpoint's Unit the request is charged for.
	Units int64
	// HasMediaURLs says that the prompt names media by address: the provider counts what
	// it finds there.
	HasMediaURLs bool

	Fields []Field // the top level, in the body's order

	text bool // the endpoint generates text
}

// PreviousResponseID is the field by which a response continues an earlier one.
const PreviousResponseID = "previous_response_id"

// Field is one key of the top level and where its value lies in the body.
type Field struct {
	Key        []byte // unescaped
	Start, End int    // the value is body[Start:End], without surrounding space
}

// Outputs is how many answers the provider generates, and so how many times
// MaxOutput can be used: 0 where the endpoint generates no text.
func (d *Summary) Outputs() int64 {
	if !d.text {
		return 0
	}
	return d.Prompts * max(d.N, d.BestOf)
}

// EstimateTokens estimates the prompt's tokens: one for four bytes of text, as OpenAI and Gemini
// count English, and media by what they are. What Reference and HasHostedTools add is
// not in it.
func (d *Summary) EstimateTokens() int64 { return (d.PromptBytes+3)/4 + d.MediaTokens }

// Body reads a request's body for one endpoint. An error is a *bulkhead.Error
// that may be shown to the client: InvalidRequest with code invalid_json,
// invalid_utf8, duplicate_key, ambiguous_key, too_deep, too_many_keys,
// trailing_data, invalid_value or unknown_parameter, NotFound with code
// model_not_found for what cannot be a model's name, or PermissionDenied with code
// parameter_not_allowed. Body may be called concurrently.
func Body(body []byte, ep bulkhead.Endpoint) (Summary, error) {
	if !utf8.Valid(body) {
		return Summary{}, errUTF8(firstInvalid(body))
	}
	s := scanner{b: body, doc: Summary{N: 1, BestOf: 1, Prompts: 1}}
	if spec := bulkhead.FindEndpoint(string(ep)); spec != nil {
		s.ep, s.doc.text = *spec, len(spec.MaxOutputFields) > 0
	}
	if err := s.document(); err != nil {
		return Summary{}, err
	}
	s.doc.count(s.ep.Unit, body)
	s.doc.PromptBytes += rawjson.UnescapedBytes(body)
	return s.doc, nil
}

func firstInvalid(b []byte) int {
	for i := 0; i < len(b); {
		r, n := utf8.DecodeRune(b[i:])
		if r == utf8.RuneError && n <= 1 {
			return i
		}
		i += n
	}
	return len(b)
}

// scanner walks a body that is known to be valid UTF-8. It lives on the stack
// of Body.
type scanner struct {
	b      []byte
	i      int // next byte
	depth  int
	inside region
	item   item   // the element of the prompt that is being read
	remote int64  // tokens of the media being read, if they are only an address
	plain  bool   // the media being read are text
	link   []byte // the key of the media being read, if its strings may be addresses
	ep     bulkhead.EndpointSpec
	doc    Summary
	keys   keySet
}

// region is the part of the request that the scanner is in, as far as the
// content of nested objects matters.
type region uint8

const (
	elsewhere  region = iota
	inPrompt          // content that becomes prompt: look for media
	inMedia           // pictures, sound and documents
	inThinking        // settings of the model's thinking: look for its budget
	inTools           // tool definitions: look for tools that the provider runs
	inOptions         // objects whose id, if they have one, is the provider's
)

// document reads the only value: the top-level object.
func (s *scanner) document() *bulkhead.Error {
	s.space()
	if s.i == len(s.b) {
		return errJSON(s.i, "it is empty")
	}
	if s.b[s.i] != '{' {
		return errJSON(s.i, "it must be one object")
	}
	s.doc.Fields = make([]Field, 0, 16)
	s.keys.list = make([][]byte, 0, 32)
	if err := s.object(true); err != nil {
		return err
	}
	s.space()
	if s.i != len(s.b) {
		return errTrailing(s.i)
	}
	return nil
}

// object reads an object; s.i is at its brace. The fields of the top one are
// looked at one by one.
func (s *scanner) object(top bool) *bulkhead.Error {
	if err := s.enter(); err != nil {
		return err
	}
	mark := s.keys.open()
	s.space()
	if s.at('}') {
		s.leave()
		return nil
	}
	for {
		key, plain, err := s.key(mark)
		if err != nil {
			return err
		}
		if top {
			err = s.topField(key, plain)
		} else {
			err = s.member(key)
		}
		if err != nil {
			return err
		}
		s.space()
		switch {
		case s.at(','):
			s.i++
			s.space()
		case s.at('}'):
			s.keys.close(mark)
			if s.inside == inPrompt && s.depth == itemDepth {
				s.endItem()
			}
			s.leave()
			return nil
		default:
			return errJSON(s.i, "expected a comma or the end of the object")
		}
	}
}

// key reads a key and its colon. plain is false when it was spelled with
// escapes.
func (s *scanner) key(mark mark) (key []byte, plain bool, err *bulkhead.Error) {
	if !s.at('"') {
		return nil, false, errJSON(s.i, "expected a key")
	}
	at := s.i
	raw, esc, err := s.str()
	if err != nil {
		return nil, false, err
	}
	if esc {
		if raw = unescape(raw); bytes.ContainsRune(raw, utf8.RuneError) {
			return nil, false, errSurrogate(at)
		}
	}
	if s.keys.total++; s.keys.total > MaxKeys {
		return nil, false, errTooManyKeys()
	}
	if !s.keys.add(mark, raw) {
		return nil, false, errDuplicate(at, raw, s.depth)
	}
	s.space()
	if !s.at(':') {
		return nil, false, errJSON(s.i, "expected a colon")
	}
	s.i++
	s.space()
	return raw, !esc, nil
}

// member reads the value of a key below the top level.
func (s *scanner) member(key []byte) *bulkhead.Error {
	switch s.inside {
	case elsewhere:
		return s.value()
	case inThinking:
		if classify(key) == nameLeast || string(key) == "max_tokens" { // OpenRouter's reasoning.max_tokens
			return s.minOutput(key)
		}
		return s.value()
	case inOptions:
		if classify(key) == nameCeiling {
			return s.maxOutput(key)
		}
	}
	s.reference(key)
	if s.inside == inMedia {
		defer func(was []byte) { s.link = was }(s.link)
		s.link = link(key)
	}
	switch {
	case isFreeform(key):
		return s.valueIn(elsewhere)
	case s.inside == inPrompt && isMediaKey(key):
		return s.media(key)
	case s.inside == inMedia && string(key) == "content": // parts of a document
		return s.valueIn(inPrompt)
	case string(key) != "type" && string(key) != "media_type" || !s.at('"'):
		return s.value()
	}
	text, err := s.text()
	if err != nil {
		return err
	}
	if s.inside == inMedia {
		s.plain = s.plain || bytes.HasPrefix(text, []byte("text"))
	}
	if s.inside == inPrompt && s.depth == itemDepth && string(text) == "reasoning" {
		s.item.reasoning = true
	}
	switch {
	case s.inside == inPrompt && string(text) == "item_reference":
		s.refer([]byte("input"))
	case s.inside == inTools && s.depth == toolDepth && string(text) != "function" && string(text) != "custom":
		s.doc.HasHostedTools = true
	}
	return nil
}

// toolDepth is the depth of a tool's own keys: body, list, tool.
const toolDepth = 3

// census counts the elements of an array by their kind.
type census struct{ numbers, others int64 }

// array reads an array; s.i is at its bracket. c may be nil.
func (s *scanner) array(c *census) *bulkhead.Error {
	if err := s.enter(); err != nil {
		return err
	}
	s.space()
	if s.at(']') {
		s.leave()
		return nil
	}
	for {
		start := s.i
		number := start < len(s.b) && (s.b[start] == '-' || s.b[start]-'0' <= 9)
		if c != nil && number {
			c.numbers++
		} else if c != nil {
			c.others++
		}
		if err := s.value(); err != nil {
			return err
		}
		s.space()
		more := s.at(',')
		if more {
			s.i++
			s.space()
		}
		if number && s.inside == inPrompt { // a token, however long it is written
			s.doc.MediaTokens++
			s.doc.PromptBytes -= int64(s.i - start)
		}
		switch {
		case more:
		case s.at(']'):
			s.leave()
			return nil
		default:
			return errJSON(s.i, "expected a comma or the end of the array")
		}
	}
}

func (s *scanner) enter() *bulkhead.Error {
	if s.depth++; s.depth > MaxDepth {
		return errTooDeep(s.i)
	}
	s.i++
	return nil
}

func (s *scanner) leave() {
	s.depth--
	s.i++
}
