package manifest

import (
	"fmt"
	"strings"
)

const (
	maxWeightFiles = 512
	maxWeightBytes = 1 << 43 // of one file
)

// Weights are the files of a language model, registered by `bulkhead weights add`.
type Weights struct {
	Files []WeightFile `json:"files" doc:"Safetensors, GGUF, and the texts beside them."`
}

// WeightFile is one file, which nodes store by its SHA-256.
type WeightFile struct {
	Name   string `json:"name" doc:"Name in the model's folder."`
	SHA256 string `json:"sha256" doc:"64 lower case hex digits."`
	Size   int64  `json:"size" doc:"Bytes."`
}

// Bytes returns the size of all files.
func (w *Weights) Bytes() (n int64) {
	for _, f := range w.Files {
		n += f.Size
	}
	return n
}

// Summary implements Spec.
func (w *Weights) Summary() string {
	return fmt.Sprintf("%d files, %d MiB", len(w.Files), w.Bytes()>>20)
}

func (w *Weights) check(c *object) {
	if len(w.Files) == 0 || len(w.Files) > maxWeightFiles {
		c.add("spec.files", fmt.Sprintf("want 1 to %d files", maxWeightFiles))
	}
	seen := map[string]bool{}
	for i, f := range w.Files {
		field := fmt.Sprintf("spec.files[%d]", i)
		if !ValidWeightName(f.Name) || seen[f.Name] {
			c.add(field+".name", fmt.Sprintf("%.80q is no name, or stands twice: want letters, digits and . _ -, such as model.gguf or model-00001-of-00002.safetensors", f.Name))
		}
		seen[f.Name] = true
		if len(f.SHA256) != 64 || strings.Trim(f.SHA256, "0123456789abcdef") != "" {
			c.add(field+".sha256", "want 64 lower case hex digits")
		}
		if f.Size < 0 || f.Size > maxWeightBytes {
			c.add(field+".size", fmt.Sprintf("want 0 to %d bytes", int64(maxWeightBytes)))
		}
	}
}

// weightsRule is the rule of ValidWeights in words.
const weightsRule = "want 1 to 63 letters, digits and inner . _ -, such as Llama-3.1-8B"

// ValidWeights reports whether Weights may have this name: models come with capitals and dots.
func ValidWeights(name string) bool {
	return name != "" && len(name) <= 63 && strings.Trim(name, "._-") == name && allIn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-")
}

// ValidWeightName reports whether a file of a model may have this name: one part of a path,
// of a kind that cannot hold a program (no pickle, no Python).
func ValidWeightName(name string) bool {
	if name == "" || len(name) > 128 || name[0] == '.' || !allIn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-") {
		return false
	}
	for _, end := range []string{".gguf", ".safetensors", ".json", ".txt", ".model", ".jinja"} {
		if strings.HasSuffix(name, end) {
			return true
		}
	}
	return false
}
