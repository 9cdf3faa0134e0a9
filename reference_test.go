package bulkhead_test

import (
	"bytes"
	"net/http"
	"slices"
	"strings"
	"testing"
	"text/template"

	"github.com/bulkhead-ai/bulkhead"
)

// documentedCode is a row of the error reference.
type documentedCode struct {
	bulkhead.CodeSpec
	Status int
	Retry  string // whether a client should send the same request again
}

// inferenceKinds has the codes that the inference API reports with another kind than the admin API.
var inferenceKinds = map[bulkhead.Code]bulkhead.Kind{
	bulkhead.CodeKeyRevoked:     bulkhead.Unauthenticated,
	bulkhead.CodeTenantNotFound: bulkhead.PermissionDenied,
}

func documentCodes(specs []bulkhead.CodeSpec) (rows []documentedCode) {
	for _, spec := range specs {
		e := spec.Err()
		if kind, ok := inferenceKinds[spec.Code]; ok {
			e.Kind = kind
		}
		rows = append(rows, documentedCode{spec, e.Status(), retryAdvice(e)})
	}
	return rows
}

func retryAdvice(e *bulkhead.Error) string {
	switch e.Kind {
	case bulkhead.RateLimited, bulkhead.RequestTimeout, bulkhead.Internal, bulkhead.Upstream, bulkhead.Unavailable, bulkhead.UpstreamTimeout:
		return "yes"
	case bulkhead.QuotaExhausted:
		return "after the reset"
	}
	if e.Code == bulkhead.CodeIdempotencyKeyInUse || e.Code == bulkhead.CodeUpstreamConflict {
		return "yes"
	}
	return "no"
}

// checkGeneratedPage requires docs/reference/NAME to be the result of the template testdata/NAME.tmpl for data.
func checkGeneratedPage(t *testing.T, name string, data any) {
	t.Helper()
	page, err := template.ParseFiles("testdata/" + name + ".tmpl")
	if err != nil {
		t.Fatal(err)
	}
	var text bytes.Buffer
	if err := page.Execute(&text, data); err != nil {
		t.Fatal(err)
	}
	checkGeneratedFile(t, "docs/reference/"+name, text.Bytes())
}

func TestGeneratedErrorReferenceListsEveryCode(t *testing.T) {
	checkGeneratedPage(t, "errors.md", map[string]any{
		"Inference": documentCodes(bulkhead.InferenceCodes()),
		"Admin":     documentCodes(bulkhead.AdminCodes()),
	})
}

// operationDoc describes an operation of the inference API. Request and Response name schemas in the template.
type operationDoc struct {
	ID, Summary       string
	Request, Response string
	Streams           bool // the response may be a stream of server-sent events
}

// operationDocs has a row for each method, except HEAD, of each endpoint.
var operationDocs = map[string]operationDoc{
	"POST chat/completions":          {"createChatCompletion", "Create a chat completion", "ChatRequest", "Completion", true},
	"POST completions":               {"createCompletion", "Create a text completion", "CompletionRequest", "Completion", true},
	"POST embeddings":                {"createEmbedding", "Create embeddings", "InputRequest", "DataList", false},
	"POST responses":                 {"createResponse", "Create a response", "ResponseRequest", "Response", true},
	"POST responses/input_tokens":    {"countResponseTokens", "Count the input tokens of a response", "ResponseRequest", "TokenCount", false},
	"POST responses/{id}/cancel":     {"cancelResponse", "Cancel a response", "", "Response", false},
	"GET responses/{id}/input_items": {"listInputItems", "List the input items of a stored response", "", "DataList", false},
	"GET responses/{id}":             {"getResponse", "Get a stored response", "", "Response", false},
	"DELETE responses/{id}":          {"deleteResponse", "Delete a stored response", "", "Deletion", false},
	"POST messages":                  {"createMessage", "Create a message in Anthropic's API", "MessageRequest", "Message", true},
	"POST messages/count_tokens":     {"countMessageTokens", "Count the input tokens of a message", "MessageRequest", "TokenCount", false},
	"POST images/generations":        {"createImage", "Generate images", "ImageRequest", "DataList", true},
	"POST images/edits":              {"editImage", "Edit images", "ImageEditForm", "DataList", true},
	"POST audio/speech":              {"createSpeech", "Generate speech", "SpeechRequest", "", true},
	"POST audio/transcriptions":      {"createTranscription", "Transcribe audio", "AudioForm", "Transcript", true},
	"POST audio/translations":        {"createTranslation", "Translate audio into English", "AudioForm", "Transcript", false},
	"POST moderations":               {"createModeration", "Classify content", "InputRequest", "ResultList", false},
	"POST rerank":                    {"rerank", "Rank documents by their relevance", "RerankRequest", "ResultList", false},
	"POST feedback":                  {"createFeedback", "Score an earlier request", "Feedback", "Feedback", false},
	"GET models":                     {"listModels", "List the models that the API key may use", "", "ModelList", false},
	"GET models/{id}":                {"getModel", "Get a model", "", "Model", false},
}

// documentedPath is a path of the OpenAPI document.
type documentedPath struct {
	bulkhead.EndpointSpec
	Operations map[string]operationDoc // by lowercase method
}

// ErrorResponse returns the name of the path's error response in the template.
func (p documentedPath) ErrorResponse() string {
	if p.Format == bulkhead.Anthropic {
		return "AnthropicError"
	}
	return "OpenAIError"
}

// RequestType returns the media type of the request body.
func (o operationDoc) RequestType() string {
	if strings.HasSuffix(o.Request, "Form") {
		return "multipart/form-data"
	}
	return "application/json"
}

func TestGeneratedOpenAPIDocumentDescribesEveryEndpoint(t *testing.T) {
	var paths []documentedPath
	for _, endpoint := range bulkhead.Endpoints() {
		path := documentedPath{endpoint, map[string]operationDoc{}}
		methods := slices.DeleteFunc(strings.Split(endpoint.Allow, ", "), func(method string) bool { return method == http.MethodHead })
		for _, method := range methods {
			doc, ok := operationDocs[method+" "+string(endpoint.Endpoint)]
			if !ok {
				t.Errorf("operationDocs has no row for %s %s", method, endpoint.Endpoint)
			}
			path.Operations[strings.ToLower(method)] = doc
		}
		paths = append(paths, path)
	}
	checkGeneratedPage(t, "inference-openapi.yaml", map[string]any{"Paths": paths, "Codes": documentCodes(bulkhead.InferenceCodes())})
}
