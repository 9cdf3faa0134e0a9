package scan

import (
	"bytes"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// Body rejects input that exceeds these limits.
const (
	MaxDepth  = 192     // nesting of objects and arrays; one level of a JSON schema takes up to four
	MaxKeys   = 100_000 // total number of keys in all objects
	MaxNumber = 1024    // length of a number in bytes
)

// toolDefinitionPromptOverheadBytes is added to the PromptBytes of a request with tools. Providers wrap tool
// definitions in instructions (346 to 530 tokens at Anthropic, about 150 in Qwen's template), which an estimate from
// the size of a small body would miss.
const toolDefinitionPromptOverheadBytes = 1024

// PreviousResponseID is the field with which a request continues a stored response.
const PreviousResponseID = "previous_response_id"

// Summary holds the facts that the worker needs from a request body. Its slices alias the body.
type Summary struct {
	Model        string // empty if absent; otherwise it satisfies bulkhead.ValidModel
	Stream       bool
	IncludeUsage bool // stream_options.include_usage

	// MaxOutput is the highest limit on output tokens per choice under any field name, such as max_tokens or
	// n_predict, or 0 if none is set.
	MaxOutput int64
	// StandardMaxOutput is like MaxOutput, but considers only the fields that the endpoint's API
	// defines, which every provider obeys.
	StandardMaxOutput int64
	// HasNonstandardMaxOutput is true if the body limits output tokens with fields that the endpoint's API does not
	// define, which some servers obey instead.
	HasNonstandardMaxOutput bool
	// MinOutput is the number of output tokens that each choice must be allowed to reach, because of
	// min_tokens or a thinking budget.
	MinOutput int64

	N       int64 // from 1 to 128; 1 if absent
	BestOf  int64 // from 1 to 128; 1 if absent
	Prompts int64 // number of prompts in a completions request; at least 1

	PromptBytes int64 // unescaped size of the body, without the parts that MediaTokens covers
	MediaTokens int64 // estimated tokens of images, audio, video and documents, plus literal token IDs
	Units       int64 // estimated quantity of the endpoint's unit, such as images or seconds

	// HasPrediction is true if the body has a predicted output. Rejected parts are charged as output.
	HasPrediction bool
	// StoredObjectField is the first field that refers to an object stored at the provider, such as
	// a conversation, file or container, whose content may become part of the prompt. It is empty if
	// there is none. PreviousResponseID does not count in the Responses API.
	StoredObjectField string
	// HasHostedTools is true if the provider may run tools itself, such as web search, MCP or code
	// execution. Their results become part of the prompt, and the provider may charge for them.
	HasHostedTools bool
	// HasMediaURLs is true if the prompt refers to media by URL, so that their size is unknown.
	HasMediaURLs bool

	Fields []Field // the top-level fields in order; nil for a form

	generatesText bool // the endpoint generates text
}

// Field locates a top-level field in the body.
type Field struct {
	Key        []byte // unescaped
	Start, End int    // the value is body[Start:End], without surrounding whitespace
}

// Outputs returns the number of choices that the provider generates, each of which can use up to
// MaxOutput tokens. It is 0 for an endpoint that generates no text.
func (d *Summary) Outputs() int64 {
	if !d.generatesText {
		return 0
	}
	return d.Prompts * max(d.N, d.BestOf)
}

// EstimateTokens estimates the prompt's tokens: one per four bytes of text, which is typical of
// English at OpenAI and Gemini, plus MediaTokens. Stored objects and tool results are not included.
func (d *Summary) EstimateTokens() int64 { return (d.PromptBytes+3)/4 + d.MediaTokens }

// Body validates and summarizes the JSON body of a request to the endpoint ep.
//
// An error is a *bulkhead.Error that may be shown to the client. Its code is invalid_json,
// invalid_utf8, duplicate_key, ambiguous_key, too_deep, too_many_keys, trailing_data, invalid_value,
// unknown_parameter, parameter_not_allowed, or model_not_found for an invalid model name.
func Body(body []byte, ep bulkhead.Endpoint) (Summary, error) {
	if !utf8.Valid(body) {
		return Summary{}, errUTF8(firstInvalidUTF8(body))
	}
	s := scanner{body: body, summary: Summary{N: 1, BestOf: 1, Prompts: 1}}
	if spec := bulkhead.FindEndpoint(string(ep)); spec != nil {
		s.endpoint, s.summary.generatesText = *spec, len(spec.MaxOutputFields) > 0
	}
	if err := s.readDocument(); err != nil {
		return Summary{}, err
	}
	s.summary.estimateBillingUnits(s.endpoint.Unit, body)
	s.summary.PromptBytes += rawjson.UnescapedBytes(body)
	return s.summary, nil
}

// firstInvalidUTF8 returns the offset of the first invalid UTF-8 sequence in b.
func firstInvalidUTF8(b []byte) int {
	for i := 0; i < len(b); {
		r, n := utf8.DecodeRune(b[i:])
		if r == utf8.RuneError && n <= 1 {
			return i
		}
		i += n
	}
	return len(b)
}

// scanner is a recursive descent parser for a body that is known to be valid UTF-8. Its read methods
// start at the first byte of a value and stop after its last byte.
type scanner struct {
	body                 []byte
	pos                  int // offset of the next byte
	depth                int
	region               requestRegion
	endpoint             bulkhead.EndpointSpec
	summary              Summary
	duplicateKeyDetector keySet
	currentPromptItem    promptItem // the element of the prompt that is being read

	// These fields describe the media value that is being read.
	tokenEstimateIfMediaURL int64  // estimated tokens of the media value if it is a URL
	mediaIsText             bool   // the media value's "type" member says that it is text
	mediaURLFieldName       []byte // JSON key of the media value, if its strings may be URLs
}

// requestRegion is the part of the request that the scanner is in. It determines which nested members are
// inspected.
type requestRegion uint8

const (
	inUninspected requestRegion = iota // nothing is inspected
	inPrompt                           // content of the prompt, which may contain media
	inMedia                            // images, audio and documents
	inThinking                         // reasoning settings, which may contain a thinking token budget
	inTools                            // tool definitions, which may include hosted tools
	inOptions                          // objects whose "id" refers to a stored object
)

// objectKind selects how the members of an object are read.
type objectKind uint8

const (
	nestedObject objectKind = iota
	topLevelObject
	streamOptionsObject
)

// readDocument reads the top-level object and checks that nothing follows it.
func (s *scanner) readDocument() *bulkhead.Error {
	s.skipSpace()
	if s.pos == len(s.body) {
		return errJSON(s.pos, "it is empty")
	}
	if s.body[s.pos] != '{' {
		return errJSON(s.pos, "it must be one object")
	}
	s.summary.Fields = make([]Field, 0, 16)
	s.duplicateKeyDetector.keyStack = make([][]byte, 0, 32)
	if err := s.readObject(topLevelObject); err != nil {
		return err
	}
	s.skipSpace()
	if s.pos != len(s.body) {
		return errTrailingData(s.pos)
	}
	return nil
}

// readObject reads an object and rejects duplicate keys.
func (s *scanner) readObject(kind objectKind) *bulkhead.Error {
	if err := s.openContainer(); err != nil {
		return err
	}
	object := s.duplicateKeyDetector.open()
	s.skipSpace()
	if s.at('}') {
		s.closeContainer()
		return nil
	}
	for {
		key, plain, err := s.readKey(object)
		if err != nil {
			return err
		}
		switch kind {
		case topLevelObject:
			err = s.readTopLevelField(key, plain)
		case streamOptionsObject:
			err = s.readStreamOption(key, plain)
		default:
			err = s.readMember(key)
		}
		if err != nil {
			return err
		}
		s.skipSpace()
		switch {
		case s.at(','):
			s.pos++
			s.skipSpace()
		case s.at('}'):
			s.duplicateKeyDetector.close(object)
			if s.region == inPrompt && s.depth == promptItemDepth {
				s.finishPromptItem()
			}
			s.closeContainer()
			return nil
		default:
			return errJSON(s.pos, "expected a comma or the end of the object")
		}
	}
}

// readKey reads a key of the given object and the following colon. It returns the unescaped key;
// plain is false if it had escapes.
func (s *scanner) readKey(object openObject) (key []byte, plain bool, err *bulkhead.Error) {
	if !s.at('"') {
		return nil, false, errJSON(s.pos, "expected a key")
	}
	at := s.pos
	raw, hasEscapes, err := s.readRawString()
	if err != nil {
		return nil, false, err
	}
	if hasEscapes {
		raw = unescape(raw)
		if bytes.ContainsRune(raw, utf8.RuneError) {
			return nil, false, errSurrogate(at)
		}
	}

	s.duplicateKeyDetector.totalKeys++
	if s.duplicateKeyDetector.totalKeys > MaxKeys {
		return nil, false, errTooManyKeys()
	}
	if !s.duplicateKeyDetector.add(object, raw) {
		return nil, false, errDuplicateKey(at, raw, s.depth)
	}
	s.skipSpace()
	if !s.at(':') {
		return nil, false, errJSON(s.pos, "expected a colon")
	}
	s.pos++
	s.skipSpace()
	return raw, !hasEscapes, nil
}

// readMember reads the value of a key below the top level.
func (s *scanner) readMember(key []byte) *bulkhead.Error {
	switch s.region {
	case inUninspected:
		return s.readValue()
	case inThinking:
		if classifyField(key) == fieldMinOutput || string(key) == "max_tokens" { // OpenRouter's reasoning.max_tokens
			return s.readMinOutputTokens(key)
		}
		return s.readValue()
	case inOptions:
		if classifyField(key) == fieldMaxOutput {
			return s.readMaxOutputTokens(key)
		}
	}
	s.detectStoredObjectReference(key)
	if s.region == inMedia {
		defer func(outer []byte) { s.mediaURLFieldName = outer }(s.mediaURLFieldName)
		s.mediaURLFieldName = keyIfAcceptsURL(key)
	}
	switch {
	case isClientDefinedJSONKey(key):
		return s.readValueInRegion(inUninspected)
	case s.region == inPrompt && isMediaKey(key):
		return s.readMedia(key)
	case s.region == inMedia && string(key) == "content": // the parts of a document
		return s.readValueInRegion(inPrompt)
	case (string(key) == "type" || string(key) == "media_type") && s.at('"'):
		return s.readType()
	}
	return s.readValue()
}

// toolKeyNestingDepth is the depth of the keys of a tool: body, array, tool.
const toolKeyNestingDepth = 3

// readType reads the string that states the type of a media value, prompt item or tool.
func (s *scanner) readType() *bulkhead.Error {
	kind, err := s.readString()
	if err != nil {
		return err
	}
	switch s.region {
	case inMedia:
		s.mediaIsText = s.mediaIsText || bytes.HasPrefix(kind, []byte("text"))
	case inPrompt:
		if s.depth == promptItemDepth && string(kind) == "reasoning" {
			s.currentPromptItem.isReasoning = true
		}
		if string(kind) == "item_reference" {
			s.recordProviderObjectReference([]byte("input"))
		}
	case inTools:
		if s.depth == toolKeyNestingDepth && string(kind) != "function" && string(kind) != "custom" {
			s.summary.HasHostedTools = true
		}
	}
	return nil
}

// elementCounts counts the elements of an array by type.
type elementCounts struct{ numbers, nonNumbers int64 }

// readArray reads an array and, unless c is nil, counts its elements in c.
func (s *scanner) readArray(c *elementCounts) *bulkhead.Error {
	if err := s.openContainer(); err != nil {
		return err
	}
	s.skipSpace()
	if s.at(']') {
		s.closeContainer()
		return nil
	}
	for {
		start := s.pos
		isNumber := s.atNumber()
		if c != nil && isNumber {
			c.numbers++
		} else if c != nil {
			c.nonNumbers++
		}
		if err := s.readValue(); err != nil {
			return err
		}
		s.skipSpace()
		more := s.at(',')
		if more {
			s.pos++
			s.skipSpace()
		}
		if isNumber && s.region == inPrompt { // a token ID is one token, however many digits it has
			s.summary.MediaTokens++
			s.summary.PromptBytes -= int64(s.pos - start)
		}
		switch {
		case more:
		case s.at(']'):
			s.closeContainer()
			return nil
		default:
			return errJSON(s.pos, "expected a comma or the end of the array")
		}
	}
}

// openContainer consumes an opening brace or bracket.
func (s *scanner) openContainer() *bulkhead.Error {
	s.depth++
	if s.depth > MaxDepth {
		return errTooDeep(s.pos)
	}
	s.pos++
	return nil
}

// closeContainer consumes a closing brace or bracket.
func (s *scanner) closeContainer() {
	s.depth--
	s.pos++
}
