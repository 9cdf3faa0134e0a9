package wire

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"syscall"
)

// maxTokenFileBytes is the maximum size of a token file in bytes.
const maxTokenFileBytes = 1024

// GenerateToken returns a new random admin token.
func GenerateToken() string { return "bha_" + strings.ToLower(rand.Text()+rand.Text()) }

// ReadToken returns the token in the file at path, without surrounding white space. It fails unless
// the file is a regular file that only its owner can access. It checks the open file, not the path,
// so that the file cannot be swapped between the check and the read.
func ReadToken(path string) (string, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return "", fmt.Errorf("open token file: %w", err)
	}
	defer f.Close()

	st, err := f.Stat()
	if err != nil {
		return "", fmt.Errorf("read token file: %w", err)
	}
	accessibleToOthers := st.Mode().Perm()&0o077 != 0 && runtime.GOOS != "windows" // Windows has no permission bits.
	if !st.Mode().IsRegular() || accessibleToOthers {
		return "", fmt.Errorf("token file %s has mode %04o; it must be a regular file with mode 0600", path, st.Mode().Perm())
	}

	raw, err := io.ReadAll(io.LimitReader(f, maxTokenFileBytes))
	if err != nil {
		return "", fmt.Errorf("read token file: %w", err)
	}
	return string(bytes.TrimSpace(raw)), nil
}
