package admin_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
)

// permissionMatrixTokens holds the bearer token of each caller in the permission matrix, in column order. In this
// test the admin token may also read the tenants' request logs.
var permissionMatrixTokens = []string{admintest.Token, platformAdmin, platformAuditor, acmeOwner, acmePowerUser, acmeUser, tenantAuditor, globexOwner, userWithoutRole}

// authzOutcome is the expected authorization outcome of a request, such as allowed or denied.
type authzOutcome byte

const (
	allowed          authzOutcome = 'A'
	failsInHandler   authzOutcome = 'F' // authorized, but the handler fails with a status other than 403
	deniedByHandler  authzOutcome = 'R' // authorized, but the handler responds with 403 because of the key's owner
	denied           authzOutcome = 'D' // 403
	hiddenAsNotFound authzOutcome = 'H' // 404, because the caller may not know that the tenant exists
	unauthenticated  authzOutcome = 'U' // 401
)

func (v authzOutcome) reachesHandler() bool {
	return v == allowed || v == failsInHandler || v == deniedByHandler
}

// auditMode describes the audit events of an operation.
type auditMode int

const (
	auditedRead auditMode = iota // one audit event
	// an audit event before and one after the write, or one event if the request is not authorized
	auditedWrite
	unaudited       // no audit event
	publicUnaudited // no audit event and no authentication
)

// The audit logs that can receive the events of a request.
var (
	platformAuditLog         = []string{"platform"}
	acmeAuditLog             = []string{"tenant/acme"}
	spareTenantAuditLog      = []string{"tenant/spare"}
	platformAndAcmeAuditLogs = []string{"platform", "tenant/acme"}
)

// permissionTestCase is a request and its expected treatment for each caller.
type permissionTestCase struct {
	authzOutcomePerCaller string // one verdict for each of permissionMatrixTokens
	operation             string
	audit                 auditMode
	auditLogs             []string
	statusIfAllowed       int // expected HTTP status if the request is allowed

	method, path, body string
}

const (
	// ageRecipient is an age public key whose private key is unknown.
	ageRecipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
	sha256OfX    = "2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881"

	tenantBody    = `{"objects":[{"kind":"Tenant","metadata":{"name":"acme"},"spec":{"owner":"owner@bank.example","cost_center":"CC-9"}}]}`
	priceBookBody = `{"objects":[{"kind":"PriceBook","metadata":{"name":"default"},"spec":{"currency":"USD","prices":[]}}]}`
	refundBody    = `{"tenant":"acme","day":"2026-01-07","provider":"p","upstream_model":"m","kind":"refund","cost":"-1",
		"currency":"USD","evidence":"` + sha256OfX + `"}`
)

