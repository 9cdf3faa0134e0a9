package scan

import (
	"bytes"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
)

// The ceilings of what a client may ask for.
const (
	maxTokensValue = 1<<31 - 1
	maxAnswers     = 128
)

// topField reads the value of one top-level key.
func (s *scanner) topField(key []byte, plain bool) *bulkhead.Error {
	name := classify(key)
	if name == nameOther || !plain {
		// Escapes in a known key serve nobody: the editors that adapters use do
		// not all see through them.
		if k := classifyFolded(key); k == nameSteering {
			name = k
		} else if k != nameOther {
			return errAmbiguous(key)
		}
	}
	if name == nameSteering {
		return errSteering(key)
	}
	start := s.i
	if err := s.known(name, key); err != nil {
		return err
	}
	s.doc.Fields = append(s.doc.Fields, Field{key, start, s.i})
	return nil
}

// known reads the value of a field by what it means.
func (s *scanner) known(name name, key []byte) *bulkhead.Error {
	switch name {
	case nameModel:
		return s.model()
	case nameStream:
		on, err := s.boolean("stream")
		s.doc.Stream = on
		return err
	case nameStreamOptions:
		return s.streamOptions()
	case nameCeiling:
		return s.maxOutput(key)
	case nameLeast:
		return s.minOutput(key)
	case nameThinking:
		return s.valueIn(inThinking)
	case namePrediction:
		s.doc.HasPrediction = !s.at('n')
	case nameN:
		return s.answers("n", &s.doc.N)
	case nameBestOf:
		return s.answers("best_of", &s.doc.BestOf)
	case nameServiceTier:
		if !s.at('n') && !s.at('"') {
			return s.invalid("service_tier", "must be a string")
		}
	case nameBackground:
		return s.background()
	case namePrompt:
		return s.prompt()
	case namePromptText:
		return s.valueIn(inPrompt)
	case nameMedia:
		return s.media(key)
	case nameTools:
		if !s.at('n') {
			s.doc.PromptBytes = toolOverhead
		}
		return s.valueIn(inTools)
	case nameReference:
		if !s.blank() && (string(key) != PreviousResponseID || !s.ep.CoveredBy([]string{string(bulkhead.Responses)})) {
			s.refer(key)
		}
	case nameOptions:
		if s.at('"') { // in place of the object, its id
			s.refer(key)
		}
		return s.valueIn(inOptions)
	case nameHosted:
		if !s.at('n') {
			s.doc.HasHostedTools = true
		}
	}
	return s.value()
}

func (s *scanner) valueIn(r region) *bulkhead.Error {
	was := s.inside
	s.inside = r
	err := s.value()
	s.inside = was
	return err
}

func (s *scanner) model() *bulkhead.Error {
	if !s.at('"') {
		return s.invalid("model", "must be a string")
	}
	text, err := s.text()
	if err != nil {
		return err
	}
	return s.doc.setModel(text)
}

func (d *Summary) setModel(text []byte) *bulkhead.Error {
	if name := string(text[:min(len(text), 129)]); name == "" || bulkhead.ValidModel(name) {
		d.Model = name
		return nil
	}
	return bulkhead.NewError(bulkhead.CodeModelNotFound, "The model was not found. List the available models with GET /v1/models.").WithParam("model")
}

// boolean reads true, false or null, which is false.
func (s *scanner) boolean(param string) (on bool, err *bulkhead.Error) {
	switch {
	case s.at('t'):
		return true, s.literal("true")
	case s.at('f'):
		return false, s.literal("false")
	case s.at('n'):
		return false, s.literal("null")
	}
	return false, s.invalid(param, "must be true or false")
}

// streamOptions reads an object or null.
func (s *scanner) streamOptions() *bulkhead.Error {
	if s.at('n') {
		return s.literal("null")
	}
	if !s.at('{') {
		return s.invalid("stream_options", "must be an object")
	}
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
		if err = s.streamOption(key, plain); err != nil {
			return err
		}
		s.space()
		if s.at('}') {
			s.keys.close(mark)
			s.leave()
			return nil
		}
		if !s.at(',') {
			return errJSON(s.i, "expected a comma or the end of the object")
		}
		s.i++
		s.space()
	}
}

