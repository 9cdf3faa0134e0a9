package console

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

func TestEveryPageRendersOrIsDeniedAccordingToRole(t *testing.T) {
	// Each page has one letter per entry of testUsers: S is shown (200), D is denied (403), H is hidden (404).
	statusByLetter := map[byte]int{'S': 200, 'D': 403, 'H': 404}
	access := map[string]string{
		"overview":   "SSSSSSHH",
		"latency":    "SSSSSSHH",
		"tenant":     "SSSSSSHH",
		"keys":       "SSSSSSHH",
		"users":      "SSSSSSHH",
		"policies":   "SSSSSSHH",
		"models":     "SSSSSSHH",
		"routes":     "SSSSSSHH",
		"gpus":       "SSSSSSHH",
		"launch":     "SSSSSSHH",
		"tenants":    "SSSSSSSS",
		"cluster":    "SSDDDDDD",
		"nodes":      "SSDDDDDD",
		"requests":   "SSSSDDHH",
		"request":    "SSSHDDHH",
		"audit":      "SSSDDSHH",
		"statements": "SSSDDSHH",
		"statement":  "SSSDDSHH",
	}
	navigationLinkCounts := []int{13, 12, 12, 9, 8, 10, 12, 0}
	navigationLink := regexp.MustCompile(`<a href="([a-z]+)(?:\?tenant=\w+)?" >`)

	f := newFixture(t).withSampleData()
	for i, user := range testUsers {
		b := f.signIn(user)
		hasPlatformRole := platformRoles[user] != nil
		forbidden := []string{"!confidential"}
		if !hasPlatformRole {
			forbidden = append(forbidden, "!research", "!marketing", "!lending")
		}

		for _, pg := range pages {
			url := pg.Name + "?tenant=fraud&month=" + f.finalizedBillingMonth + "&request=" + f.sampleRequestID
			checkNoActiveContent(t, b.expect(statusByLetter[access[pg.Name][i]], b.newGetRequest(url), forbidden...))
		}

		// Every page in the navigation must work without a tenant in the URL.
		links := navigationLink.FindAllStringSubmatch(b.send(b.newGetRequest("tenants")).Body.String(), -1)
		if len(links) != navigationLinkCounts[i] {
			t.Errorf("%s has %d links in the navigation, want %d", user, len(links), navigationLinkCounts[i])
		}
		for _, link := range links {
			if name := link[1]; !hasPlatformRole || !pageOrDefault(name).needsTenant {
				b.expect(200, b.newGetRequest(name), forbidden...)
			}
		}
	}
}

var (
	htmlTagPattern = regexp.MustCompile(`<[a-z][^>]*>`)
	// unsafeTagPattern matches inline code, absolute URLs, injected tags and html/template's marker for a rejected value.
	unsafeTagPattern = regexp.MustCompile(`\s(style|on\w+)="|(href|src|action)="(/|\w+:)|^<(script>|style|evil)|ZgotmplZ`)
)

// checkNoActiveContent fails the test if a page lacks its security headers or has a tag that matches unsafeTagPattern.
func checkNoActiveContent(t *testing.T, w *httptest.ResponseRecorder) {
	t.Helper()
	header := w.Header()
	if !strings.HasPrefix(header.Get("Content-Security-Policy"), "default-src 'none'") || header.Get("Cache-Control") != "no-store" {
		t.Errorf("security headers are missing: %v", header)
	}
	for _, tag := range htmlTagPattern.FindAllString(w.Body.String(), -1) {
		if unsafeTagPattern.MatchString(tag) {
			t.Errorf("the page has the tag %s", tag)
		}
	}
}

func TestUserInputIsEscapedOnPagesAndForms(t *testing.T) {
	const evil = `"><evil onclick="x" data-load="keys"></textarea><script>x</script>`
	f := newFixture(t).withSampleData()
	request := f.successfulRequestUsageRecord("fraud/scoring", time.Now(), 1, 0)
	request.User = evil
	request.Model = evil
	request.UpstreamModel = evil
	f.recordRequests(request)

	b := f.signIn("owner")
	b.expect(200, b.newPostRequest("create-key", "account", "scoring/backend", "env", "test", "label", evil, "reason", evil))
	b.expect(303, b.newPostRequest("create-grant", "to", "a@bank.example", "seconds", 60, "reason", evil))
	for _, name := range []string{"tenant", "keys", "users", "audit", "requests", "request?request=" + string(request.Request)} {
		checkNoActiveContent(t, b.expect(200, b.newGetRequest(name), "&lt;evil"))
	}

	for _, action := range formActions {
		form := b.newGetRequest(pageURL(action.Name, buildQuery("id", evil)))
		submission := b.newPostRequest(action.Name, "id", evil, "confirm", evil, "document", evil, "note", evil, "name", evil)
		for _, r := range []*http.Request{form, submission} {
			w := b.send(r)
			checkNoActiveContent(t, w)
			if w.Code >= 500 {
				t.Errorf("%s %s: status %d", r.Method, action.Name, w.Code)
			}
		}
	}
}

