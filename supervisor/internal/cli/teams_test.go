package cli_test

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

func TestTeamsCSVRoundTrips(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	table := "team,project,owner,service,budget\nsearch,faq,sue@x.example,faq-bot,20.00\nsearch,faq,tom@x.example,crawler,\ncare,,ann@x.example,,\n"
	if out := s.mustRun("apply", "-f", s.tempFile("teams.csv", table), "--dry-run"); !strings.Contains(out, "6 created") {
		t.Errorf("dry run:\n%s", out)
	}
	s.mustRun("apply", "-f", s.tempFile("teams.csv", table))
	v := f.Cluster.State().View()
	search, _ := v.Tenant("search")
	budget := strings.TrimSuffix(search.Spec.Limits.Monthly.Cost.String(), ".00")
	if search.Spec.Owner != "sue@x.example" || budget != "20" || *search.Spec.Limits.Concurrency != 32 {
		t.Errorf("tenant %+v", search.Spec)
	}
	crawler, _, _ := v.Object(manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: "search", Project: "faq", Name: "crawler"})
	if crawler.Spec == nil || crawler.Spec.Summary() != "tom@x.example" {
		t.Errorf("service %+v", crawler)
	}
	back := s.mustRun("get", "teams", "-o", "csv")
	if !strings.HasPrefix(back,
		"team,project,owner,service,budget,cost_center,tier,environments\n"+
			"care,main,ann@x.example,,,care,,prod test sandbox\nsearch,faq,sue@x.example,,20") {
		t.Errorf("the table:\n%s", back)
	}
	if out := s.mustRun("apply", "-f", s.tempFile("back.csv", "\ufeff"+strings.ReplaceAll(back, ",", ";"))); !strings.Contains(out,
		"0 created, 0 updated, 0 pruned, 6 unchanged") {
		t.Errorf("applied again:\n%s", out)
	}
	fresh, other := startNode(t)
	fresh.mustRun("apply", "-f", fresh.tempFile("back.csv", back))
	if search, _ := other.Cluster.State().View().Tenant("search"); search.Spec.Owner != "sue@x.example" {
		t.Errorf("in a new cluster, the team's owner is %s", search.Spec.Owner)
	}
	// Fields that the table does not have stay unchanged.
	s.mustRun("apply", "-f", s.tempFile("more.yaml",
		"kind: Tenant\nmetadata: {name: care}\nspec: {owner: ann@x.example, cost_center: care, time_zone: Europe/Berlin}\n"))
	if out := s.mustRun("apply", "-f", s.tempFile("teams.csv", "Tenant,Environment,Tier\ncare,sandbox,dedicated\n")); !strings.Contains(out,
		"~ Tenant care\n    spec.tier: (none) -> \"dedicated\"\n0 created, 1 updated") {
		t.Errorf("one cell:\n%s", out)
	}
}

func TestTeamsCSVErrorsCiteEveryInvalidLine(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	s.mustFail(cli.ExitFailure, "write NAME:prod", "apply", "-f", s.tempFile("a.csv", "team,environments\ncare,qa\n"))
	s.mustFail(cli.ExitFailure, "did you mean budget?", "apply", "-f", s.tempFile("a.csv", "team,bugdet\na,1\n"))
	s.mustFail(cli.ExitFailure, "team: is missing", "apply", "-f", s.tempFile("a.csv", "project\na\n"))
	_, _, errs := s.run("apply", "-f",
		s.tempFile("a.csv",
			"team,owner,service,budget,env\na,nobody,bot,1,\nB C,o@x.example,bot,,\nd,o@x.example,,much,\ne,o@x.example,,,live\na,,bot,2,\n"))
	for _, want := range []string{"a.csv:2: spec.owner: ", "a.csv:3: metadata.name: ",
		"a.csv:4: budget: ", "a.csv:5: environments: ", "a.csv:6: budget: "} {
		if !strings.Contains(errs, want) {
			t.Errorf("want %q in\n%s", want, errs)
		}
	}
}
