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

// response is a GenerateContentResponse, whole or a piece of a stream.
type response struct {
	ResponseID string `json:"responseId"`
	Candidates []struct {
		Content      struct{ Parts []part }
		FinishReason string
	}
	PromptFeedback       struct{ BlockReason string }
	UsageMetadata, Error json.RawMessage
}

type part struct {
	Text             *string
	Thought          bool // the text is a summary of what the model thinks
	ThoughtSignature string
	FunctionCall     *struct {
		ID, Name string
		Args     json.RawMessage
	}
}

// reader tells a Writer what Gemini answers. It belongs to one answer.
type reader struct{ calls int }

// finishes is a read-only table of why an answer ended. Any other reason is a failure: the
// model has called a tool wrongly, or Google has a new word.
var finishes = map[string]translate.FinishReason{
	"STOP": translate.Stopped, "MAX_TOKENS": translate.Length,
	"SAFETY": translate.Filtered, "RECITATION": translate.Filtered, "LANGUAGE": translate.Filtered, "BLOCKLIST": translate.Filtered,
	"PROHIBITED_CONTENT": translate.Filtered, "SPII": translate.Filtered, "OTHER": translate.Filtered,
}

// read reads an answer, or a piece of one in a stream.
func (r *reader) read(body []byte, w *translate.Writer) error {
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
			if err := r.part(&p, w); err != nil {
				return err
			}
		}
		if why, ok := finishes[c.FinishReason]; ok {
			w.Finish(why, "")
		} else if c.FinishReason != "" && c.FinishReason != "FINISH_REASON_UNSPECIFIED" {
			return fmt.Errorf("finish reason %q", c.FinishReason)
		}
	}
	return nil
}

func (r *reader) part(p *part, w *translate.Writer) error {
	switch {
	case p.FunctionCall != nil:
		r.calls++
		key, id := strconv.Itoa(r.calls), p.FunctionCall.ID
		if p.ThoughtSignature != "" {
			id = sealed(cmp.Or(id, w.ID+"-"+key), p.ThoughtSignature, p.FunctionCall.Name)
		}
		w.ToolCall(key, id, p.FunctionCall.Name)
		w.Arguments(key, string(p.FunctionCall.Args))
	case p.Text == nil:
		return fmt.Errorf("part without text or call")
	case p.Thought:
		w.Thinking(*p.Text)
	default:
		if p.ThoughtSignature != "" {
			w.Signature(mark + p.ThoughtSignature)
		}
		w.Text(*p.Text)
	}
	return nil
}

// mark stands before what clients keep for Gemini: signatures of texts, and ids of calls with one.
const mark = "gemini_"

// noSignature is what Google wants in a call that no Gemini has made:
// ai.google.dev/gemini-api/docs/thought-signatures.
const noSignature = "skip_thought_signature_validator"

// sealed returns the id under which a client knows a call. It carries the call's signature, for
// which clients have no other place, and a sum over both and the tool's name.
func sealed(id, signature, name string) string {
	text := id + "\n" + signature
	sum := sha256.Sum256([]byte(name + "\n" + text))
	return mark + base64.RawURLEncoding.EncodeToString(append(sum[:6], text...))
}

// opened returns what sealed has put into the id of a call or result. ok is false if somebody
// has changed it; Google verifies the signature itself.
func (w writer) opened(p translate.Part) (id, signature string, ok bool) {
	id, ok = p.ID, true
	if text, own := strings.CutPrefix(id, mark); own {
		raw, _ := base64.RawURLEncoding.DecodeString(text)
		id, signature, _ = strings.Cut(string(raw[min(len(raw), 6):]), "\n")
		ok = sealed(id, signature, p.Name) == p.ID
	}
	if w.vertex {
		id = ""
	}
	return id, signature, ok
}
