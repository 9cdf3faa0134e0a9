package weights_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/weights"
)

var weightFileValidationCases = map[string]struct {
	name    string
	content []byte
	want    string // part of the expected error; empty if the file is accepted
}{
	"gguf":                 {"m.gguf", []byte("GGUF\x03"), ""},
	"safetensors":          {"m.safetensors", []byte("\x02\x00\x00\x00\x00\x00\x00\x00{}"), ""},
	"text":                 {"tokenizer.json", []byte("{}"), ""},
	"SentencePiece":        {"tokenizer.model", []byte("\x0a\x0e"), ""},
	"pickle":               {"pytorch_model.bin", []byte("\x80\x02"), "convert the file to safetensors"},
	"Pickle":               {"consolidated.00.PTH", nil, "convert the file to safetensors"},
	"Python":               {"modeling_llama.py", []byte("import os"), "Python files are not accepted"},
	"other":                {"README.md", nil, "only .gguf"},
	"hidden":               {".gguf", nil, "only .gguf"},
	"path":                 {"../m.gguf", []byte("GGUF\x03"), "only .gguf"},
	"renamed pickle":       {"m.safetensors", []byte("\x80\x02}q\x00(X\x05\x00\x00\x00"), "not a safetensors file"},
	"pickle as vocabulary": {"tokenizer.model", []byte("\x80\x02}"), "not a SentencePiece"},
	"pickle as text":       {"config.json", []byte("\x80\x02}"), "not a text"},
	"program as text":      {"config.json", []byte("\x7fELF\x00"), "not a text"},
	"zip as GGUF":          {"m.gguf", []byte("PK\x03\x04"), "not a GGUF file"},
	"empty GGUF":           {"m.gguf", nil, "not a GGUF file"},
	"long header":          {"m.safetensors", []byte("\x0b\x00\x00\x00\x00\x00\x00\x00{}"), "not a safetensors file"},
	"no object":            {"m.safetensors", []byte("\x02\x00\x00\x00\x00\x00\x00\x00[]"), "not a safetensors file"},
}

func TestModelWeightValidationAcceptsOnlySafeFileTypes(t *testing.T) {
	for name, f := range weightFileValidationCases {
		err := weights.Check(f.name, bytes.NewReader(f.content), int64(len(f.content)))
		if (err == nil) != (f.want == "") || !strings.Contains(fmt.Sprint(err), f.want) {
			t.Errorf("%s: %v, want %q", name, err, f.want)
		}
	}
}

func FuzzCheck(f *testing.F) {
	for _, file := range weightFileValidationCases {
		f.Add(file.name, file.content)
	}
	f.Fuzz(func(t *testing.T, name string, content []byte) {
		_ = weights.Check(name, bytes.NewReader(content), int64(len(content)))
	})
}
