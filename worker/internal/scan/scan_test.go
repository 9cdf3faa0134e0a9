package scan_test

import (
	"errors"
	"strconv"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
)

// scanError returns the error with which scan.Body rejects body, or nil.
func scanError(t *testing.T, body string, ep bulkhead.Endpoint) *bulkhead.Error {
	t.Helper()
	_, err := scan.Body([]byte(body), ep)
	if err == nil {
		return nil
	}
	var e *bulkhead.Error
	if !errors.As(err, &e) {
		t.Fatalf("error %v is not a *bulkhead.Error", err)
	}
	return e
}

func TestInvalidOrAmbiguousJSONRequestBodiesAreRejected(t *testing.T) {
	deep := func(n int) string { return `{"a":` + strings.Repeat("[", n-1) + strings.Repeat("]", n-1) + `}` }
	many := func(n int) string {
		var b strings.Builder
		b.WriteString(`{"a":[`)
		for i := range n - 1 {
			if i > 0 {
				b.WriteByte(',')
			}
			b.WriteString(`{"k":0}`)
		}
		return b.String() + `]}`
	}
	wide := func(n int, last string) string {
		var b strings.Builder
		b.WriteString(`{"x":{`)
		for i := range n {
			b.WriteString(`"k` + strconv.Itoa(i) + `":0,`)
		}
		return b.String() + `"` + last + `":1}}`
	}
	for name, c := range map[string]struct{ body, code, param string }{
		"empty":                   {``, "invalid_json", ""},
		"space only":              {" \n", "invalid_json", ""},
		"array":                   {`[]`, "invalid_json", ""},
		"string":                  {`"x"`, "invalid_json", ""},
		"BOM":                     {"\ufeff{}", "invalid_json", ""},
		"cut":                     {`{"model":"m"`, "invalid_json", ""},
		"cut in key":              {`{"model`, "invalid_json", ""},
		"cut in escape":           {`{"a":"\`, "invalid_json", ""},
		"cut in unicode escape":   {`{"a":"\u00`, "invalid_json", ""},
		"trailing comma":          {`{"a":1,}`, "invalid_json", ""},
		"trailing comma in array": {`{"a":[1,]}`, "invalid_json", ""},
		"missing colon":           {`{"a" 1}`, "invalid_json", ""},
		"missing comma":           {`{"a":1 "b":2}`, "invalid_json", ""},
		"bare key":                {`{a:1}`, "invalid_json", ""},
		"single quotes":           {`{'a':1}`, "invalid_json", ""},
		"comment":                 {`{"a":1/*x*/}`, "invalid_json", ""},
		"NaN":                     {`{"a":NaN}`, "invalid_json", ""},
		"Infinity":                {`{"a":Infinity}`, "invalid_json", ""},
		"minus Infinity":          {`{"a":-Infinity}`, "invalid_json", ""},
		"huge exponent":           {`{"a":1e999}`, "invalid_json", ""},
		"huge digits":             {`{"a":` + strings.Repeat("9", 400) + `}`, "invalid_json", ""},
		"leading zero":            {`{"a":01}`, "invalid_json", ""},
		"plus":                    {`{"a":+1}`, "invalid_json", ""},
		"dot":                     {`{"a":1.}`, "invalid_json", ""},
		"hex":                     {`{"a":0x1}`, "invalid_json", ""},
		"word":                    {`{"a":truth}`, "invalid_json", ""},
		"long number":             {`{"a":0.` + strings.Repeat("1", 1024) + `}`, "invalid_json", ""},
		"control character":       {"{\"a\":\"x\ny\"}", "invalid_json", ""},
		"control character 1f":    {"{\"a\":\"0123456789\x1f0123456789\"}", "invalid_json", ""},
		"NUL":                     {"{\"a\":\"\x00\"}", "invalid_json", ""},
		"bad escape":              {`{"a":"\x41"}`, "invalid_json", ""},
		"no-break space":          {"{\u00a0\"a\":1}", "invalid_json", ""},
		"bad UTF-8":               {"{\"a\":\"\xff\"}", "invalid_utf8", ""},
		"overlong UTF-8":          {"{\"a\":\"\xc0\xaf\"}", "invalid_utf8", ""},
		"UTF-8 surrogate":         {"{\"a\":\"\xed\xa0\x80\"}", "invalid_utf8", ""},
		"surrogate in key":        {`{"\ud800":1}`, "invalid_utf8", ""},
		"surrogate in a deep key": {`{"a":{"b\udc00c":1}}`, "invalid_utf8", ""},
		"trailing object":         {`{"a":1}{"a":2}`, "trailing_data", ""},
		"trailing garbage":        {`{} x`, "trailing_data", ""},
		"duplicate":               {`{"model":"a","model":"b"}`, "duplicate_key", "model"},
		"duplicate, escaped":      {`{"model":"a","\u006dodel":"b"}`, "duplicate_key", "model"},
		"duplicate max_tokens":    {`{"max_tokens":1,"max_tokens":2}`, "duplicate_key", "max_tokens"},
		"duplicate stream":        {`{"stream":true,"stream":false}`, "duplicate_key", "stream"},
		"duplicate unknown":       {`{"zz":1,"zz":1}`, "duplicate_key", "zz"},
		"duplicate below":         {`{"a":[{"b":{"c":1,"d":2,"c":3}}]}`, "duplicate_key", ""},
		"duplicate in options":    {`{"stream_options":{"include_usage":true,"include_usage":false}}`, "duplicate_key", ""},
		"duplicate among many":    {wide(5000, "k4711"), "duplicate_key", ""},
		"duplicate 8th and 9th":   {wide(8, "k7"), "duplicate_key", ""},
		"duplicate, 9 keys":       {wide(9, "k0"), "duplicate_key", ""},
		"upper case":              {`{"MODEL":"a"}`, "ambiguous_key", "MODEL"},
		"mixed case":              {`{"model":"a","Model":"b"}`, "ambiguous_key", "Model"},
		"long s":                  {`{"ſtream":true}`, "ambiguous_key", "??tream"},
		"escaped long s":          {`{"\u017ftream":true}`, "ambiguous_key", "??tream"},
		"Kelvin":                  {"{\"max_to\u212aens\":1}", "ambiguous_key", "max_to???ens"},
		"Turkish i":               {`{"servİce_tier":"auto"}`, "ambiguous_key", "serv??ce_tier"},
		"escaped known key":       {`{"\u006dodel":"a"}`, "ambiguous_key", "model"},
		"option in other case":    {`{"stream_options":{"Include_Usage":true}}`, "ambiguous_key", "Include_Usage"},
		"too deep":                {deep(scan.MaxDepth + 1), "too_deep", ""},
		"far too deep":            {strings.Repeat(`{"a":`, 100_000), "too_deep", ""},
		"too many keys":           {many(scan.MaxKeys + 1), "too_many_keys", ""},
		"api_base":                {`{"api_base":"http://x"}`, "unknown_parameter", "api_base"},
		"API_BASE":                {`{"API_BASE":"http://x"}`, "unknown_parameter", "API_BASE"},
		"base_url":                {`{"base_url":"http://x"}`, "unknown_parameter", "base_url"},
		"custom_host":             {`{"custom_host":"http://x"}`, "unknown_parameter", "custom_host"},
		"user_config":             {`{"user_config":{"model_list":[]}}`, "unknown_parameter", "user_config"},
		"api_key":                 {`{"api_key":"x"}`, "unknown_parameter", "api_key"},
		"escaped api_key":         {`{"api\u005fkey":"x"}`, "unknown_parameter", "api_key"},
		"model number":            {`{"model":1}`, "invalid_value", "model"},
		"model null":              {`{"model":null}`, "invalid_value", "model"},
		"model blank":             {`{"model":" "}`, "model_not_found", "model"},
		"model markup":            {`{"model":"<b>"}`, "model_not_found", "model"},
		"model surrogate":         {`{"model":"m\ud83d"}`, "model_not_found", "model"},
		"model long":              {`{"model":"` + strings.Repeat("m", 129) + `"}`, "model_not_found", "model"},
		"stream string":           {`{"stream":"true"}`, "invalid_value", "stream"},
		"stream number":           {`{"stream":1}`, "invalid_value", "stream"},
		"stream object":           {`{"stream":{}}`, "invalid_value", "stream"},
		"broken stream":           {`{"stream":[}`, "invalid_json", ""},
		"include_usage":           {`{"stream_options":{"include_usage":1}}`, "invalid_value", "stream_options.include_usage"},
		"stream_options":          {`{"stream_options":true}`, "invalid_value", "stream_options"},
		"max_tokens -1":           {`{"max_tokens":-1}`, "invalid_value", "max_tokens"},
		"max_tokens 0":            {`{"max_tokens":0}`, "invalid_value", "max_tokens"},
		"max_tokens -0":           {`{"max_tokens":-0}`, "invalid_value", "max_tokens"},
		"max_tokens 1.0":          {`{"max_tokens":1.0}`, "invalid_value", "max_tokens"},
		"max_tokens 1e3":          {`{"max_tokens":1e3}`, "invalid_value", "max_tokens"},
		"max_tokens 2^31":         {`{"max_tokens":2147483648}`, "invalid_value", "max_tokens"},
		"max_tokens 2^63":         {`{"max_tokens":9223372036854775808}`, "invalid_value", "max_tokens"},
		"max_tokens 2^64+1":       {`{"max_tokens":18446744073709551617}`, "invalid_value", "max_tokens"},
		"max_tokens string":       {`{"max_tokens":"10"}`, "invalid_value", "max_tokens"},
		"max_tokens bool":         {`{"max_tokens":true}`, "invalid_value", "max_tokens"},
		"max_completion_tokens":   {`{"max_completion_tokens":0}`, "invalid_value", "max_completion_tokens"},
		"max_output_tokens":       {`{"max_output_tokens":0}`, "invalid_value", "max_output_tokens"},
		"n 0":                     {`{"n":0}`, "invalid_value", "n"},
		"n 129":                   {`{"n":129}`, "invalid_value", "n"},
		"n 10^6":                  {`{"n":1000000}`, "invalid_value", "n"},
		"best_of":                 {`{"best_of":129}`, "invalid_value", "best_of"},
		"service_tier number":     {`{"service_tier":1}`, "invalid_value", "service_tier"},
	} {
		t.Run(name, func(t *testing.T) {
			e := scanError(t, c.body, bulkhead.ChatCompletions)
			if e == nil {
				t.Fatalf("accepted %.80s", c.body)
			}
			if string(e.Code) != c.code || e.Param != c.param {
				t.Errorf("got code %q param %q, want %q %q (%s)", e.Code, e.Param, c.code, c.param, e.Message)
			}
			want := bulkhead.InvalidRequest
			switch c.code {
			case "parameter_not_allowed":
				want = bulkhead.PermissionDenied
			case "model_not_found":
				want = bulkhead.NotFound
			}
			if e.Kind != want {
				t.Errorf("got kind %d, want %d", e.Kind, want)
			}
		})
	}
	for name, body := range map[string]string{
		"depth": deep(scan.MaxDepth), "100k keys": many(scan.MaxKeys), "wide": wide(5000, "k5000"),
		"same key in siblings": `{"a":{"k":1},"b":{"k":1},"k":[{"k":1},{"k":2}]}`,
		"unknown case":         `{"foo":1,"Foo":2}`,
		"number of 1 KB":       `{"a":0.` + strings.Repeat("1", 1022) + `}`,
		"surrogate pair":       `{"a":"\ud83d\ude00"}`,
		"half a pair":          `{"messages":[{"role":"user","content":"cut \ud83d"}],"a":"\ude00x","b":"\ud83d\ud83d\ude00"}`,
		"schema of 45 levels":  `{"tools":[{"type":"function","function":{"parameters":` + strings.Repeat(`{"properties":{"a":{"anyOf":[`, 45) + strings.Repeat(`]}}}`, 45) + `}}]}`,
	} {
		if e := scanError(t, body, bulkhead.ChatCompletions); e != nil {
			t.Errorf("%s: refused: %v", name, e)
		}
	}
}

func TestRequestSummaryReportsModelOutputTokenLimitsAndPromptSize(t *testing.T) {
	base := func(body string) scan.Summary {
		return scan.Summary{N: 1, BestOf: 1, Prompts: 1, PromptBytes: int64(len(body) - 3*strings.Count(body, `\u`))}
	}
	for _, c := range []struct {
		ep   bulkhead.Endpoint
		body string
		want func(*scan.Summary)
	}{
		{bulkhead.ChatCompletions, `{}`, func(*scan.Summary) {}},
		{bulkhead.ChatCompletions, ` { "model" : "meta-llama/Llama-3.1-8B:free" } `, func(d *scan.Summary) { d.Model = "meta-llama/Llama-3.1-8B:free" }},
		{bulkhead.ChatCompletions, `{"model":"a\u002fb","stream":true,"stream_options":{"x":[{}],"include_usage":true}}`,
			func(d *scan.Summary) {
				d.Model = "a/b"
				d.Stream, d.IncludeUsage = true, true
			}},
		{bulkhead.ChatCompletions, `{"stream":null,"max_tokens":null,"n":null,"service_tier":null,"stream_options":null}`, func(*scan.Summary) {}},
		{bulkhead.ChatCompletions, `{"stream":false,"stream_options":{}}`, func(*scan.Summary) {}},
		{bulkhead.ChatCompletions, `{"max_tokens":10,"max_completion_tokens":30,"n":4}`,
			func(d *scan.Summary) { wantLimits(30, 30, 0, false)(d); d.N = 4 }},
		{bulkhead.ChatCompletions, `{"max_completion_tokens":2147483647,"max_tokens":10}`,
			func(d *scan.Summary) { d.MaxOutput, d.StandardMaxOutput = 2147483647, 2147483647 }},
		{bulkhead.ChatCompletions, `{"max_output_tokens":7}`, func(d *scan.Summary) { d.MaxOutput, d.HasNonstandardMaxOutput = 7, true }},
		{bulkhead.Responses, `{"max_output_tokens":7,"max_tokens":9}`, wantLimits(9, 7, 0, true)},
		{bulkhead.ChatCompletions, `{"n_predict":-1,"num_predict":0,"max_new_tokens":null}`, func(d *scan.Summary) { d.HasNonstandardMaxOutput = true }},
		{bulkhead.ChatCompletions, `{"max_tokens":5,"options":{"num_predict":400}}`, wantLimits(400, 5, 0, true)},
		{bulkhead.Completions, `{"n_predict":400,"min_tokens":30}`, wantLimits(400, 0, 30, true)},
		{bulkhead.Messages, `{"max_tokens":9000,"thinking":{"type":"enabled","budget_tokens":8000}}`, wantLimits(9000, 9000, 8001, false)},
		{bulkhead.ChatCompletions, `{"min_tokens":0,"thinking_budget":-1,"reasoning":{"effort":"low","max_tokens":200}}`, func(d *scan.Summary) { d.MinOutput = 201 }},
		{bulkhead.ChatCompletions, `{"prediction":{"type":"content","content":"x"}}`, func(d *scan.Summary) { d.HasPrediction = true }},
		{bulkhead.Messages, `{"max_tokens":9,"service_tier":"standard_only"}`,
			func(d *scan.Summary) { d.MaxOutput, d.StandardMaxOutput = 9, 9 }},
		{bulkhead.Embeddings, `{"max_tokens":9,"input":["a","b"]}`, func(d *scan.Summary) { d.MaxOutput, d.HasNonstandardMaxOutput = 9, true }},
		{bulkhead.Completions, `{"prompt":"x","max_tokens":5,"best_of":3}`, func(d *scan.Summary) { wantLimits(5, 5, 0, false)(d); d.BestOf = 3 }},
		{bulkhead.Completions, `{"prompt":["x","y","z"]}`, func(d *scan.Summary) { d.Prompts = 3 }},
		{bulkhead.Completions, `{"prompt":[1,2,3]}`, func(d *scan.Summary) { d.PromptBytes, d.MediaTokens = 13, 3 }},
		{bulkhead.Completions, `{"prompt":[[1,2],[3]]}`, wantPrompts(2, 18, 3)},
		{bulkhead.Completions, `{"prompt":[1,"a",[3]]}`, wantPrompts(3, 19, 2)},
		{bulkhead.Completions, `{"prompt":[]}`, func(*scan.Summary) {}},
		{bulkhead.ChatCompletions, `{"messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"x"}}]}]}`,
			func(*scan.Summary) {}},
		{bulkhead.Messages, `{"messages":[{"role":"user","content":[{"type":"im\u0061ge","source":{}}]}]}`, func(*scan.Summary) {}},
		{bulkhead.Responses, `{"input":[{"type":"input_file","file_id":"f"}]}`, func(d *scan.Summary) { d.StoredObjectField = "file_id" }},
		{bulkhead.Responses, `{"input":[{"type":"item_reference","id":"f"}]}`, func(d *scan.Summary) { d.StoredObjectField = "input" }},
		{bulkhead.Responses, `{"previous_response_id":"r","prompt":{"id":"p"}}`, func(d *scan.Summary) { d.StoredObjectField = "prompt" }},
		{bulkhead.Responses, `{"previous_response_id":null,"background":false}`, func(*scan.Summary) {}},
		{bulkhead.ChatCompletions, `{"tools":[{"type":"function","function":{"name":"f","parameters":{"type":"object","properties":{"file_id":{"type":"string"}}}}}]}`,
			func(d *scan.Summary) { d.PromptBytes += 1024 }},
		{bulkhead.ChatCompletions, `{"tools":null}`, func(*scan.Summary) {}},
		{bulkhead.Responses, `{"tools":[{"type":"web_search"}]}`, func(d *scan.Summary) { d.PromptBytes += 1024; d.HasHostedTools = true }},
		{bulkhead.ChatCompletions, `{"web_search_options":{}}`, func(d *scan.Summary) { d.HasHostedTools = true }},
	} {
		got, err := scan.Body([]byte(c.body), c.ep)
		if err != nil {
			t.Errorf("%s: %v", c.body, err)
			continue
		}
		want := base(c.body)
		c.want(&want)
		got.Fields = nil
		if !equalSummaries(got, want) {
			t.Errorf("%s %s:\n got %+v\nwant %+v", c.ep, c.body, got, want)
		}
	}
	if e := scanError(t, `{"background":true}`, bulkhead.Responses); e == nil || e.Code != "parameter_not_allowed" {
		t.Errorf("background response: got %v", e)
	}
}

// wantLimits returns a function that sets the expected limits on output tokens.
func wantLimits(maxOutput, standardMaxOutput, minOutput int64, nonstandard bool) func(*scan.Summary) {
	return func(d *scan.Summary) {
		d.MaxOutput, d.StandardMaxOutput = maxOutput, standardMaxOutput
		d.MinOutput, d.HasNonstandardMaxOutput = minOutput, nonstandard
	}
}

// wantPrompts returns a function that sets the expected number and size of prompts.
func wantPrompts(prompts, textBytes, tokenIDs int64) func(*scan.Summary) {
	return func(d *scan.Summary) {
		d.Prompts = prompts
		d.PromptBytes, d.MediaTokens = textBytes, tokenIDs
	}
}

// equalSummaries compares two request summaries, ignoring their lists of field offsets (Summary.Fields).
func equalSummaries(a, b scan.Summary) bool {
	sameLimits := a.MaxOutput == b.MaxOutput && a.StandardMaxOutput == b.StandardMaxOutput &&
		a.HasNonstandardMaxOutput == b.HasNonstandardMaxOutput && a.MinOutput == b.MinOutput
	sameSizes := a.N == b.N && a.BestOf == b.BestOf && a.Prompts == b.Prompts && a.PromptBytes == b.PromptBytes && a.MediaTokens == b.MediaTokens
	sameFlags := a.Stream == b.Stream && a.IncludeUsage == b.IncludeUsage && a.HasPrediction == b.HasPrediction && a.HasHostedTools == b.HasHostedTools
	return sameLimits && sameSizes && sameFlags && a.Model == b.Model && a.StoredObjectField == b.StoredObjectField
}

func TestRequestSummaryHasJSONFieldOffsetsAndNumberOfCompletions(t *testing.T) {
	body := `{"a" : [1, {"b":2}] ,"\u0062":"x","prompt":["p","q"],"n":3,"best_of":2}`
	d, err := scan.Body([]byte(body), bulkhead.Completions)
	if err != nil {
		t.Fatal(err)
	}
	want := []struct{ key, value string }{{"a", `[1, {"b":2}]`}, {"b", `"x"`}, {"prompt", `["p","q"]`}, {"n", "3"}, {"best_of", "2"}}
	if len(d.Fields) != len(want) {
		t.Fatalf("got %d fields, want %d", len(d.Fields), len(want))
	}
	for i, f := range d.Fields {
		if string(f.Key) != want[i].key || body[f.Start:f.End] != want[i].value {
			t.Errorf("field %d: got %q %q, want %q", i, f.Key, body[f.Start:f.End], want[i])
		}
	}
	if got := d.Outputs(); got != 6 {
		t.Errorf("outputs: got %d, want 6", got)
	}
	for _, e := range bulkhead.Endpoints() {
		d, err := scan.Body([]byte(`{"max_tokens":null}`), e.Endpoint)
		if err != nil || (d.Outputs() > 0) != (len(e.MaxOutputFields) > 0) {
			t.Errorf("%s: %d outputs, %v", e.Endpoint, d.Outputs(), err)
		}
		for _, name := range e.MaxOutputFields {
			if d, err := scan.Body([]byte(`{"`+name+`":7}`), e.Endpoint); err != nil || d.MaxOutput != 7 || d.StandardMaxOutput != 7 {
				t.Errorf("%s: %s does not bound the output (%d, %v): classify does not know it", e.Endpoint, name, d.MaxOutput, err)
			}
		}
	}
}

func TestScanningTypicalRequestBodyNeedsThreeAllocations(t *testing.T) {
	body := chatBody(200)
	got := testing.AllocsPerRun(100, func() {
		if _, err := scan.Body(body, bulkhead.ChatCompletions); err != nil {
			t.Fatal(err)
		}
	})
	if got > 3 {
		t.Errorf("%.0f allocations for a usual body, want at most 3", got)
	}
}

// chatBody returns a request with n messages of a few hundred bytes each.
func chatBody(n int) []byte {
	var b strings.Builder
	b.WriteString(`{"model":"fast","stream":true,"temperature":0.7,"max_tokens":512,"messages":[`)
	for i := range n {
		if i > 0 {
			b.WriteByte(',')
		}
		b.WriteString(`{"role":"user","content":"` + strings.Repeat(`It was a dark and stormy night; the rain fell in torrents.\n`, 6) + `"}`)
	}
	b.WriteString(`]}`)
	return []byte(b.String())
}

func BenchmarkBody(b *testing.B) {
	for name, body := range map[string][]byte{
		"chat1KB":   chatBody(2),
		"chat75KB":  chatBody(200),
		"unicode":   []byte(`{"model":"m","input":"` + strings.Repeat("夜は嵐だった。", 3000) + `"}`),
		"numbers":   []byte(`{"model":"m","input":[` + strings.Repeat("12345,", 12000) + `1]}`),
		"structure": []byte(`{"model":"m","messages":[` + strings.Repeat(`{"role":"user","content":"hi"},`, 2500) + `{}]}`),
		"base64":    []byte(`{"model":"m","input":"` + strings.Repeat("QUJDREVGRw", 10000) + `"}`),
	} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(body)))
			b.ReportAllocs()
			for b.Loop() {
				if _, err := scan.Body(body, bulkhead.ChatCompletions); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
