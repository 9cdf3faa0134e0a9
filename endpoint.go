package bulkhead

import (
	"slices"
	"strings"
)

// Endpoint is a path of the client's API below /v1, e.g. "chat/completions". One that
// names a resource has "{id}" where the resource's id stands.
type Endpoint string

// The endpoints that code names; the table has all.
const (
	ChatCompletions Endpoint = "chat/completions"
	Completions     Endpoint = "completions"
	Embeddings      Endpoint = "embeddings"
	Responses       Endpoint = "responses"
	Response        Endpoint = "responses/{id}"
	Messages        Endpoint = "messages"              // Anthropic
	CountTokens     Endpoint = "messages/count_tokens" // Anthropic
	Rerank          Endpoint = "rerank"                // Cohere
	Feedback        Endpoint = "feedback"              // the gateway's own
	Models          Endpoint = "models"
	Model           Endpoint = "models/{id}"
)

// endpoints is a read-only table of all endpoints. A row is all that gateway and
// worker need to accept, meter and refuse requests of a new one; an adapter serves
// it once its provider.Info names it. Of two rows that fit a path, the first counts.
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

// EndpointSpec describes an endpoint. All but feedback and the lists of models are metered calls.
type EndpointSpec struct {
	Endpoint
	Allow           string    // methods, as in the header of that name
	Format          APIFormat // of errors
	Prefix          string    // where it exists besides /v1; "" = under every prefix
	MaxOutputFields []string  // body fields that bound the output tokens of one answer; none = no text is generated
	Free            bool      // providers charge nothing: no usage is reserved or booked
	Unit            Class     // what providers charge for, if the model's price has it; 0 = tokens
}

// maxID bounds an id in a path, in bytes.
const maxID = 512

// deployments begins the paths of Azure's clients: deployments/MODEL/chat/completions.
const deployments = "deployments/"

// FindEndpoint returns the endpoint of a path below /v1, nil if there is none. The
// result is shared and must not be changed.
func FindEndpoint(path string) *EndpointSpec {
	for i := range endpoints {
		if _, at := endpoints[i].MatchPath(path); at >= 0 {
			return &endpoints[i]
		}
	}
	return nil
}

// HasID reports whether the endpoint names a resource.
func (e Endpoint) HasID() bool { return strings.Contains(string(e), "{id}") }

// MatchPath returns the id in a path of the endpoint and where it begins. If HasID is false, it is
// the model that an Azure client names there; others have none, which "begins" at the end
// of the path. at is -1 if the path is not one of the endpoint.
func (e *EndpointSpec) MatchPath(path string) (id string, at int) {
	before, after, hasID := strings.Cut(string(e.Endpoint), "{id}")
	if !hasID && strings.HasPrefix(path, deployments) {
		before, after, hasID = deployments, "/"+before, true
	}
	if !hasID && path == before {
		return "", len(path)
	}
	rest, begins := strings.CutPrefix(path, before)
	id, ends := strings.CutSuffix(rest, after)
	if !hasID || !begins || !ends || id == "" || len(id) > maxID {
		return "", -1
	}
	return id, len(before)
}

// CoveredBy reports whether list has the endpoint or one above it: who may use "responses" may
// also read them.
func (e Endpoint) CoveredBy(list []string) bool {
	return slices.ContainsFunc(list, func(name string) bool {
		rest, ok := strings.CutPrefix(string(e), name)
		return ok && (rest == "" || rest[0] == '/')
	})
}

// Endpoints returns a copy of the table of all endpoints.
func Endpoints() []EndpointSpec { return slices.Clone(endpoints[:]) }
