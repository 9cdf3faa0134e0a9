package demo

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

func findApplication(t *testing.T, keyVariable string) Application {
	t.Helper()
	for _, app := range Applications() {
		if app.KeyVariable() == keyVariable {
			return app
		}
	}
	t.Fatalf("there is no application with the key %s", keyVariable)
	return Application{}
}

func TestHistoryCoversClosedMonthAndHasIncidentTodayOnAnyDate(t *testing.T) {
	app := findApplication(t, "RESEARCH_ANALYST_KEY")
	for now, closedMonth := range map[string]string{
		"2027-01-01T00:00:05+09:00": "2026-11", // December is not closed yet.
		"2027-01-03T23:59:00Z":      "2026-11",
		"2027-01-04T00:01:00Z":      "2026-12",
		"2027-03-31T12:00:00-07:00": "2027-02",
		"2028-02-29T08:00:00+05:30": "2028-01",
	} {
		at, err := time.Parse(time.RFC3339, now)
		if err != nil {
			t.Fatal(err)
		}
		requestsByDay := map[string]int{}
		for _, request := range app.history("key", at) {
			day := request.At.Format(time.DateOnly)
			requestsByDay[day]++
			if request.At.After(at) || day < closedMonth {
				t.Fatalf("at %s, there is a request at %s", now, request.At)
			}
		}
		if requestsByDay[closedMonth+"-01"] == 0 || requestsByDay[at.Format(time.DateOnly)] < incidentRequests {
			t.Errorf("at %s, the history lacks the start of %s or today's incident: %v", now, closedMonth, requestsByDay)
		}
	}
}

func TestHistoryIsBusiestOnWorkdayAfternoonsAndHasFewFailures(t *testing.T) {
	app := findApplication(t, "ENGINEERING_AGENT_KEY")
	history := app.history("key", time.Date(2027, 3, 8, 0, 0, 0, 0, time.UTC))
	count := func(matches func(r *control.SimulatedRequest) bool) (n int) {
		for i := range history {
			if matches(&history[i]) {
				n++
			}
		}
		return n
	}
	during := func(day time.Weekday, hour int) int {
		return count(func(r *control.SimulatedRequest) bool { return r.At.Weekday() == day && r.At.Hour() == hour })
	}

	peak, night, weekend := during(time.Tuesday, 13), during(time.Tuesday, 3), during(time.Sunday, 13)
	if peak < 5*night || peak < 5*weekend {
		t.Errorf("got %d requests at the peak, %d at night and %d on the weekend", peak, night, weekend)
	}
	failures := count(func(r *control.SimulatedRequest) bool { return r.Failure != "" })
	if failures == 0 || failures > len(history)/50 {
		t.Errorf("%d of %d requests fail", failures, len(history))
	}
}

// companyWith returns the state after applying the demo's manifests and then the given ones.
func companyWith(t *testing.T, changes string) *state.View {
	t.Helper()
	company, err := Manifests()
	if err != nil {
		t.Fatal(err)
	}
	changed, err := documents.Objects("changes.yaml", strings.NewReader(changes))
	if err != nil {
		t.Fatal(err)
	}
	s := state.New()
	for i, objects := range [][]manifest.Object{company, changed} {
		raw, err := state.Encode(&command.Apply{Upsert: objects}, strconv.Itoa(i), time.Now())
		if err != nil {
			t.Fatal(err)
		}
		envelope, err := state.Decode(raw)
		if err == nil {
			_, err = s.Apply(uint64(i+1), envelope)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return s.View()
}

func TestLiveTrafficStopsIfItsRouteLeadsToRealProvider(t *testing.T) {
	const openAI = "kind: Provider\nmetadata: {name: openai}\nspec: {preset: openai}\n"
	app := findApplication(t, "SUPPORT_CHATBOT_KEY")
	for changes, want := range map[string]bool{
		"": true,
		`---
kind: Route
metadata: {name: chat-small}
spec: {targets: [{provider: simulated-cloud, model: small}, {provider: openai, model: gpt-5}]}`: false,
		`---
kind: Route
metadata: {name: chat-small, tenant: support}
spec: {targets: [{provider: openai, model: gpt-5}]}`: false,
		`---
kind: Provider
metadata: {name: simulated-cloud}
spec: {preset: openai}`: false,
		`---
kind: Policy
metadata: {name: moderation}
spec: {check: {provider: openai, model: omni-moderation-latest}}`: false,
	} {
		if got := isSimulated(companyWith(t, openAI+changes), app.Tenant, app.model); got != want {
			t.Errorf("isSimulated = %t after applying\n%s", got, changes)
		}
	}
}

func TestHostTimeZoneFallsBackToUTC(t *testing.T) {
	for tz, want := range map[string]string{"Asia/Tokyo": "Asia/Tokyo", "": "UTC", "Local": "UTC", ":/etc/localtime": "UTC", "No/Where": "UTC"} {
		t.Setenv("TZ", tz)
		if got := hostTimeZone(); got != want {
			t.Errorf("with TZ=%s, the time zone is %q, want %q", tz, got, want)
		}
	}
}
