package bulkhead

import "math"

// Usage counts what a provider charges for one attempt, in disjoint classes: every token
// is in exactly one of them, so the classes can be priced one by one and summed.
//
// Providers report overlapping numbers (OpenAI's prompt_tokens include the
// cached ones, Anthropic's input_tokens do not); adapters normalise to this.
// All values are >= 0. The table of classes has a row for each field.
type Usage struct {
	Input      int64 `json:"input"`       // fresh prompt tokens of text, neither read from nor written to a cache
	CacheRead  int64 `json:"cache_read"`  // prompt tokens served from the provider's cache
	CacheWrite int64 `json:"cache_write"` // prompt tokens written to the provider's cache for minutes
	Output     int64 `json:"output"`      // generated tokens of text, without reasoning
	Reasoning  int64 `json:"reasoning"`   // generated tokens of hidden reasoning

	CacheWriteHour int64 `json:"cache_write_hour,omitempty"` // prompt tokens written to the provider's cache for an hour
	AudioInput     int64 `json:"audio_input,omitempty"`      // prompt tokens of sound
	ImageInput     int64 `json:"image_input,omitempty"`      // prompt tokens of pictures and video, where they have a price of their own
	AudioOutput    int64 `json:"audio_output,omitempty"`     // generated tokens of sound
	ImageOutput    int64 `json:"image_output,omitempty"`     // generated tokens of pictures

	Images       int64 `json:"images,omitempty"`        // generated pictures that are charged by the piece
	AudioSeconds int64 `json:"audio_seconds,omitempty"` // seconds of sound that are charged by time, rounded up
	Characters   int64 `json:"characters,omitempty"`    // characters that are charged as such: speech
	SearchUnits  int64 `json:"search_units,omitempty"`  // Cohere's measure of reranking
	WebSearches  int64 `json:"web_searches,omitempty"`  // searches that the provider ran for the answer
}

// Class is an index in the table of usage classes.
type Class int

// The classes that code names; the table has all.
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

	NumClasses = 15 // number of classes
)

// ClassKind says what a class counts.
type ClassKind uint8

// The sides.
const (
	PromptTokens    ClassKind = iota // tokens of the prompt
	GeneratedTokens                  // tokens of the answer
	NonTokenUnits                    // no tokens
)

// classes is a read-only table; the order is that of Usage's fields.
var classes = [NumClasses]struct {
	name string
	side ClassKind
	like Class // the class whose price it has where it has none of its own, and that older sums count it in; of a Unit itself
	of   func(*Usage) *int64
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

// Name is the class's name in receipts and price books.
func (c Class) Name() string { return classes[c].name }

// Kind says what the class counts.
func (c Class) Kind() ClassKind { return classes[c].side }

// PriceFallback is the class whose price this one has if it has none of its own; a Unit's is the
// class itself.
func (c Class) PriceFallback() Class { return classes[c].like }

// Counter returns the field of u that counts the class.
func (u *Usage) Counter(c Class) *int64 { return classes[c].of(u) }

func (u *Usage) sum(s ClassKind) (sum int64) {
	for c, n := range u.counts() {
		if classes[c].side == s {
			sum += n
		}
	}
	return sum
}

// counts returns the count of each class. Of does the same for one, but what it is given goes
// to the heap.
func (u *Usage) counts() [NumClasses]int64 {
	return [...]int64{
		u.Input, u.CacheRead, u.CacheWrite, u.Output, u.Reasoning, u.CacheWriteHour, u.AudioInput, u.ImageInput, u.AudioOutput, u.ImageOutput,
		u.Images, u.AudioSeconds, u.Characters, u.SearchUnits, u.WebSearches,
	}
}

// Add adds v to u, class by class. Sums stop at the largest int64.
func (u *Usage) Add(v Usage) {
	for c, more := range v.counts() {
		n := classes[c].of(u)
		if *n += more; *n < 0 {
			*n = math.MaxInt64
		}
	}
}

// Collapsed returns u with the tokens of every class beyond the first five counted in the one
// of these that it is Like, and without units.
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

// InputTokens is the whole prompt.
func (u Usage) InputTokens() int64 { return u.sum(PromptTokens) }

// OutputTokens is everything generated: visible output and reasoning.
func (u Usage) OutputTokens() int64 { return u.sum(GeneratedTokens) }

// Total is every token of the attempt; token limits count it.
func (u Usage) Total() int64 { return u.InputTokens() + u.OutputTokens() }

// MaxTokens bounds each class of a believable usage report (2^40). A provider
// that reports more, or less than zero, is not believed.
const MaxTokens = 1 << 40

// Valid reports whether every class is within 0..MaxTokens.
func (u Usage) Valid() bool {
	_, all := u.Sanitized()
	return all
}

// Sanitized returns u without the classes that are not valid, which become 0, and
// reports whether all were.
func (u Usage) Sanitized() (sound Usage, all bool) {
	all = true
	for c := range classes {
		if n := classes[c].of(&u); *n < 0 || *n > MaxTokens {
			*n, all = 0, false
		}
	}
	return u, all
}

// Rates are the prices of one of each class, in pico-units.
type Rates [NumClasses]Money

// Cost prices a usage, saturating.
func (r *Rates) Cost(u Usage) (cost Money) {
	for c, n := range u.counts() {
		cost = cost.Plus(r[c].Times(n))
	}
	return cost
}

// MaxRate is the highest price of a token of one side: reservations use it.
func (r *Rates) MaxRate(s ClassKind) (worst Money) {
	for c, rate := range r {
		if classes[c].side == s {
			worst = max(worst, rate)
		}
	}
	return worst
}

// Outcome is how a request ended; every request ends in exactly one.
type Outcome string

// The outcomes. Their texts are the column names of the usage report.
const (
	Served        Outcome = "served"         // the client was given the whole answer
	Failed        Outcome = "failed"         // the upstream failed, or the outcome is unknown after a crash
	TimedOut      Outcome = "timed_out"      // a deadline passed
	Cancelled     Outcome = "cancelled"      // the client went away
	RefusedLimit  Outcome = "refused_limit"  // a limit or a full queue refused it
	RefusedPolicy Outcome = "refused_policy" // bad input, or not allowed by scope, route or policy
	RefusedAuth   Outcome = "refused_auth"   // no valid credential
)

// Valid reports whether o is one of the seven outcomes.
func (o Outcome) Valid() bool {
	switch o {
	case Served, Failed, TimedOut, Cancelled, RefusedLimit, RefusedPolicy, RefusedAuth:
		return true
	}
	return false
}
