package scan

import (
	"bytes"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
)

const (
	maxTokensValue = 1<<31 - 1 // the largest accepted number of tokens
	maxChoices     = 128       // the largest accepted value of n and best_of
)

// readTopLevelField reads the value of a top-level key. plain is false if the key has escapes.
func (s *scanner) readTopLevelField(key []byte, plain bool) *bulkhead.Error {
	kind := classifyField(key)
	if kind == fieldUnknown || !plain {
		// A known key must be spelled exactly. Even escapes are rejected, because not all of the
		// JSON editors in the adapters decode them.
		kind = classifyFieldIgnoringCase(key)
		if kind != fieldUnknown && kind != fieldUpstreamOverride {
			return errAmbiguousKey(key)
		}
	}
	if kind == fieldUpstreamOverride {
		return errUpstreamOverride(key)
	}

	start := s.pos
	if err := s.readFieldValue(kind, key); err != nil {
		return err
	}
	s.summary.Fields = append(s.summary.Fields, Field{key, start, s.pos})
	return nil
}

// readFieldValue reads the value of a top-level field of the given kind into the summary.
func (s *scanner) readFieldValue(kind fieldKind, key []byte) *bulkhead.Error {
	switch kind {
	case fieldModel:
		return s.readModel()
	case fieldStream:
		on, err := s.readBool("stream")
		s.summary.Stream = on
		return err
	case fieldStreamOptions:
		return s.readStreamOptions()
	case fieldMaxOutput:
		return s.readMaxOutputTokens(key)
	case fieldMinOutput:
		return s.readMinOutputTokens(key)
	case fieldThinking:
		return s.readValueInRegion(inThinking)
	case fieldPrediction:
		s.summary.HasPrediction = !s.at('n')
	case fieldN:
		return s.readChoiceCount("n", &s.summary.N)
	case fieldBestOf:
		return s.readChoiceCount("best_of", &s.summary.BestOf)
	case fieldServiceTier:
		if !s.at('n') && !s.at('"') {
			return s.rejectValue("service_tier", "must be a string")
		}
	case fieldBackground:
		return s.rejectBackgroundMode()
	default:
		return s.readContentField(kind, key)
	}
	return s.readValue()
}

// readContentField reads the value of a top-level request field that can add content to the prompt.
func (s *scanner) readContentField(kind fieldKind, key []byte) *bulkhead.Error {
	switch kind {
	case fieldPrompt:
		return s.readPrompt()
	case fieldPromptContent:
		return s.readValueInRegion(inPrompt)
	case fieldMedia:
		return s.readMedia(key)
	case fieldTools:
		if !s.at('n') {
			s.summary.PromptBytes = toolDefinitionPromptOverheadBytes
		}
		return s.readValueInRegion(inTools)
	case fieldProviderObjectReference:
		// Package call checks that a previous_response_id of the Responses API belongs to the client, so it need not
		// be reported here.
		isVerified := string(key) == PreviousResponseID && s.endpoint.CoveredBy([]string{string(bulkhead.Responses)})
		if !s.atEmptyValue() && !isVerified {
			s.recordProviderObjectReference(key)
		}
	case fieldOptions:
		if s.at('"') { // a string here is the ID of an object stored at the provider
			s.recordProviderObjectReference(key)
		}
		return s.readValueInRegion(inOptions)
	case fieldHostedTools:
		if !s.at('n') {
			s.summary.HasHostedTools = true
		}
	}
	return s.readValue()
}

// readValueInRegion reads a JSON value with the scanner's region set to r. The region, such as the prompt or the tool
// definitions, determines which nested members are inspected.
func (s *scanner) readValueInRegion(r requestRegion) *bulkhead.Error {
	outer := s.region
	s.region = r
	err := s.readValue()
	s.region = outer
	return err
}

func (s *scanner) readModel() *bulkhead.Error {
	if !s.at('"') {
		return s.rejectValue("model", "must be a string")
	}
	text, err := s.readString()
	if err != nil {
		return err
	}
	return s.summary.setModel(text)
}

// setModel sets d.Model, and returns an error if text cannot be the name of a model.
func (d *Summary) setModel(text []byte) *bulkhead.Error {
	const tooLong = 129 // one byte more than the longest valid name
	name := string(text[:min(len(text), tooLong)])
	if name != "" && !bulkhead.ValidModel(name) {
		return bulkhead.CodeModelNotFound.Errorf("Model %.128q was not found, because it is not a valid name.", name).WithParam("model")
	}
	d.Model = name
	return nil
}

// readBool reads true, false or null, which counts as false.
func (s *scanner) readBool(param string) (on bool, err *bulkhead.Error) {
	switch {
	case s.at('t'):
		return true, s.readLiteral("true")
	case s.at('f'):
		return false, s.readLiteral("false")
	case s.at('n'):
		return false, s.readLiteral("null")
	}
	return false, s.rejectValue(param, "must be true or false")
}

// readStreamOptions reads the value of stream_options, which must be an object or null.
func (s *scanner) readStreamOptions() *bulkhead.Error {
	if s.at('n') {
		return s.readLiteral("null")
	}
	if !s.at('{') {
		return s.rejectValue("stream_options", "must be an object")
	}
	return s.readObject(streamOptionsObject)
}

