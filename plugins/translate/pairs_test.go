package translate_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// ids finds the ids of calls and results in the requests of all providers.
var ids = regexp.MustCompile(`"(?:id|tool_call_id|toolUseId|tool_use_id)":"([^"]*)"`)

// piece finds what RandomTurn has marked, and marks for the cache.
var piece = regexp.MustCompile(`[wkg]\d+_|cache_control|cachePoint`)

// carried returns what a conversation must still have at a provider, in its order: texts and
// arguments, marks for the cache, thinking where the provider reads it; and the ids of calls and
// results.
func carried(t *translate.Request, to string) (said, ids []string) {
	var walk func(parts []translate.Part)
	walk = func(parts []translate.Part) {
		for _, p := range parts {
			begins, text := len(said), p.Text+p.Arguments
			if walk(p.Parts); p.ID != "" {
				ids = append(ids, p.ID)
			}
			if p.Kind == translate.Thinking {
				text = map[string]string{"claude": p.Signature + p.Text, "gemini": p.Signature}[to]
				if p.Signature == "" || to == "claude" && strings.HasPrefix(p.Signature, "gemini_") {
					text = ""
				}
			}
			said = append(said, piece.FindAllString(text, -1)...)
			switch {
			case p.Cache == "":
			case to == "claude": // JSON is sorted here, so it comes before the text
				said = slices.Insert(said, begins, "cache_control")
			case to == "nova":
				said = append(said, "cachePoint")
			}
		}
	}
	if to == "openai" {
		walk(t.System)
	}
	for _, m := range t.Messages {
		walk(m.Parts)
	}
	return said, ids
}

// heard returns the pieces in text. Signatures come last: providers have them before or behind
// the text that they sign.
func heard(text []byte) []string {
	all := piece.FindAllString(string(text), -1)
	slices.SortStableFunc(all, func(a, b string) int { return strings.Count(a[:1], "g") - strings.Count(b[:1], "g") })
	return all
}

// failure finds the results of calls that have failed.
var failure = regexp.MustCompile(`"is_error":true|"status":"error"|"response":\{"error"`)

// alike returns for each id, with or without the name of its field, the place of the first one
// that is equal: providers may need others than clients.
func alike(list []string) []int {
	out := make([]int, len(list))
	for i, s := range list {
		list[i] = s[strings.Index(s, ":")+1:]
		out[i] = slices.Index(list, list[i])
	}
	return out
}

// TestPairs: what a client says in any API gets to every provider, whole and in its order, or is
// refused by the name of its field.
func TestPairs(t *testing.T) {
	served := 0
	for seed := range uint64(200) {
		for _, to := range sides {
			for e, write := range translate.Writers {
				turn := translate.RandomTurn(rand.New(rand.NewPCG(seed, 1)))
				mixed := false // another provider has thought, too
				for i, m := range turn.Messages {
					for j := range m.Parts {
						if p := &m.Parts[j]; p.Signature == "" {
							continue
						} else if to.name == "gemini" || i%4 == 1 {
							p.Signature, mixed = "gemini_"+p.Signature, true
						} else if e != bulkhead.Messages { // whose clients have signatures as Anthropic writes them
							p.Signature = "anthropic_" + p.Signature
						}
					}
				}
				raw, err := json.Marshal(write(turn))
				if err != nil {
					t.Fatal(err)
				}
				r, err := to.adapter.Request(t.Context(), &provider.Call{Endpoint: e, Model: to.model, Body: raw})
				var refused *bulkhead.Error
				if errors.As(err, &refused) && refused.Param != "" && bytes.Contains(raw, []byte("https://example.com/a")) && (to.name == "gemini" || to.name == "nova") {
					continue // they fetch nothing
				}
				if err != nil {
					t.Fatalf("seed %d, %s to %s: %v\n%s", seed, e, to.name, err, raw)
				}
				served++
				said := func(body []byte) []byte {
					return slices.Concat(rawjson.Find(body, "messages"), rawjson.Find(body, "contents"), rawjson.Find(body, "input"))
				}
				lost := bytes.Contains(raw, []byte(`"cache_control"`)) && !bytes.Contains(r.Body, []byte(`"cache`))
				want, calls := carried(turn, to.name)
				switch got := said(r.Body); {
				case r.Verbatim && (to.name != "claude" || !mixed):
					if !bytes.Equal(got, said(raw)) {
						t.Fatalf("seed %d, %s to %s: %s\n%s", seed, e, to.name, raw, r.Body)
					}
				case !slices.Equal(heard(got), heard([]byte(strings.Join(want, " ")))):
					t.Fatalf("seed %d, %s to %s: %s\n%s\ngot  %s\nwant %s", seed, e, to.name, raw, r.Body, heard(got), want)
				case !r.Verbatim && slices.ContainsFunc(turn.Messages, func(m translate.Message) bool { return m.Role == translate.System }) != slices.ContainsFunc(r.Changed, func(field string) bool { return strings.Contains(field, "[") }),
					len(failure.FindAll(got, -1)) != len(failure.FindAll(raw, -1)) && !slices.Contains(r.Changed, "is_error"), lost != slices.Contains(r.Changed, "cache_control"):
					t.Fatalf("seed %d, %s to %s: %s\n%s\nnobody says what is lost: %s", seed, e, to.name, raw, r.Body, r.Changed)
				case !slices.Equal(alike(ids.FindAllString(string(got), -1)), alike(calls)):
					t.Fatalf("seed %d, %s to %s: %s\n%s\nthe ids are not those of %s", seed, e, to.name, raw, r.Body, calls)
				}
			}
		}
	}
	if served < 1000 {
		t.Errorf("only %d requests were not refused", served)
	}
}

