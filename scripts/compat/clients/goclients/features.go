package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// client is one of the Go clients.
type client struct {
	name  string
	api   *api
	lacks string // names of features that the client has no types for
	more  []feature

	// ask sends the request in body, by way of the client's own types.
	ask func(ctx context.Context, body []byte, stream bool) (*answer, error)
}

// answer is what a client has read of an answer.
type answer struct {
	Text   string
	Why    string // the API's word for the end
	Output int64  // tokens
	Calls  []call
	Said   []any // what the next request has of it
}

type call struct{ ID, Arguments string }

type feature struct {
	name string
	run  func(t *talk, model string) error
}

// talk is what a feature has.
type talk struct {
	context.Context
	*client
	models []string
}

// say asks a model. members are more members of the request.
func (t *talk) say(model string, stream bool, said []any, members ...string) (*answer, error) {
	raw, err := json.Marshal(said)
	if err != nil {
		return nil, err
	}
	body := fmt.Sprintf(`{"model":%q,%q:%s`, model, t.api.said, raw)
	if !slices.Contains(members, t.api.ceiling) && t.api.always != "" {
		members = append(members, t.api.always)
	}
	return t.ask(t, []byte(strings.Join(append([]string{body}, members...), ",")+"}"), stream)
}

// user returns a message of the person. parts stand before the text.
func (t *talk) user(text string, parts ...string) []any {
	parts = append(parts, fmt.Sprintf(t.api.text, text))
	return []any{json.RawMessage(fmt.Sprintf(t.api.user, strings.Join(parts, ",")))}
}

// results returns what follows an answer with calls.
func (t *talk) results(calls []call) (list []any) {
	var results []string
	for _, c := range calls {
		var in struct{ City string }
		_ = json.Unmarshal([]byte(c.Arguments), &in) // the model's answer shows what is missing
		results = append(results, fmt.Sprintf(t.api.result, c.ID, "sunny in "+in.City))
	}
	for r := range strings.SplitSeq(fmt.Sprintf(t.api.results, strings.Join(results, t.api.between)), "\n") {
		list = append(list, json.RawMessage(r))
	}
	return list
}

// hears is a feature: the model answers a message with the given words.
func hears(words string, stream bool, parts func(*api) []string) func(*talk, string) error {
	return func(t *talk, model string) error {
		a, err := t.say(model, stream, t.user("hello there", parts(t.api)...))
		if err != nil {
			return err
		}
		return want(strings.Contains(a.Text, words) && a.Output > 0, words, a)
	}
}

func nothing(*api) []string { return nil }

// tools is a feature: the model calls a tool for each city, and reads the results.
func tools(prompt string, stream bool, cities ...string) func(*talk, string) error {
	return func(t *talk, model string) error {
		said := t.user(prompt)
		a, err := t.say(model, stream, said, t.api.tools)
		if err != nil {
			return err
		}
		var last *answer
		if last, err = t.say(model, false, slices.Concat(said, a.Said, t.results(a.Calls)), t.api.tools); err != nil {
			return err
		}
		return want(last.Text == "The tools say: sunny in "+strings.Join(cities, " and sunny in "), "the weather of "+fmt.Sprint(cities), last)
	}
}

// moved is a feature: what one model has thought and called, all others take.
func moved(t *talk, model string) error {
	said := t.user("think: weather in both?")
	a, err := t.say(model, true, said, t.api.tools, t.api.thinking)
	if err != nil {
		return err
	}
	said = slices.Concat(said, a.Said, t.results(a.Calls))
	for _, other := range t.models {
		last, err := t.say(other, true, said, t.api.tools, t.api.thinking)
		if err == nil {
			err = want(strings.Contains(last.Text, "sunny in Rome and sunny in Oslo"), "the weather", last)
		}
		if err != nil {
			return fmt.Errorf("on %s: %w", other, err)
		}
	}
	return nil
}

const story = "tell me a story about a ship that survives a flooded compartment because its bulkheads hold the water"

func ceiling(t *talk, model string) error {
	a, err := t.say(model, false, t.user(story), t.api.ceiling)
	if err != nil {
		return err
	}
	return want(a.Why == t.api.cut, t.api.cut, a)
}

func structured(t *talk, model string) error {
	a, err := t.say(model, false, t.user("where?"), t.api.schema)
	if err != nil {
		return err
	}
	var place struct {
		City    string
		Degrees int
	}
	err = json.Unmarshal([]byte(a.Text), &place)
	return errors.Join(err, want(place.City == "Rome" && place.Degrees == 7, "a place", a))
}

// trouble is a feature: the client has an error of its own with the code and the words.
func trouble(prompt string, stream bool, status int, code, words string) func(*talk, string) error {
	return func(t *talk, model string) error {
		a, err := t.say(model, stream, t.user(prompt))
		var r *refused
		if !errors.As(err, &r) {
			return want(false, code, fmt.Sprint(a, err))
		}
		return want(r.Status == status && r.Code == code && strings.Contains(r.Message, words), code, r)
	}
}

// features are those of every client, by their names in ../features.mjs.
var features = []feature{
	{"plain", hears("You said: hello there", false, nothing)},
	{"stream", hears("You said: hello there", true, nothing)},
	{"tools", tools("weather in Rome?", false, "Rome")},
	{"parallel tools", tools("weather in both?", false, "Rome", "Oslo")},
	{"streamed tools", tools("weather in both?", true, "Rome", "Oslo")},
	{"structured", structured},
	{"picture", hears("I see a picture", false, func(a *api) []string { return []string{a.picture} })},
	{"document", hears("I read a document", false, func(a *api) []string { return []string{a.document} })},
	{"ceiling", ceiling},
	{"thinking, moved to others", moved},
	{"rate limit", trouble("you ask too often", false, 429, "upstream_rate_limited", "")},
	{"long prompt", trouble("this is too much", false, 400, "context_length_exceeded", "rompt is too long")},
	{"broken stream", trouble(story+", then it breaks off", true, 0, "upstream_interrupted", "")},
}
