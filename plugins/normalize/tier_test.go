package normalize

import "testing"

func TestServiceTierOfEachProviderIsParsed(t *testing.T) {
	for _, c := range []struct{ name, member, value, want string }{
		{"OpenAI", "service_tier", `"priority"`, "priority"},
		{"OpenAI, as usual", "service_tier", `"default"`, ""},
		{"Amazon", "serviceTier", `{"type":"flex"}`, "flex"},
		{"Anthropic", "usage", `{"input_tokens":1,"output_tokens":2,"service_tier":"batch"}`, "batch"},
		{"Anthropic's fast mode", "usage", `{"input_tokens":1,"service_tier":"standard","speed":"fast"}`, "fast"},
		{"Anthropic in the US", "usage", `{"input_tokens":1,"service_tier":"standard","inference_geo":"us"}`, "us"},
		{"Anthropic fast in the US", "usage", `{"input_tokens":1,"inference_geo":"us","service_tier":"standard","speed":"fast"}`, "fast"},
		{"Anthropic anywhere", "usage", `{"input_tokens":1,"service_tier":"standard","inference_geo":"global"}`, ""},
		{"Google", "usageMetadata", `{"promptTokenCount":1,"trafficType":"ON_DEMAND_PRIORITY"}`, "priority"},
		{"Google, as usual", "usageMetadata", `{"promptTokenCount":1,"trafficType":"ON_DEMAND"}`, ""},
		{"nobody", "usage", `{"prompt_tokens":1}`, ""},
	} {
		r := UsageReports{}
		r.Add([]byte(c.member), []byte(c.value))
		if got := r.Tier(); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
	r := UsageReports{}
	r.Add([]byte("service_tier"), []byte(`"priority"`))
	r.Add([]byte("service_tier"), []byte(`"default"`))
	if r.Tier() != "" {
		t.Error("a request that was served as usual after all costs more")
	}
}
