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
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// callIDPattern matches the IDs of tool calls and results in the requests of all providers.
var callIDPattern = regexp.MustCompile(`"(?:id|tool_call_id|toolUseId|tool_use_id)":"([^"]*)"`)

// tracerWordOrCacheBreakpointPattern matches the unique words, such as "w4_", with which RandomRequest tags
// each text so that it can be traced through a translation. It also matches the field names of cache
// breakpoints.
var tracerWordOrCacheBreakpointPattern = regexp.MustCompile(`[wkg]\d+_|cache_control|cachePoint`)

// expectedTracerWordsAndCacheBreakpoints returns the unique words and cache breakpoints of t that must appear,
// in order, in the translated request for the provider whose name is in to. It also returns the IDs of the tool
// calls and results.
func expectedTracerWordsAndCacheBreakpoints(t *translate.Request, to string) (markers, ids []string) {
	var walk func(parts []translate.Part)
	walk = func(parts []translate.Part) {
		for _, p := range parts {
			begins, text := len(markers), p.Text+p.Arguments
			if walk(p.Parts); p.ID != "" {
				ids = append(ids, p.ID)
			}
			if p.Kind == translate.Thinking {
				text = map[string]string{"claude": p.Signature + p.Text, "gemini": p.Signature}[to]
				if p.Signature == "" || to == "claude" && strings.HasPrefix(p.Signature, "gemini_") {
					text = ""
				}
			}
			markers = append(markers, tracerWordOrCacheBreakpointPattern.FindAllString(text, -1)...)
			switch {
			case p.Cache == "":
			case to == "claude": // JSON keys are sorted, so cache_control precedes the text
				markers = slices.Insert(markers, begins, "cache_control")
			case to == "nova":
				markers = append(markers, "cachePoint")
			}
		}
	}
	if to == "openai" {
		walk(t.System)
	}
	for _, m := range t.Messages {
		walk(m.Parts)
	}
	return markers, ids
}

// findTracerWordsAndCacheBreakpoints returns the unique test words and cache breakpoints in a translated
// request body. Words from thinking signatures sort last, because providers differ in where they put them.
func findTracerWordsAndCacheBreakpoints(text []byte) []string {
	all := tracerWordOrCacheBreakpointPattern.FindAllString(string(text), -1)
	slices.SortStableFunc(all, func(a, b string) int { return strings.Count(a[:1], "g") - strings.Count(b[:1], "g") })
	return all
}

// failedToolResultPattern matches a tool result that is marked as failed.
var failedToolResultPattern = regexp.MustCompile(`"is_error":true|"status":"error"|"response":\{"error"`)

// firstOccurrenceIndexes returns for each ID the index of its first occurrence, so that lists can be
// compared after IDs were rewritten.
func firstOccurrenceIndexes(list []string) []int {
	out := make([]int, len(list))
	for i, s := range list {
		list[i] = s[strings.Index(s, ":")+1:]
		out[i] = slices.Index(list, list[i])
	}
	return out
}

