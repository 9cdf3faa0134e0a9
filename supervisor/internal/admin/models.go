package admin

import (
	"context"
	"path"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/weights"
	"github.com/danielgtaylor/huma/v2"
)

// Models reports the status of hosted models.
type Models interface {
	// Models queries the node that runs the tenant. If outputOf names a model, the result includes the
	// recent output of that model's servers.
	Models(ctx context.Context, tenant bulkhead.TenantID, outputOf string) (wire.HostedModels, error)
}

// modelHandlers serves the operations on hosted models and their weights.
type modelHandlers struct {
	*handlerBase
	models      Models
	weightStore BlobStore
}

func (h *modelHandlers) register(api *API) {
	registerOperation(api, get("list-models", "/models"), h.authzResourceForModelList, h.listModels)
	// A model server may print prompts, so reading its output needs the same permission as reading the request
	// log.
	registerOperation(api, get("model-output", "/models/{model}/output"), h.authzResourceForServerOutput, h.showModelServerOutput)

	// This only stores a file. The Weights object that refers to it is applied like any other object.
	upload := put("upload-weights", "/weights/{name}/files/{sha256}")
	registerOperation(api, upload.withBinaryRequest("The file."), h.authzResourceForUpload, h.uploadWeights)
}

type listModelsInput struct {
	Tenant string `query:"tenant" required:"true" maxLength:"63"`
}

func (h *modelHandlers) authzResourceForModelList(_ context.Context, in *listModelsInput) (authz.Resource, error) {
	return h.authzResourceForTenant(in.Tenant)
}

func (h *modelHandlers) listModels(ctx context.Context, in *listModelsInput) (*response[wire.HostedModels], error) {
	return h.queryModels(ctx, in.Tenant, "")
}

type modelOutputInput struct {
	Model  string `path:"model" maxLength:"63"`
	Tenant string `query:"tenant" required:"true" maxLength:"63"`
}

func (h *modelHandlers) authzResourceForServerOutput(_ context.Context, in *modelOutputInput) (authz.Resource, error) {
	resource, err := h.authzResourceForTenant(in.Tenant)
	resource.Object = "output of the model " + in.Model
	return resource, err
}

func (h *modelHandlers) showModelServerOutput(ctx context.Context, in *modelOutputInput) (*response[wire.HostedModels], error) {
	return h.queryModels(ctx, in.Tenant, in.Model)
}

func (h *modelHandlers) queryModels(ctx context.Context, tenant, outputOf string) (*response[wire.HostedModels], error) {
	if h.models == nil {
		return nil, huma.Error501NotImplemented("this node hosts no models")
	}
	models, err := h.models.Models(ctx, bulkhead.TenantID(tenant), outputOf)
	if err != nil {
		return nil, h.toHTTPError("query hosted models", err)
	}
	return respond(models), nil
}

type uploadWeightsInput struct {
	Upload
	Name   string `path:"name" maxLength:"63"`
	SHA256 string `path:"sha256" pattern:"^[0-9a-f]{64}$"`
	Tenant string `query:"tenant" maxLength:"63" doc:"The tenant that owns the weights. Default: they are available to all tenants."`
	Size   int64  `query:"size" required:"true" minimum:"0" doc:"Size of the body in bytes."`
}

func (h *modelHandlers) authzResourceForUpload(_ context.Context, in *uploadWeightsInput) (resource authz.Resource, err error) {
	if in.Tenant != "" {
		resource, err = h.authzResourceForTenant(in.Tenant)
	}
	resource.Object = manifest.Ref{Kind: manifest.KindWeights, Tenant: bulkhead.TenantID(in.Tenant), Name: in.Name}.String()
	resource.After = manifest.WeightFile{SHA256: in.SHA256, Size: in.Size}
	return resource, err
}

// uploadWeights stores one file. If this node has it already, the handler responds without reading the body,
// so a client that waits for 100 Continue need not send it.
func (h *modelHandlers) uploadWeights(_ context.Context, in *uploadWeightsInput) (*noContent, error) {
	owner := weights.OwnerDir(bulkhead.TenantID(in.Tenant))
	if existing, err := h.weightStore.Open(path.Join(owner, in.SHA256)); err == nil {
		return nil, existing.Close()
	}

	digest, size, err := h.weightStore.Put(owner, in.Size, in.body)
	if err != nil && size <= in.Size {
		return nil, h.toHTTPError("store weights", err)
	}
	if digest != in.SHA256 || size != in.Size {
		return nil, problem.InvalidParam("sha256", "does not match the body: the file was changed during the upload")
	}
	return nil, nil
}
