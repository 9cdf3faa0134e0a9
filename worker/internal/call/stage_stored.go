package call

import (
	"net/url"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
)

// storedResponseReference is a request's reference to a response that a provider stores.
type storedResponseReference struct {
	response      *storedResponse    // nil if the request has no such reference
	bodyFieldName string             // the body field with the reference; empty if the ID is in the URL path
	ids           responseIDMappings // the provider's and the client's ID of the referenced response
}

// resolveStoredResponse decodes the ID of the stored response that the request reads or continues,
// and sets req.storedResponseRef. In the body of a continuation, it replaces that ID with the provider's.
func resolveStoredResponse(req *request) error {
	if !req.usesResponsesAPI() {
		return nil
	}
	id, param := req.in.PathID, ""
	value := rawjson.Find(req.body.data, scan.PreviousResponseID)
	if !req.in.Endpoint.HasID() {
		if rawjson.IsNull(value) {
			return nil
		}
		id, _ = rawjson.String(value)
		param = scan.PreviousResponseID
	}

	response := req.caller.cfg.ResponseIDs.decode(id, req.key)
	if response == nil {
		return errResponseNotFound(param)
	}
	upstreamID := rawjson.Quote(response.upstreamID)
	req.storedResponseRef = storedResponseReference{
		response:      response,
		bodyFieldName: param,
		ids:           responseIDMappings{{upstreamID, rawjson.Quote(id)}},
	}
	if req.in.Endpoint.HasID() {
		req.body.summary.Model = response.model
		return nil
	}

	// The encrypted response ID that the client sent contains the provider's ID and is therefore longer.
	// Overwriting it in place and padding with spaces keeps the known offsets of the body's fields valid.
	copy(value, upstreamID+strings.Repeat(" ", len(value)-len(upstreamID)))
	if exact, ok := req.caller.tokenEstimator.Conversation(response.upstreamID); ok {
		response.conversationTokens = exact
	}
	req.body.summary.MediaTokens += response.conversationTokens
	return nil
}

// usesResponsesAPI reports whether the endpoint belongs to OpenAI's Responses API, whose responses
// the provider may store.
func (req *request) usesResponsesAPI() bool {
	return req.in.Endpoint.CoveredBy([]string{string(bulkhead.Responses)})
}

// errResponseNotFound returns the error for an unknown response ID. It is the same for an ID that never
// existed and for an ID of another project.
func errResponseNotFound(param string) *bulkhead.Error {
	return bulkhead.CodeResponseNotFound.Err().WithParam(param)
}

// isStoredAtTarget reports whether t's provider is the one that stores the referenced response. It is also true
// if the request refers to no stored response.
func (s *storedResponseReference) isStoredAtTarget(t manifest.Target) bool {
	return s.response == nil || s.response.provider == t.Provider
}

// storedResponseQuery returns the part of a client's URL query that is forwarded with a request for
// a stored response.
func storedResponseQuery(query string) string {
	sent, _ := url.ParseQuery(query) // malformed parameters are dropped
	forwarded := url.Values{}
	for _, name := range [...]string{"after", "before", "include", "include[]", "limit", "order"} {
		if values := sent[name]; values != nil {
			forwarded[name] = values
		}
	}
	return forwarded.Encode()
}

// mapResponseIDs appends to known the mappings from provider IDs to client-facing IDs for a response object that t
// has sent: one for its own ID and one for the ID of the response that it continues.
func (req *request) mapResponseIDs(t *target, response []byte, known responseIDMappings) responseIDMappings {
	tokens, reported := rawjson.TokenCount(rawjson.Find(rawjson.Find(response, "usage"), "total_tokens"))
	if !reported {
		tokens = req.caller.tokenEstimator.Estimate(t.prompt) + req.maxOutputTokens(t)
	}

	ids := slices.Clip(known)
	for _, field := range [...]string{"id", scan.PreviousResponseID} {
		raw := rawjson.Find(response, field)
		id, ok := rawjson.String(raw)
		quoted := string(raw)
		hasEscapes := quoted != `"`+id+`"`
		if !ok || id == "" || hasEscapes || ids.contains(quoted) {
			continue
		}
		stored := storedResponse{provider: t.spec.Provider, model: req.body.summary.Model, upstreamID: id, conversationTokens: tokens}
		ids = append(ids, responseIDMapping{quoted, rawjson.Quote(req.caller.cfg.ResponseIDs.encode(stored, req.key))})
	}
	return ids
}