func TestTranslationFromEveryClientAPIToEveryProviderKeepsAllContent(t *testing.T) {
	served := 0
	for seed := range uint64(testbed.Scale(200)) {
		for _, to := range failoverProviders {
			for e, write := range translate.Encoders {
				turn := translate.RandomRequest(rand.New(rand.NewPCG(seed, 1)))
				mixed := false // the conversation also has thinking from another provider
				for i, m := range turn.Messages {
					for j := range m.Parts {
						if p := &m.Parts[j]; p.Signature == "" {
							continue
						} else if to.name == "gemini" || i%4 == 1 {
							p.Signature, mixed = "gemini_"+p.Signature, true
						} else if e != bulkhead.Messages { // Messages clients hold Anthropic's signatures without a prefix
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
					continue // these providers do not fetch URLs
				}
				if err != nil {
					t.Fatalf("seed %d, %s to %s: %v\n%s", seed, e, to.name, err, raw)
				}
				served++
				prompt := func(body []byte) []byte {
					return slices.Concat(rawjson.Find(body, "messages"), rawjson.Find(body, "contents"), rawjson.Find(body, "input"))
				}
				lost := bytes.Contains(raw, []byte(`"cache_control"`)) && !bytes.Contains(r.Body, []byte(`"cache`))
				want, calls := expectedTracerWordsAndCacheBreakpoints(turn, to.name)
				switch got := prompt(r.Body); {
				case r.Verbatim && (to.name != "claude" || !mixed):
					if !bytes.Equal(got, prompt(raw)) {
						t.Fatalf("seed %d, %s to %s: %s\n%s", seed, e, to.name, raw, r.Body)
					}
				case !slices.Equal(findTracerWordsAndCacheBreakpoints(got), findTracerWordsAndCacheBreakpoints([]byte(strings.Join(want, " ")))):
					t.Fatalf("seed %d, %s to %s: %s\n%s\ngot  %s\nwant %s", seed, e, to.name, raw, r.Body, findTracerWordsAndCacheBreakpoints(got), want)
				case !r.Verbatim && slices.ContainsFunc(turn.Messages, func(m translate.Message) bool { return m.Role == translate.System }) != slices.ContainsFunc(r.Changed, func(field string) bool { return strings.Contains(field, "[") }),
					len(failedToolResultPattern.FindAll(got, -1)) != len(failedToolResultPattern.FindAll(raw, -1)) && !slices.Contains(r.Changed, "is_error"), lost != slices.Contains(r.Changed, "cache_control"):
					t.Fatalf("seed %d, %s to %s: %s\n%s\nnobody says what is lost: %s", seed, e, to.name, raw, r.Body, r.Changed)
				case !slices.Equal(firstOccurrenceIndexes(callIDPattern.FindAllString(string(got), -1)), firstOccurrenceIndexes(calls)):
					t.Fatalf("seed %d, %s to %s: %s\n%s\nthe ids are not those of %s", seed, e, to.name, raw, r.Body, calls)
				}
			}
		}
	}
	if served < 5*testbed.Scale(200) {
		t.Errorf("only %d requests were not refused", served)
	}
}

// A provider's prompt cache works only if earlier turns are translated to the same bytes.
func TestEarlierTurnsTranslateToSameBytesAsConversationGrows(t *testing.T) {
	for seed := range uint64(testbed.Scale(100)) {
		for _, to := range failoverProviders {
			for e, write := range translate.Encoders {
				var prompt [2]string
				for i := range prompt {
					turn := translate.RandomRequest(rand.New(rand.NewPCG(seed, 2)))
					if i > 0 {
						turn.Messages = append(turn.Messages, translate.Message{Role: translate.Assistant, Parts: []translate.Part{{Text: "more"}}}, translate.Message{Parts: []translate.Part{{Text: "and more"}}})
					}
					raw, err := json.Marshal(write(turn))
					if err != nil {
						t.Fatal(err)
					}
					if r, err := to.adapter.Request(t.Context(), &provider.Call{Endpoint: e, Model: to.model, Body: raw}); err == nil { // another test checks rejections
						prompt[i] = string(slices.Concat(rawjson.Find(r.Body, "messages"), rawjson.Find(r.Body, "contents"), rawjson.Find(r.Body, "input")))
					}
				}
				if (prompt[0] == "") != (prompt[1] == "") || !strings.HasPrefix(prompt[1], strings.TrimSuffix(prompt[0], "]")) {
					t.Fatalf("seed %d, %s to %s: %s\nand later\n%s", seed, e, to.name, prompt[0], prompt[1])
				}
			}
		}
	}
}

func TestUpstreamRequestsMatchGoldenFiles(t *testing.T) {
	call := func(id, city string) translate.Part {
		return translate.Part{Kind: translate.ToolCall, ID: id, Name: "weather", Arguments: `{"city":"` + city + `"}`}
	}
	for _, to := range failoverProviders {
		var got strings.Builder
		for _, e := range clientEndpoints {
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
			body, err := json.Marshal(translate.Encoders[e](turn))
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
		if *updateGolden {
			if err := os.WriteFile(file, []byte(got.String()), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if want, err := os.ReadFile(file); err != nil || got.String() != string(want) {
			t.Errorf("%s: %v\n%s", file, err, got.String())
		}
	}
}
