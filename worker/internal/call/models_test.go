package call_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

func TestModelListPaginatesInBothDirections(t *testing.T) {
	f := newFixture(t, fixtureOptions{editTenant: func(cfg *control.TenantConfig) {
		clear(cfg.Routes)
		for i := range 25 {
			cfg.Routes[fmt.Sprintf("m%02d", i)] = manifest.Route{Targets: []manifest.Target{{Provider: "main", Model: "tiny"}}}
		}
	}})
	type list struct {
		Data []struct {
			ID      string
			Created string `json:"created_at"`
		}
		First string `json:"first_id"`
		Last  string `json:"last_id"`
		More  bool   `json:"has_more"`
	}
	get := func(query string) (l list) {
		resp := f.do(testRequest{endpoint: "models?" + query, header: map[string]string{"anthropic-version": "2023-06-01"}})
		if err := json.Unmarshal([]byte(resp.body), &l); err != nil || resp.status != 200 {
			t.Fatalf("%s: %d %s", query, resp.status, resp.body)
		}
		return l
	}
	for _, tc := range []struct {
		query, first, last string
		n                  int
		more               bool
	}{
		{"", "m00", "m19", 20, true},
		{"limit=1000", "m00", "m24", 25, false},
		{"limit=25", "m00", "m24", 25, false},
		{"limit=10&after_id=m09", "m10", "m19", 10, true},
		{"limit=10&after_id=m14", "m15", "m24", 10, false},
		{"limit=10&after_id=m14-gone", "m15", "m24", 10, false},
		{"after_id=m24", "", "", 0, false},
		{"limit=10&before_id=m20", "m10", "m19", 10, true},
		{"limit=10&before_id=m10", "m00", "m09", 10, false},
		{"before_id=m00", "", "", 0, false},
	} {
		l := get(tc.query)
		wrongFirstModel := len(l.Data) > 0 && (l.Data[0].ID != tc.first || l.Data[0].Created != "2025-01-01T00:00:00Z")
		if len(l.Data) != tc.n || l.First != tc.first || l.Last != tc.last || l.More != tc.more || wrongFirstModel {
			t.Errorf("%s: %d models, %+v", tc.query, len(l.Data), l)
		}
	}
	if resp := f.do(testRequest{endpoint: "models?limit=0", header: map[string]string{"anthropic-version": "2023-06-01"}}); resp.status != 400 {
		t.Errorf("limit 0: %d %s", resp.status, resp.body)
	}
}

func TestModelListIncludesContextWindowsOnlyForCodex(t *testing.T) {
	f := newFixture(t, fixtureOptions{editTenant: func(cfg *control.TenantConfig) {
		cfg.Routes["wide"] = manifest.Route{Targets: []manifest.Target{{Provider: "main", Model: "tiny", Context: 200_000}, {Provider: "spare", Model: "tiny", Context: 100_000}}}
	}})
	var l struct {
		Data []struct {
			ID      string
			Created int64
		}
		Models []struct {
			Slug   string
			Window *int64 `json:"context_window"`
			Text   string `json:"base_instructions"`
		}
	}
	resp := f.do(testRequest{endpoint: "models?client_version=0.169.0"})
	if err := json.Unmarshal([]byte(resp.body), &l); err != nil {
		t.Fatal(err)
	}
	if len(l.Data) != 4 || len(l.Models) != 4 || l.Data[0].Created <= 0 {
		t.Fatalf("%s", resp.body)
	}
	if m := l.Models[3]; m.Slug != "wide" || m.Window == nil || *m.Window != 100_000 || m.Text == "" || l.Models[0].Window != nil {
		t.Errorf("%s", resp.body)
	}
	if resp := f.do(testRequest{endpoint: "models"}); strings.Contains(resp.body, `"models"`) {
		t.Errorf("other clients get Codex's list: %s", resp.body)
	}
}
