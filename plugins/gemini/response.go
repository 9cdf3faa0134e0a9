package gemini

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/plugins/normalize"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// response decodes a GenerateContentResponse, which is a complete response or one chunk of a stream.
type response struct {
	ResponseID string `json:"responseId"`
	Candidates []struct {
		Content      struct{ Parts []contentPart }
		FinishReason string
	}
	PromptFeedback       struct{ BlockReason string }
	UsageMetadata, Error json.RawMessage
}

// contentPart decodes one part of a candidate's content.
type contentPart struct {
	Text             *string
	Thought          bool // Text is a summary of the model's reasoning
	ThoughtSignature string
	FunctionCall     *struct {
		ID, Name string
		Args     json.RawMessage
	}
}

// responseReader passes one Gemini response to a translate.Writer.
type responseReader struct {
	toolCallCount int // number of tool calls so far
}

// finishReasons is a read-only table of the API's finish reasons. Any other reason, such as a
// malformed function call, is a failure.
var finishReasons = map[string]translate.FinishReason{
	"STOP":               translate.Stopped,
	"MAX_TOKENS":         translate.Length,
	"SAFETY":             translate.Filtered,
	"RECITATION":         translate.Filtered,
	"LANGUAGE":           translate.Filtered,
	"BLOCKLIST":          translate.Filtered,
	"PROHIBITED_CONTENT": translate.Filtered,
	"SPII":               translate.Filtered,
	"OTHER":              translate.Filtered,
}

// read passes a complete response, or one chunk of a stream, to w.
func (r *responseReader) read(body []byte, w *translate.Writer) error {
	var a response
	if err := json.Unmarshal(body, &a); err != nil {
		return err
	}
	w.ID = cmp.Or(a.ResponseID, w.ID)
	w.AddUsageReport("usageMetadata", a.UsageMetadata)
	if !rawjson.IsNull(a.Error) {
		return &translate.ProviderError{Failure: normalize.ParseInlineFailure(a.Error)}
	}
	if a.PromptFeedback.BlockReason != "" {
		w.Finish(translate.Filtered, "")
	}
	for _, c := range a.Candidates[:min(len(a.Candidates), 1)] {
		for _, p := range c.Content.Parts {
			if err := r.readPart(&p, w); err != nil {
				return err
			}
		}
		if reason, ok := finishReasons[c.FinishReason]; ok {
			w.Finish(reason, "")
		} else if c.FinishReason != "" && c.FinishReason != "FINISH_REASON_UNSPECIFIED" {
			return fmt.Errorf("finish reason %q", c.FinishReason)
		}
	}
	return nil
}

// readPart writes one content part of a Gemini response to w, which renders it in the client's API.
// It fails for a part that is neither text nor a function call.
func (r *responseReader) readPart(p *contentPart, w *translate.Writer) error {
	switch {
	case p.FunctionCall != nil:
		r.toolCallCount++
		key, id := strconv.Itoa(r.toolCallCount), p.FunctionCall.ID
		if p.ThoughtSignature != "" {
			id = encodeCallID(cmp.Or(id, w.ID+"-"+key), p.ThoughtSignature, p.FunctionCall.Name)
		}
		w.ToolCall(key, id, p.FunctionCall.Name)
		w.Arguments(key, string(p.FunctionCall.Args))
	case p.Text == nil:
		return fmt.Errorf("part without text or call")
	case p.Thought:
		w.Thinking(*p.Text)
	default:
		if p.ThoughtSignature != "" {
			w.Signature(thoughtSignaturePrefix + p.ThoughtSignature)
		}
		w.Text(*p.Text)
	}
	return nil
}

// thoughtSignaturePrefix lets this adapter recognize its own values when a client sends them back in a later
// turn. It starts thought signatures (Gemini's opaque tokens for a model's reasoning), and tool
// call IDs that contain a signature.
const thoughtSignaturePrefix = "gemini_"

// placeholderThoughtSignature is the thought signature that Google requires on a function call that Gemini
// did not produce: ai.google.dev/gemini-api/docs/thought-signatures.
const placeholderThoughtSignature = "skip_thought_signature_validator"

// toolCallIDChecksumLength is the length in bytes of the checksum in an encoded tool call ID.
const toolCallIDChecksumLength = 6

// encodeCallID returns the ID under which the client sees a tool call. The ID carries the call's
// thought signature, because clients have no other field for it, and a checksum that also covers
// the tool's name.
func encodeCallID(id, signature, name string) string {
	text := id + "\n" + signature
	sum := sha256.Sum256([]byte(name + "\n" + text))
	return thoughtSignaturePrefix + base64.RawURLEncoding.EncodeToString(append(sum[:toolCallIDChecksumLength], text...))
}

// decodeCallID returns Gemini's ID and the thought signature of the tool call or result p. ok is
// false if the checksum does not match; Google verifies the signature itself. For Vertex AI, which
// rejects call IDs, id is empty.
func (b requestBuilder) decodeCallID(p translate.Part) (id, signature string, ok bool) {
	id, ok = p.ID, true
	if text, encoded := strings.CutPrefix(id, thoughtSignaturePrefix); encoded {
		raw, _ := base64.RawURLEncoding.DecodeString(text)
		id, signature, _ = strings.Cut(string(raw[min(len(raw), toolCallIDChecksumLength):]), "\n")
		ok = encodeCallID(id, signature, p.Name) == p.ID
	}
	if b.isVertex {
		id = ""
	}
	return id, signature, ok
}