// permissionMatrix is written by hand from the definitions of the roles, so that it is independent of the
// rules in package access. Status 501 means that the caller was authorized, but the fixture lacks the
// component that serves the operation.
var permissionMatrix = []permissionTestCase{
	{"AAAAAAAAA", "whoami", unaudited, nil, 200, "GET", "/whoami", ""},
	{"AAAAAAAAA", "sign-in", publicUnaudited, nil, 200, "GET", "/sign-in", ""},
	{"AAADDDDDD", "status", unaudited, nil, 200, "GET", "/status", ""},
	{"AAADDDDDD", "cluster-status", unaudited, nil, 200, "GET", "/cluster", ""},

	{"AAAAAAAHH", "list-objects", auditedRead, acmeAuditLog, 200, "GET", "/objects?tenant=acme", ""},
	{"AAAHHHHHH", "list-objects", auditedRead, platformAuditLog, 200, "GET", "/objects?tenant=ghost", ""},
	{"AADADDDHH", "apply", auditedWrite, acmeAuditLog, 200, "POST", "/apply", applyRequestBody("Project", `"environments":{"test":{}}`)},
	{"AADDDDDHH", "apply", auditedWrite, acmeAuditLog, 200, "POST", "/apply", applyRequestBody("SliceClaim", `"cpu":1`)},
	{"AADADDDHH", "apply", auditedWrite, acmeAuditLog, 200,
		"POST", "/apply", applyRequestBody("Model", `"claim":"cpu","engine":"llama.cpp","weights":"tiny"`)},
	{"AADDDDDHH", "apply", auditedWrite, acmeAuditLog, 200,
		"POST", "/apply", applyRequestBody("Model", `"claim":"cpu","engine":"command","command":["/bin/sh"]`)},
	{"AADAADDHH", "apply", auditedWrite, acmeAuditLog, 200, "POST", "/apply", applyRequestBody("ServiceAccount", `"owner":"dev@bank.example"`)},
	{"AADADDDHH", "apply", auditedWrite, acmeAuditLog, 200,
		"POST", "/apply", applyRequestBody("Route", `"targets":[{"provider":"main","model":"x"}]`)},
	{"AADADDDHH", "apply", auditedWrite, acmeAuditLog, 200,
		"POST", "/apply", applyRequestBody("Provider", `"adapter":"openai","base_url":"https://up.example/v1"`)},
	{"AADDDDDHH", "apply", auditedWrite, acmeAuditLog, 200, "POST", "/apply", tenantBody},
	{"AADDDDDDD", "apply", auditedWrite, platformAuditLog, 200, "POST", "/apply", priceBookBody},
	{"AADADDDHH", "delete-object", auditedWrite, acmeAuditLog, 200, "DELETE", "/objects?kind=Route&tenant=acme&name=fast", ""},
	{"AADHHHHHH", "delete-object", auditedWrite, spareTenantAuditLog, 200, "DELETE", "/objects?kind=Tenant&name=spare", ""},
	{"AAAADDDAD", "sealing-key", auditedRead, platformAuditLog, 200, "GET", "/sealing-key", ""},

	{"AADADDDHH", "create-key", auditedWrite, acmeAuditLog, 201, "POST", "/keys", createKeyRequestBody("prod", "")},
	{"AADAADDHH", "create-key", auditedWrite, acmeAuditLog, 201, "POST", "/keys", createKeyRequestBody("test", "")},
	{"FADAAADHH", "create-key", auditedWrite, acmeAuditLog, 201, "POST", "/keys", createKeyRequestBody("test", `,"personal":true`)},
	{"FFDFDDDHH", "create-key", auditedWrite, acmeAuditLog, 422, "POST", "/keys", createKeyRequestBody("prod", `,"personal":true`)},
	{"AADADDDHH", "rotate-key", auditedWrite, acmeAuditLog, 201, "POST", "/keys/{prod-key}/rotate", ""},
	{"AADAADDHH", "rotate-key", auditedWrite, acmeAuditLog, 201, "POST", "/keys/{test-key}/rotate", ""},
	{"ARDRRADHH", "rotate-key", auditedWrite, acmeAuditLog, 201, "POST", "/keys/{personal-key}/rotate", ""},
	{"AADADDDHH", "revoke-key", auditedWrite, acmeAuditLog, 200, "POST", "/keys/{prod-key}/revoke", ""},
	{"AADAADDHH", "revoke-key", auditedWrite, acmeAuditLog, 200, "POST", "/keys/{test-key}/revoke", ""},
	{"AADAAADHH", "revoke-key", auditedWrite, acmeAuditLog, 200, "POST", "/keys/{personal-key}/revoke", ""},
	{"AADADDDHH", "suspend-key", auditedWrite, acmeAuditLog, 200, "POST", "/keys/{prod-key}/suspend", ""},
	{"AADAADDHH", "suspend-key", auditedWrite, acmeAuditLog, 200, "POST", "/keys/{personal-key}/suspend", ""},
	{"AADAADDHH", "resume-key", auditedWrite, acmeAuditLog, 200, "POST", "/keys/{test-key}/resume", ""},
	{"AADADDDHH", "revoke-keys", auditedWrite, acmeAuditLog, 200,
		"POST", "/keys/revoke", `{"tenant":"acme","project":"web","service_account":"bot"}`},
	{"AAAAAAAHH", "list-keys", auditedRead, acmeAuditLog, 200, "GET", "/keys?tenant=acme", ""},
	{"AAAAAAAHH", "key-rotations", auditedRead, acmeAuditLog, 200, "GET", "/keys/rotations?tenant=acme", ""},
	{"AADADDDHH", "pass-launch", auditedWrite, acmeAuditLog, 204, "POST", "/launches", `{"tenant":"acme","project":"web"}`},
	{"AAAADDAHH", "list-orphans", auditedRead, acmeAuditLog, 200, "GET", "/orphans?tenant=acme", ""},
	{"AAAAAAAAA", "unwrap-key", publicUnaudited, nil, 404, "POST", "/unwrap", `{"token":"made up"}`},

	{"AAAAAAAHH", "usage-report", auditedRead, acmeAuditLog, 200, "GET", "/usage?tenant=acme", ""},
	{"AAAADDAHH", "list-statements", auditedRead, acmeAuditLog, 200, "GET", "/statements?tenant=acme", ""},
	{"FFFFDDFHH", "get-statement", auditedRead, acmeAuditLog, 404, "GET", "/statements/acme/2026-01", ""},
	{"AADDDDDHH", "correct-charge", auditedWrite, acmeAuditLog, 204, "POST", "/corrections", refundBody},
	{"AAAAAAAHH", "limits", auditedRead, acmeAuditLog, 200, "GET", "/limits?tenant=acme", ""},
	{"AAAAAAAHH", "list-effective-prices", auditedRead, acmeAuditLog, 200, "GET", "/prices/effective?tenant=acme", ""},
	{"AAAAAAAHH", "list-prices", auditedRead, acmeAuditLog, 200, "GET", "/prices?tenant=acme", ""},
	{"AAAAAAAHH", "watch-activity", auditedRead, acmeAuditLog, 200, "GET", "/activity?tenant=acme", ""},
	{"AAAAAAAHH", "usage-explain", auditedRead, acmeAuditLog, 200, "GET", "/usage/explain?tenant=acme&from=month&to=month", ""},
	{"AAAAAAAHH", "usage-digest", auditedRead, acmeAuditLog, 200, "GET", "/tenants/acme/digest", ""},
	{"AAAAAAAHH", "list-alerts", auditedRead, acmeAuditLog, 200, "GET", "/alerts?tenant=acme", ""},
	{"FFDFFDDHH", "test-alert-rule", auditedWrite, acmeAuditLog, 404, "POST", "/alert-rules/none/test?tenant=acme", ""},
	{"FFDDDDDDD", "test-alert-rule", auditedWrite, platformAuditLog, 404, "POST", "/alert-rules/none/test", ""},
	{"FFDFFDDHH", "ack-alert", auditedWrite, acmeAuditLog, 404, "POST", "/tenants/acme/alerts/none/ack", ""},
	{"AADADDDHH", "apply", auditedWrite, acmeAuditLog, 200,
		"POST", "/apply", applyRequestBody("AlertRule", `"format":"slack","url":"https://hooks.example/x"`)},
	{"AADDDDDHH", "apply", auditedWrite, acmeAuditLog, 200,
		"POST", "/apply", applyRequestBody("AlertRule", `"format":"slack","url":"https://hooks.example/x","allow_private":true`)},
	{"ADDADDDHH", "logs", auditedRead, acmeAuditLog, 200, "GET", "/logs?tenant=acme", ""},
	{"ADDADDDHH", "logs", auditedRead, acmeAuditLog, 200, "GET", "/logs?tenant=acme&grep=falcon", ""},
	{"ADDADDDHH", "logs", auditedRead, acmeAuditLog, 200, "GET", "/logs?tenant=acme&env=prod", ""},
	{"ADDAADDHH", "logs", auditedRead, acmeAuditLog, 200, "GET", "/logs?tenant=acme&env=test", ""},
	{"FDDFDDDHH", "get-receipt", auditedRead, acmeAuditLog, 404, "GET", "/receipts/acme/req_1", ""},
	{"AAAAAAAHH", "list-available-models", auditedRead, acmeAuditLog, 200, "GET", "/available-models?tenant=acme", ""},
	{"AAAAAAAHH", "list-models", auditedRead, acmeAuditLog, 200, "GET", "/models?tenant=acme", ""},
	{"ADDAADDHH", "model-output", auditedRead, acmeAuditLog, 200, "GET", "/models/tiny/output?tenant=acme", ""},
	{"ADDADDDHH", "create-grant", auditedWrite, acmeAuditLog, 201,
		"POST", "/tenants/acme/grants", `{"to":"guest@bank.example","reason":"x","expires_in":60}`},
	{"AAAADDAHH", "list-grants", auditedRead, acmeAuditLog, 200, "GET", "/tenants/acme/grants", ""},
	{"ADDADDDHH", "revoke-grant", auditedWrite, acmeAuditLog, 204, "DELETE", "/tenants/acme/grants/{grant}", ""},
	{"AAADDDDDD", "list-tenants", unaudited, nil, 200, "GET", "/tenants", ""},
	{"AAAAAAAHH", "overview", auditedRead, acmeAuditLog, 200, "GET", "/overview?tenant=acme", ""},
	{"AAAAAAAHH", "latency", auditedRead, acmeAuditLog, 200, "GET", "/latency?tenant=acme", ""},
	{"FFFFFFFHH", "show-worker", auditedRead, acmeAuditLog, 501, "GET", "/tenants/acme/worker", ""},
	{"FFFFFFFFD", "console-link", auditedWrite, platformAuditLog, 501, "POST", "/console/links", ""},
	{"AAADDDDDD", "follow-requests", auditedRead, platformAuditLog, 200, "GET", "/requests/follow", ""},
	{"AAADDDDDD", "list-requests", auditedRead, platformAuditLog, 200, "GET", "/requests", ""},
	{"AADDDDDHH", "suspend-tenant", auditedWrite, acmeAuditLog, 200, "POST", "/tenants/acme/suspend", ""},
	{"AADDDDDHH", "resume-tenant", auditedWrite, acmeAuditLog, 200, "POST", "/tenants/acme/resume", ""},

	{"AADDDDDHH", "erase-tenant", auditedWrite, platformAndAcmeAuditLogs, 200, "POST", "/tenants/acme/erasure", `{}`},
	{"FFDDDDDHH", "cancel-erasure", auditedWrite, platformAndAcmeAuditLogs, 404, "DELETE", "/tenants/acme/erasure", ""},
	{"AADDDDDHH", "hold-tenant", auditedWrite, platformAndAcmeAuditLogs, 200, "POST", "/tenants/acme/hold", `{"hold":true}`},
	{"AAADDDDDD", "list-erasures", auditedRead, platformAuditLog, 200, "GET", "/erasures", ""},
	{"AAAADDAHH", "show-erasure", auditedRead, acmeAuditLog, 200, "GET", "/tenants/acme/erasure", ""},
	{"FFFFDDFHH", "show-certificate", auditedRead, acmeAuditLog, 404, "GET", "/tenants/acme/certificate", ""},
	{"FDDFDDDHH", "export-tenant", auditedRead, acmeAuditLog, 501, "GET", "/tenants/acme/export?recipient=" + ageRecipient, ""},
	{"FDDFDDDHH", "confirm-export", auditedWrite, acmeAuditLog, 409,
		"POST", "/tenants/acme/export", `{"sha256":"` + strings.Repeat("ab", 32) + `"}`},

	{"FFFFDDFHH", "audit", auditedRead, acmeAuditLog, 501, "GET", "/audit?tenant=acme", ""},
	{"FFFDDDDDD", "audit", auditedRead, platformAuditLog, 501, "GET", "/audit", ""},
	{"FFFFDDFHH", "verify-audit", auditedRead, acmeAuditLog, 501, "GET", "/audit/verify?tenant=acme", ""},
	{"FFFDDDDDD", "verify-audit", auditedRead, platformAuditLog, 501, "GET", "/audit/verify", ""},
	{"FFFFDDFHH", "export-audit", auditedRead, acmeAuditLog, 501, "GET", "/audit/export?tenant=acme", ""},
	{"FFFDDDDDD", "export-audit", auditedRead, platformAuditLog, 501, "GET", "/audit/export", ""},
	{"FFFFDDFFD", "audit-key", auditedRead, platformAuditLog, 501, "GET", "/audit/key", ""},

	{"AADDDDDDD", "create-join-token", auditedWrite, platformAuditLog, 201, "POST", "/cluster/tokens", `{}`},
	{"AADDDDDDD", "drain-node", auditedWrite, platformAuditLog, 200, "POST", "/cluster/nodes/n2/drain", `{}`},
	{"AADDDDDDD", "transfer-leadership", auditedWrite, platformAuditLog, 200, "POST", "/cluster/transfer", `{}`},
	{"AADDDDDDD", "remove-node", auditedWrite, platformAuditLog, 204, "DELETE", "/cluster/nodes/n3", ""},
	{"AADDDDDHH", "renew-log", auditedWrite, acmeAuditLog, 200, "POST", "/tenants/acme/renew", ""},
	{"AADDDDDDD", "save-snapshot", auditedRead, platformAuditLog, 200, "GET", "/cluster/snapshot", ""},
	{"AADDDDDDD", "drill-snapshot", auditedWrite, platformAuditLog, 200, "POST", "/cluster/snapshot/drill", "snapshot"},
	{"FFDDDDDDD", "rekey-cluster", auditedWrite, platformAuditLog, 501, "POST", "/cluster/rekey", ""},
	{"AADDDDDDD", "restore-snapshot", auditedWrite, platformAuditLog, 200, "PUT", "/cluster/snapshot", "snapshot"},
	{"FFDDDDDDD", "save-shares", auditedWrite, platformAuditLog, 501,
		"POST", "/cluster/shares/escrow", `{"recipient":"` + ageRecipient + `"}`},
	{"FFDDDDDDD", "restore-shares", auditedWrite, platformAuditLog, 501, "PUT", "/cluster/shares", `{"sealed":"AA=="}`},
	{"AAADDDDDD", "list-plugins", auditedRead, platformAuditLog, 200, "GET", "/plugins", ""},
	{"AADDDDDDD", "add-plugin", auditedWrite, platformAuditLog, 200, "PUT", "/plugins/new", elfMagic},
	{"FFDDDDDDD", "remove-plugin", auditedWrite, platformAuditLog, 404, "DELETE", "/plugins/old", ""},
	{"AAADDDDDD", "list-gpus", auditedRead, platformAuditLog, 200, "GET", "/gpus", ""},
	{"AAAAAAAHH", "list-slices", auditedRead, acmeAuditLog, 200, "GET", "/slices?tenant=acme", ""},
	{"AADDDDDDD", "plan-slices", auditedWrite, platformAuditLog, 200, "POST", "/slices/plan", applyRequestBody("SliceClaim", `"cpu":1`)},
	{"AADDDDDHH", "upload-weights", auditedWrite, acmeAuditLog, 204, "PUT", "/weights/new/files/" + sha256OfX + "?size=1&tenant=acme", "x"},
}