// readStreamOption reads the value of a member of stream_options.
func (s *scanner) readStreamOption(key []byte, plain bool) *bulkhead.Error {
	const includeUsage = "include_usage"
	if plain && string(key) == includeUsage {
		on, err := s.readBool("stream_options." + includeUsage)
		s.summary.IncludeUsage = on
		return err
	}
	var buf [maxKnownFieldNameBytes]byte
	if folded, ok := foldCase(&buf, key); ok && string(folded) == includeUsage {
		return errAmbiguousKey(key)
	}
	return s.readValue()
}

// maxOutputFields lists the keys of the kind fieldMaxOutput.
var maxOutputFields = [...]string{"max_tokens", "max_completion_tokens", "max_output_tokens", "max_new_tokens", "n_predict", "num_predict"}

// readMaxOutputTokens reads a limit on output tokens. Servers differ in which of the alternative field names (see
// maxOutputFields) they obey, so only a top-level field that the endpoint's API defines is a reliable limit.
func (s *scanner) readMaxOutputTokens(key []byte) *bulkhead.Error {
	param := ""
	for _, name := range maxOutputFields {
		if string(key) == name { // converting key to a string would allocate
			param = name
		}
	}
	isStandard := s.depth == 1 && slices.Contains(s.endpoint.MaxOutputFields, param)
	if !isStandard {
		s.summary.HasNonstandardMaxOutput = true
	}
	if (param == "n_predict" || param == "num_predict") && !s.atPositiveNumber() { // these use 0 and -1 for "unlimited"
		return s.readValue()
	}

	limit, set, err := s.readInteger(param, maxTokensValue)
	if err != nil || !set {
		return err
	}
	s.summary.MaxOutput = max(s.summary.MaxOutput, limit)
	if isStandard {
		s.summary.StandardMaxOutput = max(s.summary.StandardMaxOutput, limit)
	}
	return nil
}

// readMinOutputTokens reads a number of output tokens that the response must be allowed to reach: a
// minimum length or a thinking budget.
func (s *scanner) readMinOutputTokens(key []byte) *bulkhead.Error {
	if !s.atPositiveNumber() { // 0 and -1 mean "none" and "automatic"
		return s.readValue()
	}
	tokens, _, err := s.readInteger(printableKey(key), maxTokensValue)
	if !bytes.HasPrefix(key, []byte("min")) {
		tokens++ // the output limit must exceed a thinking budget
	}
	s.summary.MinOutput = max(s.summary.MinOutput, tokens)
	return err
}

// atPositiveNumber reports whether the next value starts with a digit from 1 to 9.
func (s *scanner) atPositiveNumber() bool { return s.pos < len(s.body) && s.body[s.pos]-'1' < 9 }

// readChoiceCount reads n or best_of into *dst, which stays unchanged for null.
func (s *scanner) readChoiceCount(param string, dst *int64) *bulkhead.Error {
	v, set, err := s.readInteger(param, maxChoices)
	if set {
		*dst = v
	}
	return err
}

// readInteger reads an integer from 1 to limit that consists only of digits. For null, set is false.
func (s *scanner) readInteger(param string, limit int64) (v int64, set bool, err *bulkhead.Error) {
	if s.at('n') {
		return 0, false, s.readLiteral("null")
	}
	if !s.atNumber() {
		return 0, false, s.rejectValue(param, "must be an integer")
	}
	text, err := s.readNumber()
	if err != nil {
		return 0, false, err
	}
	for _, c := range text {
		if !isDigit(c) {
			return 0, false, errOutOfRange(param, limit)
		}
		v = v*10 + int64(c-'0')
		if v > limit {
			return 0, false, errOutOfRange(param, limit)
		}
	}
	if v < 1 {
		return 0, false, errOutOfRange(param, limit)
	}
	return v, true, nil
}

// rejectBackgroundMode rejects background responses. The provider generates them after the request has
// ended, so they cannot be metered.
func (s *scanner) rejectBackgroundMode() *bulkhead.Error {
	if s.endpoint.Endpoint != bulkhead.Responses {
		return s.readValue()
	}
	on, err := s.readBool("background")
	if err == nil && on {
		return errNotAllowed("background", `Background responses are not supported. Remove the field "background", or use streaming.`)
	}
	return err
}

// readPrompt reads the field "prompt" and counts its prompts, each of which gets its own completions. An array of
// numbers is a single prompt of token IDs.
func (s *scanner) readPrompt() *bulkhead.Error {
	s.region = inPrompt
	defer func() { s.region = inUninspected }()
	if s.at('{') { // a stored prompt in the Responses API
		s.recordProviderObjectReference([]byte("prompt"))
	}
	if !s.at('[') {
		return s.readValue()
	}
	var c elementCounts
	if err := s.readArray(&c); err != nil {
		return err
	}
	s.summary.Prompts = max(1, c.nonNumbers+min(1, c.numbers))
	return nil
}

// rejectValue returns the error for a value of the wrong type, or a syntax error if the value is not even valid JSON.
func (s *scanner) rejectValue(param, must string) *bulkhead.Error {
	if err := s.readValue(); err != nil {
		return err
	}
	return errInvalidValue(param, must)
}