func (s *scanner) streamOption(key []byte, plain bool) *bulkhead.Error {
	const includeUsage = "include_usage"
	if plain && string(key) == includeUsage {
		on, err := s.boolean("stream_options." + includeUsage)
		s.doc.IncludeUsage = on
		return err
	}
	var buf [maxName]byte
	if folded, ok := fold(&buf, key); ok && string(folded) == includeUsage {
		return errAmbiguous(key)
	}
	return s.value()
}

// maxOutput reads a ceiling of output tokens. Of several spellings each server obeys another
// one. Only a field of the endpoint's API bounds the output alone.
func (s *scanner) maxOutput(key []byte) *bulkhead.Error {
	param := ""
	for _, name := range [...]string{"max_tokens", "max_completion_tokens", "max_output_tokens", "max_new_tokens", "n_predict", "num_predict"} {
		if string(key) == name { // a conversion would allocate
			param = name
		}
	}
	own := s.depth == 1 && slices.Contains(s.ep.MaxOutputFields, param)
	s.doc.HasNonstandardMaxOutput = s.doc.HasNonstandardMaxOutput || !own
	if param[0] == 'n' && !s.positive() { // "no ceiling"
		return s.value()
	}
	v, set, err := s.integer(param, maxTokensValue)
	if err != nil || !set {
		return err
	}
	if s.doc.MaxOutput = max(s.doc.MaxOutput, v); own {
		s.doc.StandardMaxOutput = max(s.doc.StandardMaxOutput, v)
	}
	return nil
}

// minOutput reads a number of output tokens that an answer must be able to have. Of
// those of a thinking budget one more is needed, for the answer itself.
func (s *scanner) minOutput(key []byte) *bulkhead.Error {
	if !s.positive() { // "none", or "as the model likes"
		return s.value()
	}
	v, _, err := s.integer(printable(key), maxTokensValue)
	if !bytes.HasPrefix(key, []byte("min")) {
		v++
	}
	s.doc.MinOutput = max(s.doc.MinOutput, v)
	return err
}

// positive reports whether the next value is a number above 0.
func (s *scanner) positive() bool { return s.i < len(s.b) && s.b[s.i]-'1' < 9 }

func (s *scanner) answers(param string, dst *int64) *bulkhead.Error {
	v, set, err := s.integer(param, maxAnswers)
	if set {
		*dst = v
	}
	return err
}

// integer reads 1..limit, written with digits only, or null; set is false for null.
func (s *scanner) integer(param string, limit int64) (v int64, set bool, err *bulkhead.Error) {
	if s.at('n') {
		return 0, false, s.literal("null")
	}
	if s.i >= len(s.b) || s.b[s.i] != '-' && s.b[s.i]-'0' > 9 {
		return 0, false, s.invalid(param, "must be an integer")
	}
	text, err := s.number()
	if err != nil {
		return 0, false, err
	}
	for _, c := range text {
		if c-'0' > 9 {
			return 0, false, errRange(param, limit)
		}
		if v = v*10 + int64(c-'0'); v > limit {
			return 0, false, errRange(param, limit)
		}
	}
	if v < 1 {
		return 0, false, errRange(param, limit)
	}
	return v, true, nil
}

// background refuses answers that the provider would produce after the request
// has ended, where nobody could meter them.
func (s *scanner) background() *bulkhead.Error {
	if s.ep.Endpoint != bulkhead.Responses {
		return s.value()
	}
	on, err := s.boolean("background")
	if err == nil && on {
		return errNotAllowed("background", "Background responses are not allowed.")
	}
	return err
}

// prompt counts the prompts of a completions request: each of them is answered.
// A list of numbers is one prompt of tokens.
func (s *scanner) prompt() *bulkhead.Error {
	s.inside = inPrompt
	defer func() { s.inside = elsewhere }()
	if s.at('{') { // a stored prompt of the responses endpoint
		s.refer([]byte("prompt"))
	}
	if !s.at('[') {
		return s.value()
	}
	var c census
	if err := s.array(&c); err != nil {
		return err
	}
	s.doc.Prompts = max(1, c.others+min(1, c.numbers))
	return nil
}

// invalid refuses a value for its type, unless it is not JSON at all.
func (s *scanner) invalid(param, must string) *bulkhead.Error {
	if err := s.value(); err != nil {
		return err
	}
	return errValue(param, must)
}