// applyRequestBody returns an apply request that creates an object named "new" in acme.
func applyRequestBody(kind, spec string) string {
	project := ""
	if kind == "ServiceAccount" {
		project = `"project":"web",`
	}
	return fmt.Sprintf(`{"objects":[{"kind":%q,"metadata":{"tenant":"acme",%s"name":"new"},"spec":{%s}}]}`, kind, project, spec)
}

func createKeyRequestBody(env, extraFields string) string {
	return fmt.Sprintf(`{"tenant":"acme","project":"web","env":%q,"service_account":"bot"%s}`, env, extraFields)
}

func TestPermissionMatrixCoversEveryOperation(t *testing.T) {
	routes := newFixture(t).routesByOperation()
	covered := map[string]bool{}
	for _, row := range permissionMatrix {
		covered[row.operation] = true
		if route := routes[row.operation]; !row.matchesRoute(route) {
			t.Errorf("%s %s does not match the route %q of operation %s", row.method, row.path, route, row.operation)
		}
	}
	for operation, route := range routes {
		if !covered[operation] {
			t.Errorf("operation %s (%s) has no row in permissionMatrix", operation, route)
		}
	}
}

// matchesRoute reports whether the row's request matches a route of the form "METHOD /path/{param}".
func (row *permissionTestCase) matchesRoute(route string) bool {
	path, _, _ := strings.Cut(row.path, "?")
	method, pattern, _ := strings.Cut(route, " ")
	matchesSegment := func(segment, pattern string) bool { return segment == pattern || strings.HasPrefix(pattern, "{") }
	return method == row.method && slices.EqualFunc(strings.Split(path, "/"), strings.Split(pattern, "/"), matchesSegment)
}

