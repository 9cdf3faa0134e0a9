package admin

import (
	"context"
	"net/http"
	"path"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/weights"
	"github.com/danielgtaylor/huma/v2"
)

type weightFileInput struct {
	Upload
	Name   string `path:"name" maxLength:"63"`
	SHA256 string `path:"sha256" pattern:"^[0-9a-f]{64}$"`
	Tenant string `query:"tenant" maxLength:"63" doc:"whose the model is; default: for all"`
	Size   int64  `query:"size" required:"true" minimum:"0" doc:"bytes of the body"`
}

// weightRoutes register how the files come that Weights name. These are applied as other objects.
func (a *API) weightRoutes() {
	upload := operation("upload-weights", http.MethodPut, "/weights/{name}/files/{sha256}", "Upload a file of a language model, unless this node has it")
	upload.RequestBody = &huma.RequestBody{Required: true, Content: map[string]*huma.MediaType{"application/octet-stream": {}}}
	guarded(a, upload, func(_ context.Context, in *weightFileInput) (m subject, err error) {
		if in.Tenant != "" {
			m, err = a.ofTenant(in.Tenant)
		}
		m.object = manifest.Ref{Kind: manifest.KindWeights, Tenant: bulkhead.TenantID(in.Tenant), Name: in.Name}.String()
		m.after = manifest.WeightFile{SHA256: in.SHA256, Size: in.Size}
		return m, err
	}, a.uploadWeights)
}

// uploadWeights stores one file. If this node has it, the answer comes before the body, which
// the client then need not send.
func (a *API) uploadWeights(_ context.Context, in *weightFileInput) (*struct{}, error) {
	owner := weights.OwnerDir(bulkhead.TenantID(in.Tenant))
	if f, err := a.cfg.Weights.Open(path.Join(owner, in.SHA256)); err == nil {
		return nil, f.Close()
	}
	digest, size, err := a.cfg.Weights.Put(owner, in.Size, in.body)
	if size > in.Size || err == nil && (digest != in.SHA256 || size != in.Size) {
		return nil, invalid("sha256", "is not that of the body: the file was changed while it was sent")
	}
	if err != nil {
		return nil, a.fail("store weights", err)
	}
	return nil, nil
}