// TestPrefixStays: when a conversation goes on, what the provider got before is the same to the
// byte, so that it finds it in its cache.
func TestPrefixStays(t *testing.T) {
	for seed := range uint64(100) {
		for _, to := range sides {
			for e, write := range translate.Writers {
				var said [2]string
				for i := range said {
					turn := translate.RandomTurn(rand.New(rand.NewPCG(seed, 2)))
					if i > 0 {
						turn.Messages = append(turn.Messages, translate.Message{Role: translate.Assistant, Parts: []translate.Part{{Text: "more"}}}, translate.Message{Parts: []translate.Part{{Text: "and more"}}})
					}
					raw, err := json.Marshal(write(turn))
					if err != nil {
						t.Fatal(err)
					}
					if r, err := to.adapter.Request(t.Context(), &provider.Call{Endpoint: e, Model: to.model, Body: raw}); err == nil { // else TestPairs says why not
						said[i] = string(slices.Concat(rawjson.Find(r.Body, "messages"), rawjson.Find(r.Body, "contents"), rawjson.Find(r.Body, "input")))
					}
				}
				if (said[0] == "") != (said[1] == "") || !strings.HasPrefix(said[1], strings.TrimSuffix(said[0], "]")) {
					t.Fatalf("seed %d, %s to %s: %s\nand later\n%s", seed, e, to.name, said[0], said[1])
				}
			}
		}
	}
}

// TestGoldenRequests shows one conversation, from clients of each API, as each provider gets it.
func TestGoldenRequests(t *testing.T) {
	call := func(id, city string) translate.Part {
		return translate.Part{Kind: translate.ToolCall, ID: id, Name: "weather", Arguments: `{"city":"` + city + `"}`}
	}
	for _, to := range sides {
		var got strings.Builder
		for _, e := range templatesByEndpoint {
			result := func(id, text string) translate.Part {
				return translate.Part{Kind: translate.ToolResult, ID: id, Name: "weather", Parts: []translate.Part{{Text: text}}, Failed: text == "no such city"}
			}
			turn := &translate.Request{
				System: []translate.Part{{Text: "Be brief."}}, MaxOutput: 500, Temperature: "0.5", NoParallelCalls: true, User: "ann",
				Tools:     []translate.Tool{{Name: "weather", Description: "Tells the weather.", Schema: json.RawMessage(`{"type":"object","properties":{"city":{"type":"string"}}}`)}},
				Reasoning: &translate.Reasoning{Effort: "low"},
				Messages: []translate.Message{
					{Role: translate.User, Parts: []translate.Part{{Text: "Where is it warmer?", Cache: "5m"}, {Kind: translate.Image, Media: &translate.Media{Type: "image/png", Data: "AAAA"}}}},
					{Role: translate.Assistant, Parts: []translate.Part{{Kind: translate.Thinking, Text: "I have to look.", Signature: map[bool]string{e != bulkhead.Messages: "anthropic_"}[true] + "c2ln"}, {Text: "I look."}, call("call_1", "Bern"), call("call_2", "Atlantis")}},
					{Role: translate.User, Parts: []translate.Part{result("call_1", "20 degrees"), result("call_2", "no such city"), {Text: "Go on."}}},
				},
			}
			body, err := json.Marshal(translate.Writers[e](turn))
			if err != nil {
				t.Fatal(err)
			}
			r, err := to.adapter.Request(t.Context(), &provider.Call{Endpoint: e, Model: to.model, Body: body})
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(&got, "%s: %s, changed %v\n", e, r.Path, r.Changed)
			var pretty bytes.Buffer
			if err := json.Indent(&pretty, r.Body, "", " "); err != nil {
				t.Fatal(err)
			}
			got.WriteString(pretty.String() + "\n\n")
		}
		file := "testdata/to-" + to.name + ".txt"
		if *update {
			if err := os.WriteFile(file, []byte(got.String()), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if want, err := os.ReadFile(file); err != nil || got.String() != string(want) {
			t.Errorf("%s: %v\n%s", file, err, got.String())
		}
	}
}
