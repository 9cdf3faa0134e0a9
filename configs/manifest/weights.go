package manifest

import (
	"fmt"
	"strings"
)

const (
	maxWeightFiles     = 512
	maxWeightFileBytes = 1 << 43 // maximum size of one file
)

// Weights lists the files of a language model. It is registered with `bulkhead weights add`.
type Weights struct {
	Files []WeightFile `json:"files" doc:"Safetensors or GGUF files and the accompanying text files."`
}

// WeightFile is one file of a model. Nodes store it under its SHA-256 digest.
type WeightFile struct {
	Name   string `json:"name" doc:"File name within the model's directory."`
	SHA256 string `json:"sha256" doc:"SHA-256 digest as 64 lowercase hex digits."`
	Size   int64  `json:"size" doc:"Size in bytes."`
}

// Bytes returns the total size of the files.
func (w *Weights) Bytes() (n int64) {
	for _, f := range w.Files {
		n += f.Size
	}
	return n
}

// Summary describes the object in a few words for listings. It implements Spec.
func (w *Weights) Summary() string {
	return fmt.Sprintf("%d files, %d MiB", len(w.Files), w.Bytes()>>20)
}

func (w *Weights) check(c *objectChecker) {
	if len(w.Files) == 0 || len(w.Files) > maxWeightFiles {
		c.addProblem("spec.files", fmt.Sprintf("must have 1 to %d files", maxWeightFiles))
	}
	seen := map[string]bool{}
	for i, f := range w.Files {
		field := fmt.Sprintf("spec.files[%d]", i)
		if !ValidWeightName(f.Name) || seen[f.Name] {
			c.addProblem(field+".name", fmt.Sprintf("%.80q is invalid or listed twice: use letters, digits and . _ -, "+
				"such as model.gguf or model-00001-of-00002.safetensors", f.Name))
		}
		seen[f.Name] = true
		if !validSHA256(f.SHA256) {
			c.addProblem(field+".sha256", "must be 64 lowercase hex digits")
		}
		if f.Size < 0 || f.Size > maxWeightFileBytes {
			c.addProblem(field+".size", fmt.Sprintf("must be between 0 and %d bytes", int64(maxWeightFileBytes)))
		}
	}
}

// weightsNameHint tells users which names ValidWeights accepts.
const weightsNameHint = "use 1 to 63 letters, digits and inner . _ -, such as Llama-3.1-8B"

// ValidWeights reports whether name is valid for a Weights object. Unlike other object names, it
// may contain capitals and dots, as model names usually do.
func ValidWeights(name string) bool {
	return name != "" && len(name) <= 63 && strings.Trim(name, "._-") == name && containsOnly(name, alphanumerics+"._-")
}

// ValidWeightName reports whether name is valid for a file of a model. It must be a single path
// element with an extension of a format that cannot contain code, which excludes pickle and Python.
func ValidWeightName(name string) bool {
	if name == "" || len(name) > 128 || name[0] == '.' || !containsOnly(name, alphanumerics+"._-") {
		return false
	}
	for _, end := range []string{".gguf", ".safetensors", ".json", ".txt", ".model", ".jinja"} {
		if strings.HasSuffix(name, end) {
			return true
		}
	}
	return false
}
