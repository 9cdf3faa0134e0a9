package manifest_test

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

func TestInvalidHostedModelObjectsAreRejected(t *testing.T) {
	sum := strings.Repeat("a", 64)
	for _, c := range []struct{ kind, spec, want string }{
		{"SliceClaim", `{}`, ""},
		{"SliceClaim", `{profile: 1g.18gb+me}`, ""},
		{"SliceClaim", `{profile: 1g.18gb, vram: 16GiB}`, "must have at most one of profile, vram and gpu"},
		{"SliceClaim", `{profile: 1G}`, "must be the name of a MIG profile"},
		{"SliceClaim", `{vram: 16GB}`, "is not a size"},
		{"SliceClaim", `{vram: "0"}`, "must be between 1 and"},
		{"SliceClaim", `{gpu: half}`, `"half" is not valid`},
		{"SliceClaim", `{cpu: -1}`, "must be between 1 and 1024 cores"},
		{"SliceClaim", `{memory: 1MiB}`, "must be between 67108864 and"},
		{"SliceClaim", `{exclusive_gpu: true}`, "requires a GPU"},
		{"Model", `{claim: c, engine: vllm, weights: w}`, ""},
		{"Model", `{claim: c, engine: command, command: [/bin/server]}`, ""},
		{"Model", `{engine: vllm, weights: w}`, "spec.claim"},
		{"Model", `{claim: c, engine: vllm}`, "spec.weights"},
		{"Model", `{claim: c, engine: tgi, weights: w}`, `"tgi" is not an engine`},
		{"Model", `{claim: c, engine: vllm, weights: w, port: 80}`, "command and port require"},
		{"Model", `{claim: c, engine: command, command: [server]}`, "must be an absolute path"},
		{"Model", `{claim: c, engine: command, command: [/a, "b\0"]}`, "no NUL byte"},
		{"Model", `{claim: c, engine: command, command: [/a], port: 65536}`, "must be between 1 and 65535"},
		{"Model", `{claim: c, engine: vllm, weights: w, min_ready: 2}`, "must be 0 or 1"},
		{"Model", `{claim: c, engine: vllm, weights: w, idle: {sleep_after: soon}}`, "spec.idle.sleep_after"},
		{"Weights", `{files: [{name: a.gguf, sha256: ` + sum + `, size: 1}]}`, ""},
		{"Weights", `{files: []}`, "must have 1 to 512 files"},
		{"Weights", `{files: [{name: a.bin, sha256: ` + sum + `, size: 1}]}`, `"a.bin" is invalid`},
		{"Weights", `{files: [{name: ../a.gguf, sha256: ` + sum + `, size: 1}]}`, "is invalid"},
		{"Weights", `{files: [{name: a.gguf, sha256: AB, size: 1}]}`, "must be 64 lowercase hex digits"},
		{"Weights", `{files: [{name: a.gguf, sha256: ` + sum + `, size: -1}]}`, "spec.files[0].size"},
	} {
		_, err := documents.Objects("x.yaml", strings.NewReader("kind: "+c.kind+"\nmetadata: {name: a, tenant: t}\nspec: "+c.spec+"\n"))
		if !matchesError(err, c.want) {
			t.Errorf("%s %s: %v, want %q", c.kind, c.spec, err, c.want)
		}
	}
}

// matchesError reports whether err contains want. An empty want matches only a nil error.
func matchesError(err error, want string) bool {
	if err == nil {
		return want == ""
	}
	return want != "" && strings.Contains(err.Error(), want)
}

// A hosted model must refer to an existing SliceClaim (its CPU and GPU reservation) and existing
// Weights, and must not have the name of a provider.
func TestHostedModelNeedsExistingWeightsClaimAndUniqueName(t *testing.T) {
	objects := withSealedCredentials(decode(t, sampleManifestYAML+`
---
kind: Model
metadata: {name: main, tenant: fraud}
spec: {claim: none, engine: vllm, weights: none}
`))
	var got []string
	for _, p := range manifest.Check(objects) {
		got = append(got, p.Field)
	}
	if strings.Join(got, " ") != "metadata.name spec.claim spec.weights" {
		t.Errorf("problems with %v", got)
	}
}
