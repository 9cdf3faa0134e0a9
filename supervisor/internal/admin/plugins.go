package admin

import (
	"bufio"
	"context"
	"debug/elf"
	"fmt"
	"io"
	"os"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// maxPluginBytes limits the size of a plugin binary.
const maxPluginBytes = 256 << 20

// pluginHandlers serves the operations that register provider plugins.
type pluginHandlers struct {
	*handlerBase
	store       BlobStore
	checkPlugin func(name, digest string, binary *os.File) error
}

func (h *pluginHandlers) register(api *API) {
	add := put("add-plugin", "/plugins/{name}")
	registerOperation(api, add.withBinaryRequest(fmt.Sprintf("A static Linux binary of at most %d bytes.", maxPluginBytes)),
		h.authzResourceForAdd, h.addPlugin)

	registerOperation(api, get("list-plugins", "/plugins"), authzResourceFuncForPlatform[noInput]("plugins"), h.listPlugins)
	registerOperation(api, del("remove-plugin", "/plugins/{name}"), h.authzResourceForRemove, h.removePlugin)
}

type addPluginInput struct {
	Upload
	Name string `path:"name" maxLength:"63"`
}

type removePluginInput struct {
	WriteInput
	Name string `path:"name" maxLength:"63"`
}

func pluginRef(name string) manifest.Ref { return manifest.Ref{Kind: manifest.KindPlugin, Name: name} }

func (h *pluginHandlers) authzResourceForAdd(_ context.Context, in *addPluginInput) (authz.Resource, error) {
	return h.authzResourceForPlugin(in.Name), nil
}

func (h *pluginHandlers) authzResourceForRemove(_ context.Context, in *removePluginInput) (authz.Resource, error) {
	return h.authzResourceForPlugin(in.Name), nil
}

// authzResourceForPlugin returns the resource to authorize and audit for a request that acts on one plugin, with the
// hash of its current binary. The hash of an upload is not known yet; addPlugin adds it to the final audit
// event.
func (h *pluginHandlers) authzResourceForPlugin(name string) authz.Resource {
	resource := authz.Resource{Object: string(manifest.KindPlugin) + " " + name}
	if plugin, ok := storedSpec(h.stateSnapshot(), pluginRef(name)).(*manifest.Plugin); ok {
		resource.Before = map[string]string{"sha256": plugin.SHA256}
	}
	return resource
}

func (h *pluginHandlers) listPlugins(context.Context, *noInput) (*response[wire.Plugins], error) {
	plugins := []wire.RegisteredPlugin{}
	for _, object := range h.stateSnapshot().Objects(manifest.KindPlugin) {
		plugin := object.Spec.(*manifest.Plugin)
		plugins = append(plugins, wire.RegisteredPlugin{Name: object.Name, SHA256: plugin.SHA256, Size: plugin.Size})
	}
	return respond(wire.Plugins{Plugins: plugins}), nil
}

// addPlugin stores the binary before it registers the plugin, so that a worker can start the plugin as soon
// as it is configured with it.
func (h *pluginHandlers) addPlugin(ctx context.Context, in *addPluginInput) (*response[wire.RegisteredPlugin], error) {
	if !bulkhead.ValidName(in.Name) {
		return nil, problem.InvalidParam("name", "is not valid; "+manifest.NameHint)
	}
	plugin, err := h.storeBinary(in.body)
	if err != nil {
		return nil, h.toHTTPError("store plugin", err)
	}
	authz.CallerFrom(ctx).SetAuditAfter(plugin)

	// Until the plugin is registered, its binary is unreferenced and must be protected from deletion.
	err = h.store.Pin(func() error { return h.checkAndRegister(ctx, in, plugin) })
	if err != nil {
		return nil, err
	}
	return respond(wire.RegisteredPlugin{Name: in.Name, SHA256: plugin.SHA256, Size: plugin.Size}), nil
}

// storeBinary stores body if it is an ELF file within the size limit, and returns its hash and size.
func (h *pluginHandlers) storeBinary(body io.Reader) (*manifest.Plugin, error) {
	binary := bufio.NewReader(body)
	magic, err := binary.Peek(len(elf.ELFMAG))
	if string(magic) != elf.ELFMAG {
		// Drain the body, because a client that is still sending would not see the response.
		_, _ = io.Copy(io.Discard, io.LimitReader(binary, maxPluginBytes))
		return nil, bulkhead.NewError(bulkhead.CodeInvalidPlugin, "The file is not a Linux executable (ELF).").WithCause(err)
	}

	digest, size, err := h.store.Put("", maxPluginBytes, binary)
	if size > maxPluginBytes {
		return nil, bulkhead.NewError(bulkhead.CodePluginTooLarge, fmt.Sprintf("A plugin can have at most %d bytes.", maxPluginBytes))
	}
	if err != nil {
		return nil, err
	}
	return &manifest.Plugin{SHA256: digest, Size: size}, nil
}

// checkAndRegister registers a stored binary as a plugin if it can run on this node.
func (h *pluginHandlers) checkAndRegister(ctx context.Context, in *addPluginInput, plugin *manifest.Plugin) error {
	const action = "add plugin"
	// Opening fails if the same binary belonged to a plugin that was removed during the upload.
	binary, err := h.store.Open(plugin.SHA256)
	if err != nil {
		return h.toHTTPError(action, err)
	}
	defer binary.Close()
	if err := h.checkPlugin(in.Name, plugin.SHA256, binary); err != nil {
		return h.toHTTPError(action, bulkhead.NewError(bulkhead.CodeInvalidPlugin, "The plugin cannot run: "+err.Error()+"."))
	}

	cmd := &command.Apply{Upsert: []manifest.Object{{Ref: pluginRef(in.Name), Spec: plugin}}}
	_, err = h.commitAndAwaitEnforcement(ctx, action, in.commandID, cmd, h.stateSnapshot().Tenants()...)
	return err
}

func (h *pluginHandlers) removePlugin(ctx context.Context, in *removePluginInput) (*noContent, error) {
	cmd := &command.Apply{Delete: []manifest.Ref{pluginRef(in.Name)}}
	_, err := h.commitAndAwaitEnforcement(ctx, "remove plugin", in.commandID, cmd, h.stateSnapshot().Tenants()...)
	return nil, err
}
