package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// This example lists the tenants and handles an error response.
func Example() {
	node := startFakeNode()
	defer node.Close()

	api, err := client.New(client.Config{Addrs: []string{node.URL}, Token: "bha_example"})
	if err != nil {
		log.Print(err)
		return
	}
	ctx := context.Background()

	list, err := api.ListTenants(ctx, wire.TenantsQuery{Limit: 10})
	if err != nil {
		log.Print(err)
		return
	}
	for _, tenant := range list.Tenants {
		fmt.Println(tenant.Tenant, tenant.State)
	}

	_, err = api.SuspendTenant(ctx, "initech")
	if problem, ok := errors.AsType[*client.Problem](err); ok {
		fmt.Println(problem.Status, problem.Code)
	}

	// Output:
	// acme ok
	// globex suspended
	// 404 tenant_not_found
}

// startFakeNode stands in for the admin port of a node that has the tenants acme and globex.
func startFakeNode() *httptest.Server {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /admin/v1/tenants", func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"tenants": [{"tenant": "acme", "state": "ok"}, {"tenant": "globex", "state": "suspended"}]}`)
	})
	mux.HandleFunc("POST /admin/v1/tenants/initech/suspend", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		io.WriteString(w, `{"code": "tenant_not_found", "detail": "tenant \"initech\" was not found"}`)
	})
	return httptest.NewServer(mux)
}
