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

// rejectedSuffixes lists file name suffixes that are rejected with a specific explanation.
var rejectedSuffixes = []struct{ suffix, reason string }{
	{".py", "Python files are not accepted: code that comes with weights is never run"},
	{".bin", pickleRejectionMessage},
	{".pt", pickleRejectionMessage},
	{".pth", pickleRejectionMessage},
	{".ckpt", pickleRejectionMessage},
	{".pkl", pickleRejectionMessage},
	{".pickle", pickleRejectionMessage},
}

const pickleRejectionMessage = "pickle files are not accepted: loading them runs code; convert the file to safetensors"

// Check returns an error unless a file may be part of a Weights object: its name must be allowed,
// and its first bytes must match its file type. The rest is parsed only by the model server,
// inside the tenant's sandbox.
func Check(name string, r io.ReaderAt, size int64) error {
	for _, r := range rejectedSuffixes {
		if strings.HasSuffix(strings.ToLower(name), r.suffix) {
			return errors.New(r.reason)
		}
	}
	if !manifest.ValidWeightName(name) {
		return errors.New("only .gguf, .safetensors, .json, .txt, .model and .jinja files are accepted, " +
			"with names of letters, digits, '.', '_' and '-'")
	}
	var head [9]byte
	n, err := r.ReadAt(head[:], 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read file: %w", err)
	}
	switch filepath.Ext(name) {
	case ".gguf":
		if string(head[:4]) != "GGUF" {
			return errors.New("it is not a GGUF file")
		}
	case ".safetensors": // The file starts with the length of a JSON header, followed by that header.
		if binary.LittleEndian.Uint64(head[:8]) > uint64(size) || head[8] != '{' {
			return errors.New("it is not a safetensors file")
		}
	case ".model":
		if head[0] != 0x0a { // a SentencePiece model starts with the protobuf tag of field 1, its list of pieces
			return errors.New("it is not a SentencePiece model")
		}
	default:
		if !utf8.RuneStart(head[0]) || bytes.IndexByte(head[:n], 0) >= 0 {
			return errors.New("it is not a text file")
		}
	}
	return nil
}