func TestViewingPromptsRequiresAnAccessGrantAndIsAudited(t *testing.T) {
	f := newFixture(t).withSampleData()
	b, owner := f.signIn("admin"), f.signIn("owner")
	page := "request?tenant=fraud&content=true&request=" + f.sampleRequestID
	b.expect(200, b.newGetRequest(page), "!confidential")
	b.expect(403, b.newGetRequest(page+"&reason=ticket-7"), "!confidential")

	owner.expect(303, owner.newPostRequest("create-grant", "to", "admin@bank.example", "seconds", 3600, "reason", "help"))
	b.expect(200, b.newGetRequest(page+"&reason=ticket-8"), "confidential", "Failed attempt", "Stream", "500 &lt;out of memory&gt;")
	crossSite := b.newGetRequest(page + "&reason=forged")
	crossSite.Header.Set("Sec-Fetch-Site", "cross-site")
	b.expect(200, crossSite, "!confidential")
	owner.expect(200, owner.newGetRequest("audit?all=true&action=logs&actor=192.0.2.1"),
		"admin@bank.example", "ticket-7", "denied", "ticket-8", "!forged")

	list, err := f.clientOf("owner").ListGrants(t.Context(), "fraud")
	f.requireNoError(err)
	for _, grant := range list.Grants {
		owner.expect(303, owner.newPostRequest("revoke-grant", "id", grant.ID))
	}
	b.expect(403, b.newGetRequest(page+"&reason=ticket-8"), "!confidential")
}

func TestOverviewAndLatencyPagesIncludeOnlyTenantsVisibleToUser(t *testing.T) {
	f := newFixture(t)
	f.moveTenantsToTimeZoneWhereItIsNoon()
	now := time.Now()
	fraud := make([]receipt.Receipt, 100)
	for i := range fraud {
		fraud[i] = f.successfulRequestUsageRecord("fraud/scoring", now, 3, 0)
		fraud[i].LatencyMS = 1100 - int64(i)
	}
	f.recordRequests(fraud...)
	f.recordRequests(f.successfulRequestUsageRecord("marketing/assistant", now.Add(-26*time.Hour), 70, 0))
	f.recordRequests(f.successfulRequestUsageRecord("marketing/assistant", now, 500, 0))
	f.recordRequests(f.successfulRequestUsageRecord("lending/assistant", now.Add(-72*time.Hour), 9, 0))

	for user, want := range map[string]string{
		"admin": "tenants=5 top=marketing cost=8.00 before=0.70 budget=3.00/920.00 requests=101 latency={101 1050 1099 []}",
		"user":  "tenants=1 top=fraud cost=3.00 before=0.00 budget=3.00/400.00 requests=100 latency={100 1050 1099 []}",
	} {
		overview, err := f.clientOf(user).Overview(t.Context(), "")
		f.requireNoError(err)
		latency, err := f.clientOf(user).Latency(t.Context(), "")
		f.requireNoError(err)

		total := overview.Totals[0]
		got := fmt.Sprintf("tenants=%d top=%s cost=%s before=%s budget=%s/%s requests=%d latency=%v",
			overview.Tenants, overview.Top[0].Tenant, total.Cost, total.CostBefore, total.BudgetUsed, total.Budget, total.Requests, latency)
		if got != want {
			t.Errorf("as %s:\n got %s\nwant %s", user, got, want)
		}
	}
	if f.workerQueryCount("lending") != 0 {
		t.Error("the worker of an idle tenant was woken")
	}
}

func TestOverviewListsTheTenMostExpensiveTenants(t *testing.T) {
	f := newFixture(t)
	f.addTenants(20)
	f.moveTenantsToTimeZoneWhereItIsNoon()
	for i := range 20 {
		f.chargeTenant(numberedTenant(i), int64(i*7%20))
	}

	overview, err := f.clientOf("admin").Overview(t.Context(), "")
	f.requireNoError(err)
	var costs []string
	for _, spending := range overview.Top {
		costs = append(costs, spending.Cost.String())
	}
	if got, want := strings.Join(costs, " "), "0.19 0.18 0.17 0.16 0.15 0.14 0.13 0.12 0.11 0.10"; got != want {
		t.Errorf("costs = %s, want %s", got, want)
	}
}

