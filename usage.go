package bulkhead

import "math"

// Usage counts the billable quantities of one upstream attempt. Its classes are disjoint: every
// token is in exactly one class, so each class can be priced separately.
//
// Providers report overlapping numbers. For example, OpenAI's prompt_tokens includes cached
// tokens and Anthropic's input_tokens does not. Adapters normalize such reports to a Usage.
// No field is negative, and each field has a row in the classes table.
type Usage struct {
	Input      int64 `json:"input"`       // text prompt tokens that were neither read from nor written to a cache
	CacheRead  int64 `json:"cache_read"`  // prompt tokens served from the provider's cache
	CacheWrite int64 `json:"cache_write"` // prompt tokens written to the provider's short-lived cache
	Output     int64 `json:"output"`      // generated text tokens, excluding reasoning
	Reasoning  int64 `json:"reasoning"`   // generated reasoning tokens

	CacheWriteHour int64 `json:"cache_write_hour,omitempty"` // prompt tokens written to the provider's one-hour cache
	AudioInput     int64 `json:"audio_input,omitempty"`      // audio prompt tokens
	ImageInput     int64 `json:"image_input,omitempty"`      // image and video prompt tokens, if priced separately
	AudioOutput    int64 `json:"audio_output,omitempty"`     // generated audio tokens
	ImageOutput    int64 `json:"image_output,omitempty"`     // generated image tokens

	Images       int64 `json:"images,omitempty"`        // generated images, if priced per image
	AudioSeconds int64 `json:"audio_seconds,omitempty"` // seconds of audio, rounded up, if priced by duration
	Characters   int64 `json:"characters,omitempty"`    // characters of input text, if speech is priced per character
	SearchUnits  int64 `json:"search_units,omitempty"`  // Cohere's billing unit for reranking
	WebSearches  int64 `json:"web_searches,omitempty"`  // web searches that the provider ran for the response
}

// Class identifies a usage class, which is one field of Usage.
type Class int

// The usage classes that Go code refers to by name, and the total number of classes.
const (
	ClassInput Class = iota
	ClassCacheRead
	ClassCacheWrite
	ClassOutput
	ClassReasoning

	ClassImages       Class = 10
	ClassAudioSeconds Class = 11
	ClassCharacters   Class = 12
	ClassSearchUnits  Class = 13

	NumClasses = 15
)

// ClassKind groups usage classes into prompt tokens, generated tokens and other units.
type ClassKind uint8

// The kinds of usage classes.
const (
	PromptTokens    ClassKind = iota // tokens sent to the model
	GeneratedTokens                  // tokens produced by the model
	NonTokenUnits                    // images, seconds, characters or searches
)

// usageClasses is the read-only table of usage classes, in the order of the fields of Usage.
var usageClasses = [NumClasses]struct {
	name     string
	kind     ClassKind
	fallback Class               // class whose price applies if this one has none
	counter  func(*Usage) *int64 // returns the field that counts the class
}{
	{"input", PromptTokens, ClassInput, func(u *Usage) *int64 { return &u.Input }},
	{"cache_read", PromptTokens, ClassInput, func(u *Usage) *int64 { return &u.CacheRead }},
	{"cache_write", PromptTokens, ClassInput, func(u *Usage) *int64 { return &u.CacheWrite }},
	{"output", GeneratedTokens, ClassOutput, func(u *Usage) *int64 { return &u.Output }},
	{"reasoning", GeneratedTokens, ClassOutput, func(u *Usage) *int64 { return &u.Reasoning }},
	{"cache_write_hour", PromptTokens, ClassCacheWrite, func(u *Usage) *int64 { return &u.CacheWriteHour }},
	{"audio_input", PromptTokens, ClassInput, func(u *Usage) *int64 { return &u.AudioInput }},
	{"image_input", PromptTokens, ClassInput, func(u *Usage) *int64 { return &u.ImageInput }},
	{"audio_output", GeneratedTokens, ClassOutput, func(u *Usage) *int64 { return &u.AudioOutput }},
	{"image_output", GeneratedTokens, ClassOutput, func(u *Usage) *int64 { return &u.ImageOutput }},
	{"images", NonTokenUnits, 10, func(u *Usage) *int64 { return &u.Images }},
	{"audio_seconds", NonTokenUnits, 11, func(u *Usage) *int64 { return &u.AudioSeconds }},
	{"characters", NonTokenUnits, 12, func(u *Usage) *int64 { return &u.Characters }},
	{"search_units", NonTokenUnits, 13, func(u *Usage) *int64 { return &u.SearchUnits }},
	{"web_searches", NonTokenUnits, 14, func(u *Usage) *int64 { return &u.WebSearches }},
}

// Name returns the name of the usage class, such as "cache_read", as receipts and price books spell it.
func (c Class) Name() string { return usageClasses[c].name }