func TestEveryOperationIsAuthorizedAndAudited(t *testing.T) {
	f := newMultiTenantFixture(t)
	for _, row := range permissionMatrix {
		row.check(f, "invalid-token", unauthenticated)
		for i, token := range permissionMatrixTokens {
			// Creating a fixture is the expensive part, so one is used until a request changes its state.
			if changedState := row.check(f, token, authzOutcome(row.authzOutcomePerCaller[i])); changedState {
				f = newMultiTenantFixture(t)
			}
		}
	}
}

// check sends the row's request with token and checks its status, audit events and side effects.
func (row *permissionTestCase) check(f *fixture, token string, want authzOutcome) (changedState bool) {
	f.t.Helper()
	name := fmt.Sprintf("%s %s %s as %s", row.method, row.path, row.body, token)
	if row.audit == publicUnaudited {
		want = allowed
	}

	ctx, disconnect := context.WithCancel(f.t.Context())
	defer disconnect()
	if row.operation == "follow-requests" {
		disconnect() // The stream lasts until the client disconnects.
	}
	index := f.view().Index()
	resp := f.withToken(token).doContext(ctx, row.method, row.path, row.body)
	changedState = f.view().Index() != index

	if !row.acceptsStatus(want, resp.status) {
		f.t.Errorf("%s: got %v, want verdict %c", name, resp, want)
	}
	if got, wantEvents := f.takeAuditEventSummaries(), row.expectedEvents(want); !slices.Equal(got, wantEvents) {
		f.t.Errorf("%s: audit events = %q, want %q", name, got, wantEvents)
	}
	mayChangeState := want.reachesHandler() && row.audit == auditedWrite
	if changedState && !mayChangeState {
		f.t.Errorf("%s: a command was committed", name)
	}
	if calls := f.membership.Calls(); !want.reachesHandler() && len(calls) > 0 {
		f.t.Errorf("%s: membership calls = %q, want none", name, calls)
	}
	return changedState
}

func (row *permissionTestCase) acceptsStatus(want authzOutcome, status int) bool {
	switch want {
	case allowed:
		return status == row.statusIfAllowed
	case failsInHandler:
		return status >= 400 && status != 403
	case denied, deniedByHandler:
		return status == 403
	case hiddenAsNotFound:
		return status == 404
	default:
		return status == 401
	}
}

// expectedEvents returns the audit events for a verdict, in the format of takeAuditEventSummaries.
func (row *permissionTestCase) expectedEvents(want authzOutcome) []string {
	if want == unauthenticated {
		return nil
	}
	result := "denied"
	switch want {
	case allowed:
		result = "done"
	case failsInHandler:
		result = "failed"
	}

	var events []string
	for _, log := range row.auditLogs {
		if row.audit == auditedWrite && want.reachesHandler() {
			events = append(events, log+" intent "+row.operation+" pending", log+" outcome "+row.operation+" "+result)
		} else {
			events = append(events, log+" single "+row.operation+" "+result)
		}
	}
	return events
}
