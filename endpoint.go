package bulkhead

import (
	"slices"
	"strings"
)

// Endpoint is a path of the inference API below /v1, such as "chat/completions". The path of a
// resource contains "{id}" in place of the resource's ID.
type Endpoint string

// The endpoints that Go code refers to by name. Endpoints returns the complete list.
const (
	ChatCompletions Endpoint = "chat/completions"
	Completions     Endpoint = "completions"
	Embeddings      Endpoint = "embeddings"
	Responses       Endpoint = "responses"
	Response        Endpoint = "responses/{id}"
	Messages        Endpoint = "messages"              // Anthropic's API
	CountTokens     Endpoint = "messages/count_tokens" // Anthropic's API
	Rerank          Endpoint = "rerank"                // Cohere's API
	Feedback        Endpoint = "feedback"              // Bulkhead's own API
	Models          Endpoint = "models"
	Model           Endpoint = "models/{id}"
)

// endpoints is the read-only table of all endpoints. Adding a row is enough for the gateway and
// the worker to accept and meter a new endpoint; an adapter serves it once its provider.Info
// lists it. If two rows match a path, the first is used.
var endpoints = [...]EndpointSpec{
	{Endpoint: ChatCompletions, Allow: "POST", Prefix: "/openai", MaxOutputFields: []string{"max_completion_tokens", "max_tokens"}},
	{Endpoint: Completions, Allow: "POST", Prefix: "/openai", MaxOutputFields: []string{"max_tokens"}},
	{Endpoint: Embeddings, Allow: "POST", Prefix: "/openai"},
	{Endpoint: Responses, Allow: "POST", Prefix: "/openai", Format: OpenAIResponses, MaxOutputFields: []string{"max_output_tokens"}},
	{Endpoint: "responses/input_tokens", Allow: "POST", Prefix: "/openai", Free: true},
	{Endpoint: Response + "/cancel", Allow: "POST", Prefix: "/openai", Free: true},
	{Endpoint: Response + "/input_items", Allow: "GET, HEAD", Prefix: "/openai", Free: true},
	{Endpoint: Response, Allow: "GET, HEAD, DELETE", Prefix: "/openai", Free: true},
	{Endpoint: Messages, Allow: "POST", Prefix: "/anthropic", Format: Anthropic, MaxOutputFields: []string{"max_tokens"}},
	{Endpoint: CountTokens, Allow: "POST", Prefix: "/anthropic", Format: Anthropic, Free: true},
	{Endpoint: "images/generations", Allow: "POST", Prefix: "/openai", Unit: ClassImages},
	{Endpoint: "images/edits", Allow: "POST", Prefix: "/openai", Unit: ClassImages},
	{Endpoint: "audio/speech", Allow: "POST", Prefix: "/openai", Unit: ClassCharacters},
	{Endpoint: "audio/transcriptions", Allow: "POST", Prefix: "/openai", Unit: ClassAudioSeconds},
	{Endpoint: "audio/translations", Allow: "POST", Prefix: "/openai", Unit: ClassAudioSeconds},
	{Endpoint: "moderations", Allow: "POST", Prefix: "/openai"},
	{Endpoint: Rerank, Allow: "POST", Prefix: "/openai", Unit: ClassSearchUnits},
	{Endpoint: Feedback, Allow: "POST"},
	{Endpoint: Models, Allow: "GET, HEAD"},
	{Endpoint: Model, Allow: "GET, HEAD"},
}

// EndpointSpec describes an endpoint. Every endpoint is metered, except feedback and the model
// lists.
type EndpointSpec struct {
	Endpoint
	Allow  string    // HTTP methods, formatted as in the Allow header
	Format APIFormat // format of error responses

	// Prefix is the vendor prefix, such as "/openai", under which the endpoint is served in
	// addition to /v1. If it is empty, the endpoint is served under every prefix.
	Prefix string

	// MaxOutputFields lists the body fields that limit the output tokens of one choice. It is
	// empty if the endpoint generates no text.
	MaxOutputFields []string

	// Free is true if providers do not charge for the endpoint, so no usage is reserved or
	// recorded.
	Free bool

	// Unit is the usage class that providers charge for if the model has a price for it. The
	// zero value means tokens.
	Unit Class
}

// maxResourceIDLengthInPath is the maximum length in bytes of a resource ID in a path.
const maxResourceIDLengthInPath = 512

// azureDeploymentsPrefix starts the paths that Azure clients use, such as
// deployments/MODEL/chat/completions.
const azureDeploymentsPrefix = "deployments/"

// FindEndpoint returns the endpoint that matches a path below /v1, or nil if there is none. The
// result is shared and must not be modified.
func FindEndpoint(path string) *EndpointSpec {
	for i := range endpoints {
		if _, at := endpoints[i].MatchPath(path); at >= 0 {
			return &endpoints[i]
		}
	}
	return nil
}

// HasID reports whether the endpoint's path contains a resource ID.
func (e Endpoint) HasID() bool { return strings.Contains(string(e), "{id}") }

// MatchPath matches a path below /v1 against the endpoint. It returns the resource ID in the path
// and its offset, or an offset of -1 if the path does not match. For an Azure deployment path, id
// is the deployment name. For any other path without an ID, id is empty and at is len(path).
func (e *EndpointSpec) MatchPath(path string) (id string, at int) {
	before, after, hasID := strings.Cut(string(e.Endpoint), "{id}")
	if !hasID && strings.HasPrefix(path, azureDeploymentsPrefix) {
		before, after = azureDeploymentsPrefix, "/"+before
		hasID = true
	}
	if !hasID && path == before {
		return "", len(path)
	}

	rest, hasPrefix := strings.CutPrefix(path, before)
	id, hasSuffix := strings.CutSuffix(rest, after)
	if !hasID || !hasPrefix || !hasSuffix || id == "" || len(id) > maxResourceIDLengthInPath {
		return "", -1
	}
	return id, len(before)
}

// CoveredBy reports whether list contains e or a parent path of e. For example, permission for
// "responses" also covers "responses/{id}".
func (e Endpoint) CoveredBy(list []string) bool {
	return slices.ContainsFunc(list, func(name string) bool {
		rest, ok := strings.CutPrefix(string(e), name)
		return ok && (rest == "" || rest[0] == '/')
	})
}

// Endpoints returns a copy of the table of all endpoints.
func Endpoints() []EndpointSpec { return slices.Clone(endpoints[:]) }
