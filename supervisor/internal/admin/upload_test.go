package admin_test

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// elfMagic is the shortest file that is accepted as a plugin.
const elfMagic = "\x7fELF"

func TestIdenticalPluginBinariesAreStoredOnce(t *testing.T) {
	f := newFixture(t)
	binary := elfMagic + strings.Repeat("x", 1<<20)
	upload := func(name string) (plugin wire.RegisteredPlugin) {
		f.withBinaryBody().expect(200, "PUT", "/plugins/"+name, binary).decode(&plugin)
		return plugin
	}

	plugin := upload("special")
	info, err := os.Stat(filepath.Join(f.PluginDir, plugin.SHA256))
	requireNoError(t, err)
	if info.Mode() != 0o500 || info.Size() != int64(len(binary)) || plugin.Size != info.Size() || len(plugin.SHA256) != 64 {
		t.Errorf("plugin %+v is stored with mode %v and size %d", plugin, info.Mode(), info.Size())
	}
	upload("special")
	if twin := upload("twin"); twin.SHA256 != plugin.SHA256 {
		t.Errorf("the same binary has the hashes %s and %s", plugin.SHA256, twin.SHA256)
	}

	f.expect(204, "DELETE", "/plugins/special", nil)
	f.expect(404, "DELETE", "/plugins/special", nil)
	f.withBinaryBody().expect(422, "PUT", "/plugins/script", "#!/bin/sh\n")
	f.withBinaryBody().expect(422, "PUT", "/plugins/Bad", binary)

	var list wire.Plugins
	f.get("/plugins").decode(&list)
	if len(list.Plugins) != 1 || list.Plugins[0].Name != "twin" {
		t.Errorf("plugins = %+v, want only twin", list.Plugins)
	}
	if files, err := os.ReadDir(f.PluginDir); err != nil || len(files) != 1 {
		t.Errorf("plugin directory = %v, %v; want one file", files, err)
	}
}

func TestPluginInUseCannotBeDeletedDirectlyOrByApplyWithPrune(t *testing.T) {
	const provider = "kind: Provider\nmetadata: {name: p}\nspec: {adapter: special, base_url: \"https://x.example\"}\n"
	f := newFixture(t)
	f.withBinaryBody().expect(200, "PUT", "/plugins/special", elfMagic)
	f.apply(provider)

	f.expect(409, "DELETE", "/plugins/special", nil)
	if applied := f.applyRequest(wire.Apply{Objects: f.parseManifest(provider), Prune: true}); len(applied.Pruned) != 0 {
		t.Errorf("pruned %v, although manifests do not manage plugins", applied.Pruned)
	}
}

func TestUploadedModelWeightsAreStoredOnlyForTheirTenant(t *testing.T) {
	const content = "\x02\x00\x00\x00\x00\x00\x00\x00{}" // an empty safetensors file
	f := newAcmeFixture(t).withBinaryBody()
	sum := fmt.Sprintf("%x", sha256.Sum256([]byte(content)))
	path := fmt.Sprintf("/weights/tiny/files/%s?size=%d&tenant=", sum, len(content))

	f.expect(404, "PUT", path+"ghost", content)
	f.expect(422, "PUT", path+"acme", "other content")
	f.expect(204, "PUT", path+"acme", content)
	f.expect(204, "PUT", path+"acme", content)

	_, err := os.Stat(filepath.Join(f.WeightsDir, "acme", sum))
	requireNoError(t, err)
	if owners, err := os.ReadDir(f.WeightsDir); err != nil || len(owners) != 1 {
		t.Errorf("weights directory = %v, %v; want only acme", owners, err)
	}
}
