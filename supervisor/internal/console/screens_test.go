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
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// TestScreensByRole has a letter for each of people: S shown, D denied, H hidden.
func TestScreensByRole(t *testing.T) {
	b := newBank(t).furnish()
	table := map[string]string{
		"overview": "SSSSSSHH", "latency": "SSSSSSHH", "tenant": "SSSSSSHH", "keys": "SSSSSSHH", "people": "SSSSSSHH", "policies": "SSSSSSHH",
		"routes": "SSSSSSHH", "gpus": "SSSSSSHH", "launch": "SSSSSSHH", "tenants": "SSSSSSSS", "cluster": "SSDDDDDD", "nodes": "SSDDDDDD",
		"requests": "SSSSDDHH", "request": "SSSHDDHH", "audit": "SSSDDSHH", "statements": "SSSDDSHH", "statement": "SSSDDSHH",
	}
	for i, who := range people {
		x := b.signIn(who)
		foreign := []string{"!confidential"}
		if i >= 2 {
			foreign = append(foreign, "!research", "!marketing", "!lending")
		}
		for _, s := range screens() {
			status := map[byte]int{'S': 200, 'D': 403, 'H': 404}[table[s.Name][i]]
			inert(t, x.want(status, x.page(s.Name+"?tenant=fraud&month="+b.month+"&request="+b.request), foreign...))
		}
		offered := regexp.MustCompile(`<a href="([a-z]+(?:\?tenant=\w+)?)" >`).FindAllStringSubmatch(x.send(x.page("tenants")).Body.String(), -1)
		if want := []int{12, 11, 11, 8, 7, 9, 11, 0}[i]; len(offered) != want {
			t.Errorf("%s is offered %d screens, want %d", who, len(offered), want)
		}
		for _, link := range offered {
			if name, _, _ := strings.Cut(link[1], "?"); i >= 2 || !screenNamed(name).ofTenant {
				x.want(200, x.page(name), foreign...) // whatever the navigation offers, without a tenant in the URL
			}
		}
	}
}

// inert fails if a page lacks its security headers, or has inline code or a URL that is not relative.
func inert(t *testing.T, w *httptest.ResponseRecorder) {
	t.Helper()
	if h := w.Header(); !strings.HasPrefix(h.Get("Content-Security-Policy"), "default-src 'none'") || h.Get("Cache-Control") != "no-store" {
		t.Errorf("headers: %v", h)
	}
	for _, tag := range regexp.MustCompile(`<[a-z][^>]*>`).FindAllString(w.Body.String(), -1) {
		if active.MatchString(tag) {
			t.Errorf("the page has %s", tag)
		}
	}
}

var active = regexp.MustCompile(`\s(style|on\w+)="|(href|src|action)="(/|\w+:)|^<(script>|style|evil)|ZgotmplZ`)

func TestInjection(t *testing.T) {
	const evil = `"><evil onclick="x" data-load="keys"></textarea><script>x</script>`
	b := newBank(t).furnish()
	r := b.served("fraud/scoring", time.Now(), 1, 0)
	r.User, r.Model, r.UpstreamModel = evil, evil, evil
	b.book(r)
	x := b.signIn("owner")
	x.want(200, x.form("create-key", "account", "scoring/backend", "env", "test", "label", evil, "reason", evil))
	x.want(303, x.form("create-grant", "to", "a@bank.example", "seconds", 60, "reason", evil))
	for _, name := range []string{"tenant", "keys", "people", "audit", "requests", "request?request=" + string(r.Request)} {
		inert(t, x.want(200, x.page(name), "&lt;evil"))
	}
	for _, a := range actions() {
		for _, r := range []*http.Request{x.page(address(a.Name, query("id", evil))), x.form(a.Name, "id", evil, "confirm", evil, "document", evil, "note", evil, "name", evil)} {
			w := x.send(r)
			if inert(t, w); w.Code >= 500 {
				t.Errorf("%s %s: %d", r.Method, a.Name, w.Code)
			}
		}
	}
}

func TestContentNeedsAGrantAndIsOnRecord(t *testing.T) {
	b := newBank(t).furnish()
	x, owner, page := b.signIn("admin"), b.signIn("owner"), "request?tenant=fraud&content=true&request="+b.request
	x.want(200, x.page(page), "!confidential")
	x.want(403, x.page(page+"&reason=ticket-7"), "!confidential")
	owner.want(303, owner.form("create-grant", "to", "admin@bank.example", "seconds", 3600, "reason", "help"))
	x.want(200, x.page(page+"&reason=ticket-8"), "confidential", "Route tried", "Stream")
	lured := x.page(page + "&reason=forged")
	lured.Header.Set("Sec-Fetch-Site", "cross-site")
	x.want(200, lured, "!confidential")
	owner.want(200, owner.page("audit?all=true&action=logs&actor=192.0.2.1"), "admin@bank.example", "ticket-7", "denied", "ticket-8", "!forged")
	var list wire.Grants
	b.do("owner", get("/tenants/fraud/grants"), &list)
	for _, g := range list.Grants {
		owner.want(303, owner.form("revoke-grant", "id", g.ID))
	}
	x.want(403, x.page(page+"&reason=ticket-8"), "!confidential")
}

