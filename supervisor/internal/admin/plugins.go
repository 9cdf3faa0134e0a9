package admin

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/danielgtaylor/huma/v2"
)

// maxPlugin is the maximum size of a plugin binary in bytes.
const maxPlugin = 256 << 20

type pluginInput struct {
	WriteInput
	Name string `path:"name" maxLength:"63"`
}

type pluginUpload struct {
	Upload
	Name string `path:"name" maxLength:"63"`
}

func (a *API) pluginRoutes() {
	guarded(a, operation("list-plugins", http.MethodGet, "/plugins", "List registered adapters"), ofPlatform[struct{}]("plugins"), a.listPlugins)
	upload := operation("add-plugin", http.MethodPut, "/plugins/{name}", "Upload an adapter's binary and register it by its SHA-256")
	upload.RequestBody = &huma.RequestBody{
		Required:    true,
		Description: fmt.Sprintf("a static Linux binary of at most %d bytes", maxPlugin),
		Content:     map[string]*huma.MediaType{"application/octet-stream": {}},
	}
	guarded(a, upload, func(_ context.Context, in *pluginUpload) (subject, error) { return a.ofPlugin(in.Name), nil }, a.addPlugin)
	guarded(a, operation("remove-plugin", http.MethodDelete, "/plugins/{name}", "Remove an adapter that no provider uses"),
		func(_ context.Context, in *pluginInput) (subject, error) { return a.ofPlugin(in.Name), nil }, a.removePlugin)
}

// ofPlugin returns the subject of a request about one plugin. The hash of an uploaded
// binary is not known yet; addPlugin adds it to the event.
func (a *API) ofPlugin(name string) subject {
	m := subject{object: string(manifest.KindPlugin) + " " + name}
	if digest := a.digestOf(manifest.Ref{Kind: manifest.KindPlugin, Name: name}); digest != "" {
		m.before = map[string]string{"sha256": digest}
	}
	return m
}

func (a *API) listPlugins(context.Context, *struct{}) (*reply[wire.Plugins], error) {
	out := answer(wire.Plugins{Plugins: []wire.RegisteredPlugin{}})
	for _, o := range a.cfg.Cluster.State().View().Objects(manifest.KindPlugin) {
		out.Body.Plugins = append(out.Body.Plugins, wire.RegisteredPlugin{Name: o.Name, SHA256: o.Spec.(*manifest.Plugin).SHA256, Size: o.Spec.(*manifest.Plugin).Size})
	}
	return out, nil
}

// addPlugin stores the binary first and registers it second: a worker that learns of
// the plugin must find the binary.
func (a *API) addPlugin(ctx context.Context, in *pluginUpload) (*reply[wire.RegisteredPlugin], error) {
	if !bulkhead.ValidName(in.Name) {
		return nil, invalid("name", "must be 1 to 63 of a-z, 0-9 and inner hyphens")
	}
	p, err := a.storePlugin(in.body)
	if err != nil {
		return nil, a.fail("store plugin", err)
	}
	cmd := &command.Apply{Upsert: []manifest.Object{{Ref: manifest.Ref{Kind: manifest.KindPlugin, Name: in.Name}, Spec: &p}}}
	noteAfter(ctx, p)
	err = a.cfg.Plugins.Pin(func() error {
		f, err := a.cfg.Plugins.Open(p.SHA256)
		if err != nil { // it was that of a plugin which is gone now
			return a.fail("add plugin", err)
		}
		defer f.Close()
		if err := a.cfg.TryPlugin(in.Name, p.SHA256, f); err != nil {
			return a.fail("add plugin", bulkhead.NewError(bulkhead.CodeInvalidPlugin, "The plugin cannot run: "+err.Error()+"."))
		}
		_, err = a.propose(ctx, "add plugin", in.op(), cmd, a.cfg.Cluster.State().View().Tenants()...)
		return err
	})
	if err != nil {
		return nil, err
	}
	return answer(wire.RegisteredPlugin{Name: in.Name, SHA256: p.SHA256, Size: p.Size}), nil
}

func (a *API) storePlugin(body io.Reader) (p manifest.Plugin, err error) {
	binary := bufio.NewReader(body)
	if magic, err := binary.Peek(4); string(magic) != "\x7fELF" {
		_, _ = io.Copy(io.Discard, io.LimitReader(binary, maxPlugin)) // a client that still sends would not see the answer
		return p, bulkhead.NewError(bulkhead.CodeInvalidPlugin, "The file is not a Linux executable (ELF).").WithCause(err)
	}
	p.SHA256, p.Size, err = a.cfg.Plugins.Put("", maxPlugin, binary)
	if p.Size > maxPlugin {
		return p, bulkhead.NewError(bulkhead.CodePluginTooLarge, fmt.Sprintf("A plugin has at most %d bytes.", maxPlugin))
	}
	return p, err
}

func (a *API) removePlugin(ctx context.Context, in *pluginInput) (*struct{}, error) {
	ref := manifest.Ref{Kind: manifest.KindPlugin, Name: in.Name}
	_, err := a.propose(ctx, "remove plugin", in.op(), &command.Apply{Delete: []manifest.Ref{ref}}, a.cfg.Cluster.State().View().Tenants()...)
	return nil, err
}

func (a *API) digestOf(ref manifest.Ref) string {
	if o, _, ok := a.cfg.Cluster.State().View().Object(ref); ok {
		return o.Spec.(*manifest.Plugin).SHA256
	}
	return ""
}