// Kind reports whether the class counts prompt tokens, generated tokens or other units.
func (c Class) Kind() ClassKind { return usageClasses[c].kind }

// PriceFallback returns the class whose price applies if c has no price of its own. A class
// without a fallback returns itself.
func (c Class) PriceFallback() Class { return usageClasses[c].fallback }

// Counter returns a pointer to the field of u that counts class c.
func (u *Usage) Counter(c Class) *int64 { return usageClasses[c].counter(u) }

// sum returns the total count of all classes of the given kind.
func (u *Usage) sum(kind ClassKind) (sum int64) {
	for c, n := range u.counts() {
		if usageClasses[c].kind == kind {
			sum += n
		}
	}
	return sum
}

// counts returns the count of each class. Unlike Counter, it does not make u escape to the heap.
func (u *Usage) counts() [NumClasses]int64 {
	return [...]int64{
		u.Input, u.CacheRead, u.CacheWrite, u.Output, u.Reasoning,
		u.CacheWriteHour, u.AudioInput, u.ImageInput, u.AudioOutput, u.ImageOutput,
		u.Images, u.AudioSeconds, u.Characters, u.SearchUnits, u.WebSearches,
	}
}

// Add adds v to u, class by class, saturating at the largest int64.
func (u *Usage) Add(v Usage) {
	for c, count := range v.counts() {
		n := usageClasses[c].counter(u)
		*n += count
		if *n < 0 {
			*n = math.MaxInt64
		}
	}
}

// Collapsed returns u reduced to the five basic token classes: input, cache read, cache write, output and
// reasoning. The tokens of every other class
// are added to its PriceFallback, and non-token units are dropped.
func (u Usage) Collapsed() Usage {
	for c := Class(NumClasses - 1); c > ClassReasoning; c-- {
		n := u.Counter(c)
		if c.Kind() != NonTokenUnits {
			*u.Counter(c.PriceFallback()) += *n
		}
		*n = 0
	}
	return u
}

// InputTokens returns the number of prompt tokens of all classes.
func (u Usage) InputTokens() int64 { return u.sum(PromptTokens) }

// OutputTokens returns the number of generated tokens, including reasoning.
func (u Usage) OutputTokens() int64 { return u.sum(GeneratedTokens) }

// Total returns the number of prompt and generated tokens. Token limits apply to this number.
func (u Usage) Total() int64 { return u.InputTokens() + u.OutputTokens() }

// MaxTokens is the largest plausible count of one class in a provider's usage report. A larger or
// negative count is treated as invalid.
const MaxTokens = 1 << 40

// Valid reports whether every class is within 0..MaxTokens.
func (u Usage) Valid() bool {
	_, valid := u.Sanitized()
	return valid
}

// Sanitized returns a copy of u in which every count outside 0..MaxTokens is set to 0. It also
// reports whether all counts were valid.
func (u Usage) Sanitized() (sanitized Usage, valid bool) {
	valid = true
	for c := range usageClasses {
		if n := usageClasses[c].counter(&u); *n < 0 || *n > MaxTokens {
			*n = 0
			valid = false
		}
	}
	return u, valid
}

// Rates holds the price of one token or unit of each usage class.
type Rates [NumClasses]Money

// Cost returns the cost of u at these rates, saturating at the largest Money.
func (r *Rates) Cost(u Usage) (cost Money) {
	for c, n := range u.counts() {
		cost = cost.Plus(r[c].Times(n))
	}
	return cost
}

// MaxRate returns the highest rate among the classes of the given kind. It is used to reserve budget for
// a request, because the class of a token is not known before the response.
func (r *Rates) MaxRate(kind ClassKind) (highest Money) {
	for c, rate := range r {
		if usageClasses[c].kind == kind {
			highest = max(highest, rate)
		}
	}
	return highest
}

// Outcome says how a request ended. Every request has exactly one outcome.
type Outcome string

// The outcomes. Their values are also column names of the usage report.
const (
	Served        Outcome = "served"         // the client received the complete response
	Failed        Outcome = "failed"         // the upstream failed, or the outcome is unknown after a crash
	TimedOut      Outcome = "timed_out"      // a deadline passed
	Canceled      Outcome = "cancelled"      // the client disconnected
	RefusedLimit  Outcome = "refused_limit"  // rejected by a limit or a full queue
	RefusedPolicy Outcome = "refused_policy" // rejected as invalid, or forbidden by scope, route or policy
	RefusedAuth   Outcome = "refused_auth"   // rejected for lack of a valid credential
)

// Valid reports whether o is one of the seven outcomes.
func (o Outcome) Valid() bool {
	switch o {
	case Served, Failed, TimedOut, Canceled, RefusedLimit, RefusedPolicy, RefusedAuth:
		return true
	}
	return false
}
