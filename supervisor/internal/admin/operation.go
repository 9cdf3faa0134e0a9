package admin

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"reflect"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/danielgtaylor/huma/v2"
)

// Media types of bodies that are not a single JSON value.
const (
	mediaTypeBinary    = "application/octet-stream"
	mediaTypeJSONLines = "application/x-ndjson"
)

// operation is the route and the media types of one operation. Its description is in operationGroups.
type operation struct{ huma.Operation }

// newOperation returns an operation with the default limits. id is also the action in the rules of
// package access and in audit events. Every method other than GET is audited as a write.
func newOperation(id, method, path string) operation {
	return operation{huma.Operation{
		OperationID:     id,
		Method:          method,
		Path:            basePath + path,
		MaxBodyBytes:    1 << 20,
		BodyReadTimeout: 30 * time.Second,
		Errors:          []int{http.StatusUnauthorized, http.StatusUnprocessableEntity, http.StatusInternalServerError},
	}}
}

func get(id, path string) operation  { return newOperation(id, http.MethodGet, path) }
func post(id, path string) operation { return newOperation(id, http.MethodPost, path) }
func put(id, path string) operation  { return newOperation(id, http.MethodPut, path) }
func del(id, path string) operation  { return newOperation(id, http.MethodDelete, path) }

// withStatusCreated makes the operation respond with 201 on success.
func (op operation) withStatusCreated() operation {
	op.DefaultStatus = http.StatusCreated
	return op
}

// withBinaryRequest documents that the request body is a file.
func (op operation) withBinaryRequest(description string) operation {
	op.RequestBody = &huma.RequestBody{Required: true, Description: description, Content: map[string]*huma.MediaType{mediaTypeBinary: {}}}
	return op
}

// withBinaryResponse documents that the response body is a file.
func (op operation) withBinaryResponse(description string) operation {
	return op.withResponse(description, mediaTypeBinary, nil)
}

// withJSONLines documents that the response is a stream of JSON objects, one per line.
func (op operation) withJSONLines(description string, line *huma.Schema) operation {
	return op.withResponse(description, mediaTypeJSONLines, line)
}

func (op operation) withResponse(description, mediaType string, schema *huma.Schema) operation {
	content := map[string]*huma.MediaType{mediaType: {Schema: schema}}
	op.Responses = map[string]*huma.Response{"200": {Description: description, Content: content}}
	return op
}

// schemaOf adds T to the schemas of the OpenAPI document and returns a reference to it.
func schemaOf[T any](api *API) *huma.Schema {
	return api.huma.OpenAPI().Components.Schemas.Schema(reflect.TypeFor[T](), true, "")
}

// registerOperation registers an operation behind authorization and auditing.
func registerOperation[I, O any](api *API, op operation, describe authz.DescribeFunc[I], handler func(context.Context, *I) (*O, error)) {
	documentOperation(&op.Operation)
	authz.Register(api.guard, api.huma, op.Operation, describe, handler)
}

// authzResourceFuncForPlatform returns an authz.DescribeFunc for an operation that acts on the installation as a whole
// instead of on a tenant. object names the resource in audit events.
func authzResourceFuncForPlatform[I any](object string) authz.DescribeFunc[I] {
	return func(context.Context, *I) (authz.Resource, error) {
		return authz.Resource{Object: object}, nil
	}
}

// response is the output of an operation that returns JSON.
type response[T any] struct{ Body T }

func respond[T any](body T) *response[T] { return &response[T]{Body: body} }

// noInput is the input of an operation without parameters, and noContent the output of an operation
// that responds with 204.
type (
	noInput   = struct{}
	noContent = struct{}
)

// tenantFilterInput is the input of a list that can be restricted to one tenant.
type tenantFilterInput struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"Default: all tenants that the caller may see."`
}

// tenantReadInput is the input of a read whose path names a tenant.
type tenantReadInput struct {
	Tenant string `path:"tenant" maxLength:"63"`
}

// tenantWriteInput is the input of a write whose path names a tenant.
type tenantWriteInput struct {
	WriteInput
	Tenant string `path:"tenant" maxLength:"63"`
}

// bodyInput is the input of a write with a JSON body.
type bodyInput[T any] struct {
	WriteInput
	Body T
}

// tenantBodyInput is the input of a write with a JSON body whose path names a tenant.
type tenantBodyInput[T any] struct {
	WriteInput
	Tenant string `path:"tenant" maxLength:"63"`
	Body   T
}

// WriteInput is embedded in the input of every write. It is exported because huma fills only exported
// embedded fields.
type WriteInput struct {
	IdempotencyKey string `header:"Idempotency-Key" minLength:"8" maxLength:"100" pattern:"^[!-~]+$" doc:"Identifies this write. Repeating it with the same key has no further effect. Default: a random key."`

	// commandID identifies the write in the state machine, which applies each ID only once.
	commandID string
}

var _ huma.Resolver = (*WriteInput)(nil)

// Resolve implements huma.Resolver. It derives the command ID from the idempotency key and the caller's
// identity, so that a user cannot read or block another user's write by reusing its key.
func (w *WriteInput) Resolve(ctx huma.Context) []error {
	if w.IdempotencyKey == "" {
		w.commandID = randomCommandID()
		return nil
	}
	principal := authz.CallerFrom(ctx.Context()).Principal
	w.commandID = "admin-" + hashID(16, "bulkhead/write", principal.Method, principal.Issuer, principal.Subject, w.IdempotencyKey)
	return nil
}

// randomCommandID returns the ID for a command that must be applied again if its request is repeated.
func randomCommandID() string { return "admin-" + rand.Text() }

// subcommandID returns the ID of one step of a write that consists of several commands.
func subcommandID(commandID, step string) string {
	return "admin-" + hashID(16, "bulkhead/part", commandID, step)
}

// hashID returns the first size bytes of the SHA-256 of domain and parts, in hexadecimal. domain keeps
// IDs of different types apart.
func hashID(size int, domain string, parts ...string) string {
	hash := sha256.New()
	hash.Write([]byte(domain))
	for _, part := range parts {
		hash.Write([]byte("\x00" + part))
	}
	return hex.EncodeToString(hash.Sum(nil)[:size])
}
