package call

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/pii"
)

// guardrails fails if the masked body is in a language that a policy forbids, if an external check
// refuses it, or if it has token numbers where policies or instructions need text.
func (q *request) guardrails(body []byte, instructed bool) error {
	rules := q.view.Policies(q.key)
	reads := slices.ContainsFunc(rules, func(r *control.Policy) bool {
		return r.Spec.Masking != nil && r.Spec.Masking.Action != manifest.FlagValues || r.Spec.Check != nil || len(r.Spec.Languages) > 0
	})
	if q.endpoint == bulkhead.Completions && (reads || instructed) && hasTokens(body, "prompt") || q.endpoint == bulkhead.Embeddings && reads && hasTokens(body, "input") {
		return bulkhead.NewError(bulkhead.CodeContentBlocked, "The policies of this environment need the prompt as text, not as numbers of tokens.")
	}
	for _, r := range rules {
		if len(r.Spec.Languages) > 0 && q.foreign(body, r.Spec.Languages) {
			return bulkhead.NewError(bulkhead.CodeContentBlocked, "The policy "+r.ID()+" allows only these languages: "+strings.Join(r.Spec.Languages, ", ")+".")
		}
		if r.Spec.Check == nil {
			continue
		}
		if p := q.view.Provider(r.CheckProviderName()); p != nil && !p.SelfHosted && q.masks.RequiresOwnProvider() {
			return bulkhead.NewError(bulkhead.CodeContentBlocked, "A policy lets this request go to own providers only, because of what it holds, and the check of the policy "+r.ID()+" is none.")
		}
		switch flagged, err := q.check(r, body); {
		case flagged:
			return bulkhead.NewError(bulkhead.CodeContentBlocked, "The check of the policy "+r.ID()+" does not allow this request.")
		case err == nil:
		case q.gone() != nil:
			return q.gone()
		case r.Spec.Check.OnFailure == manifest.FailOpen:
			q.details.Unchecked = true
		default:
			q.details.Reason = fmt.Sprintf("%.256s", err)
			return bulkhead.NewError(bulkhead.CodeCheckUnavailable, "The check of the policy "+r.ID()+" gave no verdict. Try again.")
		}
	}
	return nil
}

// hasTokens reports whether a member of body is a list with a number in it, or a list of such lists.
func hasTokens(body []byte, name string) (found bool) {
	list := rawjson.Find(body, name)
	rawjson.EachText(list, func(member []byte, start, _, _ int) { found = found || member == nil && list[start] != '"' })
	return found
}

// foreign reports whether a text of the conversation in body is in none of the allowed languages.
func (q *request) foreign(body []byte, allowed []string) (found bool) {
	pii.EachText(body, q.in.ContentType, func(text, key string) {
		found = found || slices.Contains([]string{"content", "text", "input", "prompt", "query", "system", "instructions"}, key) && pii.IsDisallowedLanguage(text, allowed)
	})
	return found
}

// maxName is the longest name of a member, role or type in bytes that an external check does not get.
const maxName = 32

// maxVerdict is the longest answer of an external check in bytes.
const maxVerdict = 1 << 20

// check sends the texts of body, with all values hidden, to the external check of r, and returns its
// verdict. The error has nothing of what the service sent.
func (q *request) check(r *control.Policy, body []byte) (flagged bool, err error) {
	p := q.view.Provider(r.CheckProviderName())
	if p == nil {
		return false, errors.New("the provider of the check cannot be used")
	}
	var texts []string
	pii.EachText(body, q.in.ContentType, func(text, key string) {
		if key != "" && key != "role" && key != "type" || len(text) > maxName || strings.Trim(text, "abcdefghijklmnopqrstuvwxyz0123456789_") != "" { // not the words of the API itself
			texts = append(texts, q.view.RedactForCheck(q.key, r, text, key))
		}
	})
	ask := `"input":` + rawjson.Quote(strings.Join(texts, "\n"))
	if model := r.Spec.Check.Model; model != "" {
		ask += `,"model":` + rawjson.Quote(model)
	}
	ctx, cancel := context.WithTimeout(q.ctx, r.Spec.Check.Deadline())
	defer cancel()
	adapter, err := q.h.cfg.Adapters.Adapter(ctx, p)
	if err != nil {
		return false, err
	}
	resp, err := q.h.cfg.Upstreams.Send(ctx, p, 0, adapter.Info(), &provider.Request{Path: "/moderations", Body: []byte("{" + ask + "}")}, string(q.head.Request), r.Spec.Check.Deadline())
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	type result struct{ Flagged *bool }
	var verdict struct{ Results []result }
	raw, err := io.ReadAll(io.LimitReader(resp.Body, maxVerdict))
	if err != nil || resp.StatusCode != http.StatusOK || json.Unmarshal(raw, &verdict) != nil || len(verdict.Results) == 0 || slices.Contains(verdict.Results, result{}) {
		return false, fmt.Errorf("the check answered with status %d and no verdict", resp.StatusCode)
	}
	return slices.ContainsFunc(verdict.Results, func(r result) bool { return *r.Flagged }), nil
}
