// Package translate converts between the API of a client and that of a provider with a different
// API. Adapters use it so that each of them implements only its provider's side, instead of one
// translation for every pair of APIs.
//
// ParseRequest parses a client's request into a provider-neutral Request, from which the adapter
// builds the upstream body. A field that the provider does not support is rejected by its name in
// the client's request, or reported as changed; it is never dropped silently. In the other
// direction the adapter passes the provider's response to a Writer piece by piece, and the Writer
// renders it in the client's API, as one JSON document or as events in the order that the
// strictest SDK requires.
//
// The package covers OpenAI's Chat Completions, Completions, Embeddings and Responses APIs and
// Anthropic's Messages API. An adapter does not need it if the provider speaks the client's API.
package translate

import "encoding/json"

// Request is a client's request in a form that is independent of any API.
type Request struct {
	System          []Part // text parts of the system prompt that precedes the conversation
	Messages        []Message
	Tools           []Tool
	ToolChoice      ToolChoice
	NoParallelCalls bool        // the model may call at most one tool per response
	MaxOutput       int64       // maximum number of output tokens; 0 if there is no limit
	Temperature     json.Number // empty if the client did not set it
	TopP            json.Number // empty if the client did not set it
	TopK            json.Number // empty if the client did not set it
	Stop            []string    // stop sequences
	Format          *Format     // required response format; nil for plain text
	Reasoning       *Reasoning  // nil selects the model's default
	User            string      // the client's identifier of its end user
	Stream          bool
	Changed         []string // fields that were adapted or dropped; copied to provider.Request.Changed

	unhandledFields map[string]json.RawMessage // request fields that neither parser nor adapter has read, by path
}

// Role identifies the author of a Message.
type Role uint8

// The roles.
const (
	User Role = iota
	Assistant
	System // instructions in the middle of a conversation
)

// Message is one message of a conversation. Consecutive messages have different roles.
type Message struct {
	Role  Role
	Parts []Part
}

// PartKind identifies the type of a Part, and so which of its fields are set.
type PartKind uint8

// The kinds of parts. Tool results are the first parts of a User message.
const (
	Text       PartKind = iota // plain text in Part.Text
	Image                      // the content is in Part.Media
	Document                   // the content is in Part.Media
	Audio                      // the content is in Part.Media
	Thinking                   // model reasoning in Part.Text and Part.Signature; redacted thinking has only a Signature
	ToolCall                   // the model calls a tool; uses Part.ID, Part.Name and Part.Arguments
	ToolResult                 // a tool's output in Part.Parts and Part.Failed; ID and Name are those of the call
)

// Part is one content part of a Message.
type Part struct {
	Kind      PartKind
	Text      string
	Media     *Media
	Signature string // opaque token with which a provider verifies its own thinking
	ID        string // ID of the tool call
	Name      string // name of the tool
	Arguments string // arguments of the tool call as a JSON object
	Parts     []Part // content of the tool result
	Failed    bool   // the tool returned an error
	Cache     string // time to live ("5m" or "1h") of a cache breakpoint after this part; empty if there is none
	Field     string // path in the client's request, such as messages[2].content[0], for error messages
}

// Media is an image, a document or an audio clip. Exactly one of Data, URL and ID is set.
type Media struct {
	Type string // media type, such as image/png; empty if unknown
	Data string // content in base64
	URL  string // HTTP or HTTPS address of the content
	ID   string // ID of a file that is stored at the provider
	Name string // file name or title
}

// Tool is a function that the model may call.
type Tool struct {
	Name        string
	Description string
	Schema      json.RawMessage // JSON Schema of the arguments; may be nil
	Strict      bool            // the arguments must match Schema exactly
	Cache       string          // time to live of a prompt cache breakpoint after this tool; empty if none
}

// ToolChoice restricts which tools the model calls. The zero value lets the model decide.
type ToolChoice struct {
	None     bool     // the model must not call a tool
	Required bool     // the model must call a tool
	Only     []string // names of the tools that the model may call; nil allows all
}

// Format requires the model to respond in JSON.
type Format struct {
	Name   string
	Schema json.RawMessage // JSON Schema of the response; nil allows any JSON object
	Strict bool            // the response must match Schema exactly
}

// Reasoning configures how much the model thinks before it responds.
type Reasoning struct {
	Off    bool   // reasoning is disabled
	Effort string // minimal, low, medium, high, xhigh or max; empty if not set
	Budget int64  // maximum number of reasoning tokens; 0 if not set
}
