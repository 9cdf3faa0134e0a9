package guardrail

import (
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/pii"
	"github.com/bulkhead-ai/bulkhead/worker/internal/policy"
)

// extraBytesBeyondLogLimit is how many bytes of a response are collected beyond the length that is logged, so that
// a sensitive value at the cutoff is not truncated before it can be recognized and redacted.
const extraBytesBeyondLogLimit = 4 << 10

// Transcript collects the prompt and the response of a request for the request log, in the form
// that the environment's log_content setting prescribes. The zero value collects nothing.
type Transcript struct {
	view           *policy.View
	key            *control.Key
	logContentMode string // the log_content setting
	maxBytes       int
	prompt         string
	response       []byte
}

// NewTranscript returns a Transcript that keeps up to maxBytes of each text. req has the body
// before masking, and masked is the result of Mask.
func NewTranscript(req Request, masked []byte, maxBytes int) Transcript {
	t := Transcript{view: req.View, key: req.Key, logContentMode: req.View.LogContent(req.Key), maxBytes: maxBytes}
	switch {
	case t.logContentMode == manifest.ContentFull:
		t.prompt = string(req.Body[:min(len(req.Body), maxBytes)])
	case t.logContentMode == manifest.ContentMasked && req.FormType == "":
		t.prompt = t.truncate(req.View.RedactForLog(req.Key, masked))
	}
	return t
}

// AddMasked adds a part of the response in which sensitive values are still replaced by placeholders. It is
// kept only if the log stores masked texts. isStream tells whether part consists of events or is a JSON
// body.
func (t *Transcript) AddMasked(part []byte, isStream bool) {
	if t.logContentMode == manifest.ContentMasked {
		t.add(part, isStream)
	}
}

// AddUnmasked is like AddMasked for a part whose original values have been restored. It is kept if
// the log stores full texts.
func (t *Transcript) AddUnmasked(part []byte, isStream bool) {
	if t.logContentMode == manifest.ContentFull {
		t.add(part, isStream)
	}
}

func (t *Transcript) add(part []byte, isStream bool) {
	if isStream {
		part = pii.EventText(part)
	}
	room := t.maxBytes + extraBytesBeyondLogLimit - len(t.response)
	t.response = append(t.response, part[:min(len(part), room)]...)
}

// ResetResponse discards the response of a failed attempt.
func (t *Transcript) ResetResponse() { t.response = nil }

// Texts returns the texts to log. ok is false if the environment logs no texts.
func (t *Transcript) Texts() (prompt, response string, ok bool) {
	switch t.logContentMode {
	case manifest.ContentFull:
		return t.prompt, t.truncate(string(t.response)), true
	case manifest.ContentMasked:
		return t.prompt, t.truncate(t.view.RedactForLog(t.key, t.response)), true
	}
	return "", "", false
}

func (t *Transcript) truncate(text string) string { return text[:min(len(text), t.maxBytes)] }
