package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

// modelDir creates a temporary directory with the given files.
func modelDir(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// tinySafetensorsFile returns the content of a 1 MiB safetensors file.
func tinySafetensorsFile() string {
	const header = `{"a":{"dtype":"U8","shape":[1048576],"data_offsets":[0,1048576]}}`
	return string(rune(len(header))) + strings.Repeat("\x00", 7) + header + strings.Repeat("x", 1<<20)
}

func TestModelWeightsUploadSkipsFilesThatTheServerAlreadyHas(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	s.mustRun("apply", "-f",
		s.tempFile("acme.yaml", "kind: Tenant\nmetadata: {name: acme}\nspec: {owner: owner@bank.example, cost_center: CC-1}\n"))
	dir := modelDir(t, map[string]string{"model.safetensors": tinySafetensorsFile(), "config.json": "{}"})
	s.isTerminal = true
	add := func() string {
		t.Helper()
		status, out, errs := s.run("weights", "add", "tiny", dir, "--tenant", "acme", "--reason", "a test")
		if status != cli.ExitOK || !strings.Contains(out, "acme") || !strings.Contains(out, "2 files, 1 MiB") {
			t.Fatalf("add: %d\n%s%s", status, out, errs)
		}
		return errs
	}
	// Each of the two files has two progress bars: hashing and uploading.
	if errs := add(); strings.Count(errs, "] 100 %\n") != 4 {
		t.Errorf("progress: %q", errs)
	}
	if errs := add(); strings.Count(errs, "] 100 %\n") != 2 {
		t.Errorf("files that the node already has were sent again: %q", errs)
	}
	s.isTerminal = false
	stored, err := os.ReadDir(filepath.Join(f.WeightsDir, "acme"))
	if err != nil || len(stored) != 2 {
		t.Errorf("stored %v, %v", stored, err)
	}
	expectRows(t, s.csvRows("weights", "list"), "Weights|acme||tiny|2 files, 1 MiB")
	s.mustFail(cli.ExitFailure, "Weights tiny was not found", "weights", "remove", "tiny")
	s.mustRun("weights", "remove", "tiny", "--tenant", "acme")
	expectRows(t, s.csvRows("get", "weights"))
}

func TestInvalidWeightFilesAreListedAndNotUploaded(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	dir := modelDir(t, map[string]string{
		"config.json": "{}", "pytorch_model.bin": "\x80\x02", "modeling.py": "import os", "README.md": "", "fake.gguf": "PK",
	})
	if err := os.Mkdir(filepath.Join(dir, "onnx"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("config.json", filepath.Join(dir, "link.json")); err != nil {
		t.Fatal(err)
	}
	_, _, errs := s.run("weights", "add", "tiny", dir, "--reason", "a test")
	for _, want := range []string{
		"pytorch_model.bin: pickle", "modeling.py: Python", "README.md: only .gguf", "fake.gguf: it is not a GGUF",
		"onnx: subdirectories", "link.json: symbolic links",
	} {
		if !strings.Contains(errs, filepath.Join(dir, want)) {
			t.Errorf("not said: %s\n%s", want, errs)
		}
	}
	s.mustFail(cli.ExitUsage, "--reason is required", "weights", "add", "tiny", dir)
	s.mustFail(cli.ExitUsage, "expected NAME PATH...", "weights", "add", "Bad Name", dir, "--reason", "a test")
	s.mustFail(cli.ExitFailure, "no such file", "weights", "add", "tiny", "/nonexistent", "--reason", "a test")
	s.mustFail(cli.ExitFailure, "is empty", "weights", "add", "tiny", t.TempDir(), "--reason", "a test")
	if stored, err := os.ReadDir(f.WeightsDir); err != nil || len(stored) > 0 {
		t.Errorf("stored %v, %v", stored, err)
	}
}
