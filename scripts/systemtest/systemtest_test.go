package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestMutationTestPatchesStillMatchTheSourceCode(t *testing.T) {
	for _, m := range mutants {
		if _, err := m.writeOverlay("../..", t.TempDir()); err != nil {
			t.Errorf("%s: %v", m.name, err)
		}
		command, _, _ := strings.Cut(m.testArgs, " ")
		if !slices.ContainsFunc(systemTests, func(test systemTest) bool { return test.name == command }) {
			t.Errorf("%s: unknown test %q", m.name, command)
		}
	}
}

func TestChaosFaultsHaveUniqueNamesAndCanBeSelectedByName(t *testing.T) {
	for _, f := range allFaults {
		if f.checkAvailable != nil {
			continue
		}
		selected, err := selectFaults(&options{selectedCaseNames: f.name})
		if err != nil || len(selected) != 1 || selected[0].name != f.name || selected[0].inject == nil {
			t.Errorf("-only %s selects %v, %v", f.name, selected, err)
		}
	}
	for _, only := range []string{"unknown", "upgrade"} { // The fault "upgrade" needs a second build (flag -other).
		if _, err := selectFaults(&options{selectedCaseNames: only}); err == nil {
			t.Errorf("-only %s was accepted", only)
		}
	}
}

func TestGeneratedTenantYAMLContainsConfiguredTierPluginAndLimit(t *testing.T) {
	h := &harness{providerURL: "http://10.77.77.13:9001"}
	for _, tenant := range clusterChaosTenants() {
		manifests := h.chaosTenantManifests(tenant)
		for text, want := range map[string]bool{
			"tier: dedicated": tenant.dedicated,
			"plugin: true":    tenant.usesPlugin,
			"tokens:":         tenant.tokenLimit > 0,
		} {
			if strings.Contains(manifests, text) != want {
				t.Errorf("%s: contains %q is not %t:\n%s", tenant.name, text, want, manifests)
			}
		}
	}
}

func TestLimitCheckDetectsOneRequestAdmittedTooManyOrTooFew(t *testing.T) {
	const requests = 1000
	tokenLimit := limitCase{allowedRequests: 40}
	tokenLimitWithAborts := limitCase{allowedRequests: 40, abortSomeRequests: true}
	requestLimit := limitCase{allowedRequests: 100, countsRequests: true}

	for _, c := range []struct {
		name   string
		limit  limitCase
		served int64
		change func(*burstCounts)
		valid  bool
	}{
		{"exact", tokenLimit, 40, nil, true},
		{"one too many", tokenLimit, 41, nil, false},
		{"one too few", tokenLimit, 39, nil, false},
		{"neither served nor rejected", tokenLimit, 40, func(x *burstCounts) { x.otherErrors = 1 }, false},
		{"bypassed the limits", tokenLimit, 40, func(x *burstCounts) { x.admittedRequests = 39 }, false},
		{"received but not logged", tokenLimit, 40, func(x *burstCounts) { x.servedRequests = 39 }, false},
		{"one interrupted request", tokenLimitWithAborts, 39, func(x *burstCounts) { x.interruptedRequests = 1 }, true},
		{"one too few without interruption", tokenLimitWithAborts, 39, nil, false},
		{"requests: exact", requestLimit, 100, nil, true},
		{"requests: one too many", requestLimit, 101, nil, false},
		{"requests: one too few", requestLimit, 99, nil, false},
	} {
		counts := burstCounts{
			clientOK: c.served, clientRejected: requests - c.served, providerCalls: c.served, providerCompleted: c.served,
			admittedRequests: c.served, servedRequests: c.served, loggedTokens: c.served * burstTokensPerRequest,
		}
		if c.change != nil {
			c.change(&counts)
		}
		if err := c.limit.check(counts, requests); (err == nil) != c.valid {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

func TestLongestOutageIncludesTimeBeforeFirstAndAfterLastSuccess(t *testing.T) {
	for _, c := range []struct {
		name           string
		seconds        []int64
		from, to, want int64
	}{
		{"steady", []int64{1, 2, 3, 4}, 1, 4, 1},
		{"in the middle", []int64{1, 2, 9, 10}, 2, 10, 7},
		{"at the start", []int64{5, 6}, 1, 6, 4},
		{"at the end", []int64{1, 2}, 1, 9, 7},
		{"no times", nil, 1, 9, 8},
		{"unsorted", []int64{9, 1, 2}, 1, 9, 7},
		{"outside the period", []int64{0, 5, 90}, 4, 6, 1},
	} {
		var times []time.Time
		for _, s := range c.seconds {
			times = append(times, time.Unix(s, 0))
		}
		if got := longestGap(times, time.Unix(c.from, 0), time.Unix(c.to, 0)); got != time.Duration(c.want)*time.Second {
			t.Errorf("%s: %s, want %d s", c.name, got, c.want)
		}
	}
}

const sampleEvent = "data: {\"x\":1}\n\n"

func TestTruncatedResponseBodiesAreDetectedAsIncomplete(t *testing.T) {
	for _, c := range []struct {
		body         string
		stream, want bool
	}{
		{sampleEvent + "data: [DONE]\n\n", true, true},
		{sampleEvent, true, false},
		{sampleEvent + "data: {\"error\":{\"code\":\"commit_unavailable\"}}\n\n", true, false},
		{sampleEvent + "data: [DO", true, false},
		{"", true, false},
		{`{"a":1}`, false, true},
		{`{"a":`, false, false},
	} {
		if isCompleteBody([]byte(c.body), c.stream) != c.want {
			t.Errorf("%q: want %t", c.body, c.want)
		}
	}
}

func TestClientRecordsRequestIDEvenIfChatStreamBreaksOff(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("X-Request-Id", "req_1")
		if strings.Contains(string(body), `"stream":true`) {
			io.WriteString(w, sampleEvent)
			w.(http.Flusher).Flush()
			panic(http.ErrAbortHandler)
		}
		io.WriteString(w, `{"ok":true}`)
	}))
	defer server.Close()
	tenant := &chaosTenant{name: "t", apiKey: "k"}

	req, err := sendChat(t.Context(), server.Client(), server.URL, tenant, true)
	if err == nil || req.Complete || req.ID != "req_1" || req.Status != http.StatusOK {
		t.Errorf("broken stream: %+v, %v", req, err)
	}
	req, err = sendChat(t.Context(), server.Client(), server.URL, tenant, false)
	if err != nil || !req.Served() || req.ID != "req_1" {
		t.Errorf("complete response: %+v, %v", req, err)
	}
}