func TestCostChartAxisMaximumIsRoundedUp(t *testing.T) {
	f := newFixture(t)
	f.moveTenantsToTimeZoneWhereItIsNoon()
	firstDay := time.Now().Add(-29 * 24 * time.Hour)
	f.recordRequests(f.successfulRequestUsageRecord("fraud/scoring", firstDay, 100, 0), f.successfulRequestUsageRecord("fraud/scoring", time.Now(), 350, 0))

	b := f.signIn("user")
	b.expect(200, b.newGetRequest("tenant"),
		"<span>4.00</span>",
		`x="0%" y="75%" width="2.4%" height="25%"`,
		`x="96.67%" y="12.5%" width="2.4%" height="87.5%" rx="2" class="today"`)
}

func TestChartAxisShowsFractionsOfACent(t *testing.T) {
	f := newFixture(t)
	f.moveTenantsToTimeZoneWhereItIsNoon()
	f.recordRequests(f.successfulRequestUsageRecord("fraud/scoring", time.Now(), 5, 0))

	b := f.signIn("user")
	b.expect(200, b.newGetRequest("tenant"), "<span>0.05</span><span>0.025</span>")
}

func TestLongListsArePaginated(t *testing.T) {
	f := newFixture(t)
	f.addTenants(60)
	b := f.signIn("admin")
	b.expect(200, b.newGetRequest("tenants"), "fraud", "after=t00044", "!t00045")
	b.expect(200, b.newGetRequest("tenants?after=t00044"), "t00045", "t00059", "!fraud", "!Next page")
	b.expect(200, b.newGetRequest("tenants?search=rau"), "fraud", "!t000")
	b.expect(200, b.newGetRequest("audit?tenant=fraud&all=true&before=3"), `value="2"`, `!value="3"`)
	b.expect(200, b.newGetRequest("policies?skip=99"), "Previous page", "!thrift")
}

// BenchmarkOverview reports the CPU time of the overview with 10,000 tenants, and its compressed size including
// all assets.
func BenchmarkOverview(b *testing.B) {
	for _, activeTenants := range []int{500, 10_000} {
		b.Run(fmt.Sprint(activeTenants, " active"), func(b *testing.B) {
			f := newFixture(b)
			f.addTenants(10_000)
			for i := range activeTenants {
				f.chargeTenant(numberedTenant(i), int64(i*7919%1000))
			}

			browser := f.signIn("admin")
			size := 0
			for _, url := range slices.AppendSeq([]string{"overview"}, maps.Values(f.console.assetURLs)) {
				r := browser.newGetRequest(url)
				r.Header.Set("Accept-Encoding", "gzip")
				size += browser.expect(200, r).Body.Len()
			}

			cpuNanos := func() int64 {
				var usage syscall.Rusage
				f.requireNoError(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
				return usage.Utime.Nano() + usage.Stime.Nano()
			}
			start := cpuNanos()
			for b.Loop() {
				browser.expect(200, browser.newGetRequest("overview"))
			}
			b.ReportMetric(float64(cpuNanos()-start)/1e6/float64(b.N), "cpu-ms/op")
			b.ReportMetric(float64(size)/1e3, "kB")
		})
	}
}

func TestFormatMoneyRoundsExactlyAndIgnoresHugeExponents(t *testing.T) {
	for in, want := range map[string]string{
		"":                     "0.00",
		"0.00000225":           "0.0000023",
		"-123456.785":          "-123,456.79",
		"90071992547409931.01": "90,071,992,547,409,931.01",
		"1e999999":             "0.00",
	} {
		if got := formatMoney(in); got != want {
			t.Errorf("formatMoney(%q) = %s, want %s", in, got, want)
		}
	}
}

func TestHealthTableDoesNotShowADeletedProviderAsServing(t *testing.T) {
	f := newFixture(t)
	provider := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindProvider, Name: "gone"}, Spec: &manifest.Provider{Adapter: "echo"}}
	f.propose(&command.Apply{Upsert: []manifest.Object{provider}})
	failed := f.successfulRequestUsageRecord("fraud/scoring", time.Now(), 0, 0)
	failed.Provider = "gone"
	failed.Outcome, failed.Status = bulkhead.Failed, 502
	f.recordRequests(failed)
	f.propose(&command.Apply{Delete: []manifest.Ref{provider.Ref}})

	admin, owner := f.signIn("admin"), f.signIn("owner")
	admin.expect(200, admin.newGetRequest("routes"), ">deleted<", "!>serving<")
	owner.expect(200, owner.newGetRequest("routes"), ">none served<", "!>serving<")
}

func TestNavigationListsTenantsForPlatformStaff(t *testing.T) {
	f := newFixture(t)
	admin, owner := f.signIn("admin"), f.signIn("owner")
	admin.expect(200, admin.newGetRequest("overview"), ">Tenants</a>")
	owner.expect(200, owner.newGetRequest("overview"), "!>Tenants</a>")
}
