package weights

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// refusals say why files of some kinds are not taken.
var refusals = []struct{ end, why string }{
	{".py", "Python is not taken: no code that comes with weights is run"},
	{".bin", pickle}, {".pt", pickle}, {".pth", pickle}, {".ckpt", pickle}, {".pkl", pickle}, {".pickle", pickle},
}

const pickle = "pickle files are not taken: reading one runs its code; convert it to safetensors"

// Check returns an error unless a file may be part of weights: its name must be allowed, and its
// content begin as that kind of file does. What follows is the model server's business, whose
// reader runs inside the tenant's walls.
func Check(name string, r io.ReaderAt, size int64) error {
	for _, r := range refusals {
		if strings.HasSuffix(strings.ToLower(name), r.end) {
			return errors.New(r.why)
		}
	}
	if !manifest.ValidWeightName(name) {
		return errors.New("only .gguf, .safetensors and the texts beside them (.json, .txt, .model, .jinja) are taken, named with letters, digits and . _ -")
	}
	var head [9]byte
	n, err := r.ReadAt(head[:], 0)
	if err != nil && err != io.EOF {
		return fmt.Errorf("read it: %w", err)
	}
	switch filepath.Ext(name) {
	case ".gguf":
		if string(head[:4]) != "GGUF" {
			return errors.New("it is no GGUF file")
		}
	case ".safetensors": // the length of a JSON object, and the object
		if binary.LittleEndian.Uint64(head[:8]) > uint64(size) || head[8] != '{' {
			return errors.New("it is no safetensors file")
		}
	case ".model":
		if head[0] != 0x0a { // the first field, the list of pieces
			return errors.New("it is no SentencePiece model")
		}
	default:
		if !utf8.RuneStart(head[0]) || bytes.IndexByte(head[:n], 0) >= 0 {
			return errors.New("it is no text")
		}
	}
	return nil
}