func TestOverviewAndLatency(t *testing.T) {
	b := newBank(t)
	b.atNoon()
	var fraud []receipt.Receipt
	for n := range int64(100) {
		fraud = append(fraud, b.served("fraud/scoring", time.Now(), 3, 0))
		fraud[n].LatencyMS = 1100 - n
	}
	b.book(fraud...)
	b.book(b.served("marketing/assistant", time.Now().Add(-26*time.Hour), 70, 0), b.served("marketing/assistant", time.Now(), 500, 0))
	b.book(b.served("lending/assistant", time.Now().Add(-72*time.Hour), 9, 0))
	for who, want := range map[string]string{"admin": "5 marketing 8.00 0.70 3.00 920.00 101 {101 1050 1099 []}", "user": "1 fraud 3.00 0.00 3.00 400.00 100 {100 1050 1099 []}"} {
		var o wire.Overview
		var l wire.Latency
		b.do(who, get("/overview"), &o)
		b.do(who, get("/latency"), &l)
		s := o.Totals[0]
		if got := fmt.Sprintln(o.Tenants, o.Top[0].Tenant, s.Cost, s.CostBefore, s.BudgetUsed, s.Budget, s.Requests, l); got != want+"\n" {
			t.Errorf("as %s: %swant %s", who, got, want)
		}
	}
	if b.queries("lending") != 0 {
		t.Error("the worker of an idle tenant was woken")
	}
}

// atNoon moves all tenants to a time zone in which today does not end during the test.
func (b *bank) atNoon() {
	objects := b.Cluster.State().View().Objects(manifest.KindTenant)
	for i := range objects {
		spec := *objects[i].Spec.(*manifest.Tenant)
		spec.TimeZone, objects[i].Spec = fmt.Sprintf("Etc/GMT%+d", time.Now().UTC().Hour()-12), &spec
	}
	b.propose(&command.Apply{Upsert: objects})
}

func (b *bank) queries(id bulkhead.TenantID) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.asked[id]
}

// crowd adds n tenants, of which the first active have usage now.
func (b *bank) crowd(n, active int) {
	var objects []manifest.Object
	for i := range n {
		objects = append(objects, manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: fmt.Sprintf("t%05d", i)}, Spec: &manifest.Tenant{Owner: "o@bank.example", CostCenter: "CC"}})
	}
	for some := range slices.Chunk(objects, 2000) {
		b.propose(&command.Apply{Upsert: some})
	}
	for i, o := range objects[:active] {
		r := b.served(o.Name, time.Now(), int64(i*7919%1000), 0)
		r.Env, r.Account = "", ""
		b.CommitReceipts(b.t, r)
	}
}

func TestOverviewHasTheDearestTen(t *testing.T) {
	b := newBank(t)
	b.crowd(20, 0)
	b.atNoon()
	for i := range int64(20) {
		r := b.served(fmt.Sprintf("t%05d", i), time.Now(), i*7%20, 0)
		r.Env, r.Account = "", ""
		b.CommitReceipts(t, r)
	}
	var o wire.Overview
	b.do("admin", get("/overview"), &o)
	got := ""
	for _, s := range o.Top {
		got += s.Cost.String() + " "
	}
	if got != "0.19 0.18 0.17 0.16 0.15 0.14 0.13 0.12 0.11 0.10 " {
		t.Errorf("the costs are %s", got)
	}
}

func TestPlot(t *testing.T) {
	b := newBank(t)
	b.atNoon()
	b.book(b.served("fraud/scoring", time.Now().Add(-29*24*time.Hour), 100, 0), b.served("fraud/scoring", time.Now(), 350, 0))
	x := b.signIn("user")
	x.want(200, x.page("tenant"), "<span>4.00</span>", `x="0%" y="75%" width="2.4%" height="25%"`, `x="96.67%" y="12.5%" width="2.4%" height="87.5%" rx="2" class="today"`)
}

func TestPaging(t *testing.T) {
	b := newBank(t)
	b.crowd(60, 0)
	x := b.signIn("admin")
	x.want(200, x.page("tenants"), "fraud", "after=t00044", "!t00045")
	x.want(200, x.page("tenants?after=t00044"), "t00045", "t00059", "!fraud", "!Next page")
	x.want(200, x.page("tenants?search=rau"), "fraud", "!t000")
	x.want(200, x.page("audit?tenant=fraud&all=true&before=3"), `value="2"`, `!value="3"`)
	x.want(200, x.page("policies?skip=99"), "Previous page", "!thrift")
}

// BenchmarkOverview prints the CPU time of the first page on 10,000 tenants, and its compressed
// size with all assets.
func BenchmarkOverview(t *testing.B) {
	for _, active := range []int{500, 10_000} {
		t.Run(fmt.Sprint(active, " active"), func(t *testing.B) {
			b := newBank(t)
			b.crowd(10_000, active)
			x, size := b.signIn("admin"), 0
			for _, name := range slices.AppendSeq([]string{"overview"}, maps.Values(b.console.assets)) {
				r := x.page(name)
				r.Header.Set("Accept-Encoding", "gzip")
				size += x.want(200, r).Body.Len()
			}
			cpu := func() int64 {
				var u syscall.Rusage
				b.must(syscall.Getrusage(syscall.RUSAGE_SELF, &u))
				return u.Utime.Nano() + u.Stime.Nano()
			}
			start := cpu()
			for t.Loop() {
				x.want(200, x.page("overview"))
			}
			t.ReportMetric(float64(cpu()-start)/1e6/float64(t.N), "cpu-ms/op")
			t.ReportMetric(float64(size)/1e3, "kB")
		})
	}
}

func TestAmount(t *testing.T) {
	for in, want := range map[string]string{"": "0.00", "0.00000225": "0.0000023", "-123456.785": "-123,456.79", "90071992547409931.01": "90,071,992,547,409,931.01", "1e999999": "0.00"} {
		if got := amount(in); got != want {
			t.Errorf("amount(%q) = %s, want %s", in, got, want)
		}
	}
}

func TestPlotOfCents(t *testing.T) {
	b := newBank(t)
	b.atNoon()
	b.book(b.served("fraud/scoring", time.Now(), 5, 0))
	x := b.signIn("user")
	x.want(200, x.page("tenant"), "<span>0.05</span><span>0.025</span>")
}
