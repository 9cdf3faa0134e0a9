package admin_test

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

func TestObjectsAreListedWithoutSecrets(t *testing.T) {
	var list wire.Objects
	resp := newAcmeFixture(t).get("/objects?tenant=acme")
	resp.decode(&list)
	if len(list.Objects) != 5 || strings.Contains(resp.body, "sealed") {
		t.Errorf("got %s, want five objects without sealed credentials", resp.body)
	}
}

func TestObjectsAreFilteredByExactKindAndName(t *testing.T) {
	f := newAcmeFixture(t)
	var byName, byPattern wire.Objects
	f.get("/objects?kind=routes&name=org/fast").decode(&byName)
	if len(byName.Objects) != 1 || byName.Objects[0].Spec.(*manifest.Route).Targets[0].Provider != "main" {
		t.Errorf("got %+v, want the route org/fast", byName.Objects)
	}
	f.get("/objects?name=.*").decode(&byPattern)
	if len(byPattern.Objects) != 0 {
		t.Errorf("the name was treated as a pattern: %+v", byPattern.Objects)
	}
	f.expect(422, "GET", "/objects?kind=nope", nil)
	f.expect(422, "GET", "/objects?nmae=x", nil)
}

func TestOnlyUnreferencedObjectsCanBeDeleted(t *testing.T) {
	f := newAcmeFixture(t)
	f.expect(409, "DELETE", "/objects?kind=Provider&tenant=acme&name=main", nil).mustContain("Route acme/org/fast")
	f.expect(404, "DELETE", "/objects?kind=Route&tenant=acme&name=other", nil)

	f.clearRecordedEventsAndCalls()
	f.expect(200, "DELETE", "/objects?kind=Route&tenant=acme&name=org/fast", nil)
	f.checkAPIWaitedForConfigOfTenants("acme")
}
