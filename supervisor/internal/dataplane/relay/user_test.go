package relay

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/gateway"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// fakeTokens implements gateway.Tokens for one user of the tenant acme.
type fakeTokens struct{ node *node }

const userToken = "e30.e30.c2ln"

func (p fakeTokens) Authenticate(context.Context, string) (gateway.Identity, error) {
	m := &control.User{Project: "chat", Env: "prod", Account: "bot", Owner: "ann@x.example", ExpiresAt: time.Now().Add(time.Hour).UnixMilli()}
	route := p.node.table.Tenant("acme")
	return gateway.Identity{
		Tenant: "acme", Key: "user_0123456789abcdef", Rev: route.Rev(),
		TenantSuspended: route.Suspended(), ExpiresAt: m.ExpiresAt, User: m,
	}, nil
}

func TestUserIdentityReachesWorkerFromAnyNode(t *testing.T) {
	runOverTLSAndPlainNetworks(t, testUserIdentity)
}

func testUserIdentity(t *testing.T, network testNetwork) {
	c := newCluster(t, network, nil)
	c.nodes["n1"].workers.setHandler("acme", func(w http.ResponseWriter, r *http.Request) {
		d, err := control.ParseRequestMeta(r.Header)
		if err != nil || d.User == nil {
			http.Error(w, fmt.Sprint(d, err), http.StatusInternalServerError)
			return
		}
		io.WriteString(w, string(d.Key)+" "+d.User.Owner+" "+d.User.Project)
	})
	for _, id := range []string{"n1", "n2", "n3"} {
		c.nodes[id].roundTrip(t, postWith(userToken, "{}"), 200, "user_0123456789abcdef ann@x.example chat")
	}
}

// A tenant that is being erased rejects client requests but still serves admin queries. This also holds for
// requests through a node that has not applied the erasure yet.
func TestTenantBeingErasedRejectsClientRequestsButServesAdminQueries(t *testing.T) {
	runOverTLSAndPlainNetworks(t, testRequestsDuringTenantErasure)
}

func testRequestsDuringTenantErasure(t *testing.T, network testNetwork) {
	c := newCluster(t, network, nil)
	c.nodes["n1"].workers.setHandler("acme", func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, "served") })
	c.nodes["n2"].roundTrip(t, postWith(userToken, "{}"), 200, "served")
	c.nodes["n3"].lagging.Store(true)
	c.apply(&command.BeginErasure{ID: "e1", Tenant: "acme", Reason: "left", By: "admin@x.example"})
	for _, id := range []string{"n1", "n2", "n3"} {
		c.nodes[id].roundTrip(t, postWith(userToken, "{}"), 403, "tenant_suspended")
	}
	for _, id := range []string{"n1", "n2"} {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		_, release, err := c.nodes[id].router.Query(ctx, bulkhead.TenantID("acme"))
		if err != nil {
			t.Errorf("query at %s: %v", id, err)
		} else {
			release()
		}
		cancel()
	}
}
