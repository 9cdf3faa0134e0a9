// Package translate translates between the APIs that clients speak and those of providers that
// speak another one.
//
// Read makes a Turn of a client's request, which an adapter writes in its provider's words.
// What the provider cannot do, the adapter refuses by the name of the client's field (Take,
// Rest); nothing is dropped silently. The other way an adapter tells a Writer what the
// provider answers, piece by piece, and the Writer writes it in the client's API, plain or as
// events in the order that the strictest client wants.
//
// The package knows the clients' APIs only: OpenAI's Chat Completions and Responses, and
// Anthropic's Messages. An adapter whose provider speaks the client's API does not need it.
package translate

import "encoding/json"

// Request is a client's request in neutral form.
type Request struct {
	System          []Part // instructions in front of the conversation: texts
	Messages        []Message
	Tools           []Tool
	ToolChoice      ToolChoice  // which tools the model may or must call
	NoParallelCalls bool        // the model may call one tool at a time only
	MaxOutput       int64       // ceiling of generated tokens; 0 = none
	Temperature     json.Number // "" = not set; so the next ones
	TopP            json.Number
	TopK            json.Number
	Stop            []string
	Format          *Format    // nil = text
	Reasoning       *Reasoning // nil = as the model likes
	User            string     // id of the person behind the client
	Stream          bool
	Changed         []string // fields that the provider gets otherwise, for provider.Request

	rest map[string]json.RawMessage // what the client has sent besides, by path; see Take
}

// Role says who speaks.
type Role uint8

// The roles.
const (
	User Role = iota
	Assistant
	System // instructions in the middle of a conversation
)

// Message is what one side says. Neighbours have different roles.
type Message struct {
	Role  Role
	Parts []Part
}

// PartKind says what a Part is.
type PartKind uint8

// The kinds of parts. Results stand in a User's message, before its other parts.
const (
	Text       PartKind = iota
	Image               // Media
	Document            // Media
	Audio               // Media
	Thinking            // Text and Signature; with Signature alone, thinking that the provider has hidden
	ToolCall            // of a tool by the model: ID, Name, Arguments
	ToolResult          // of the call ID: Parts, Failed; Name is the tool's
)

// Part is a piece of a message.
type Part struct {
	Kind      PartKind
	Text      string
	Media     *Media
	Signature string // opaque, of the provider that thought
	ID        string
	Name      string
	Arguments string // a JSON object
	Parts     []Part
	Failed    bool
	Cache     string // "5m" or "1h": the provider shall cache the prompt up to here; "" = no mark
	Field     string // where the client's request has it, such as messages[2].content[0]; for errors
}

// Media is a picture, a document or sound. One of Data, URL and ID is set.
type Media struct {
	Type string // media type, such as image/png; "" = not known
	Data string // base64
	URL  string // http or https
	ID   string // of a file at the provider
	Name string
}

// Tool is a function that the model may call.
type Tool struct {
	Name        string
	Description string
	Schema      json.RawMessage // JSON schema of the arguments; nil = none
	Strict      bool            // the arguments must have exactly that form
	Cache       string          // see Part
}

// ToolChoice says which tools the model may call. The zero value lets it choose.
type ToolChoice struct {
	None     bool     // it must not call any
	Required bool     // it must call one
	Only     []string // it may call only these; nil = all
}

// Format is the form that the answer must have.
type Format struct {
	Name   string
	Schema json.RawMessage // nil = any JSON object
	Strict bool
}

// Reasoning says how much the model shall think.
type Reasoning struct {
	Off    bool
	Effort string // minimal, low, medium, high, xhigh or max; "" = not set
	Budget int64  // tokens; 0 = not set
}
