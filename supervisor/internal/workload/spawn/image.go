package spawn

import (
	"crypto/sha256"
	"debug/elf"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// maxPluginBinaryBytes is the largest plugin binary in bytes.
const maxPluginBinaryBytes = 256 << 20

// pluginImage is a sealed in-memory copy of a plugin's binary. All processes with the same digest use
// one image, so that they share its pages.
type pluginImage struct {
	file     *os.File
	refCount int
}

// acquirePluginImage returns the image with this digest, and creates it from binary if necessary. The
// digest is verified on the copy after it has become immutable, so swapping or rewriting the file
// in the meantime has no effect. The caller must call releasePluginImage.
func (s *server) acquirePluginImage(binary *os.File, digest string) (*os.File, error) {
	s.mu.Lock()
	if img := s.pluginImagesByDigest[digest]; img != nil {
		img.refCount++
		s.mu.Unlock()
		return img.file, nil
	}
	s.mu.Unlock()
	f, err := sealedCopy(binary)
	if err != nil {
		return nil, fmt.Errorf("copy the plugin's binary: %w", err)
	}
	if err := verifyPluginImage(f, digest); err != nil {
		_ = f.Close()
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if img := s.pluginImagesByDigest[digest]; img != nil { // A concurrent start has created the image.
		_ = f.Close()
		img.refCount++
		return img.file, nil
	}
	s.pluginImagesByDigest[digest] = &pluginImage{file: f, refCount: 1}
	return f, nil
}

// releasePluginImage ends one use of an image. The image that became idle last is kept, so that a
// crashing plugin does not cost a copy and a hash on every restart.
func (s *server) releasePluginImage(digest string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	img := s.pluginImagesByDigest[digest]
	if img == nil {
		return
	}
	img.refCount--
	if img.refCount > 0 || s.lastUnusedPluginDigest == digest {
		return
	}
	if old := s.pluginImagesByDigest[s.lastUnusedPluginDigest]; old != nil && old.refCount == 0 {
		delete(s.pluginImagesByDigest, s.lastUnusedPluginDigest)
		_ = old.file.Close()
	}
	s.lastUnusedPluginDigest = digest
}

// sealedCopy copies binary into an immutable memfd and returns a read-only descriptor of it.
func sealedCopy(binary *os.File) (*os.File, error) {
	const name, flags = "bulkhead-plugin", unix.MFD_CLOEXEC | unix.MFD_ALLOW_SEALING
	fd, err := unix.MemfdCreate(name, flags|unix.MFD_EXEC)
	if errors.Is(err, unix.EINVAL) { // Before Linux 6.3, MFD_EXEC does not exist and every memfd is executable.
		fd, err = unix.MemfdCreate(name, flags)
	}
	if err != nil {
		return nil, err
	}
	w := os.NewFile(uintptr(fd), name)
	defer w.Close()
	n, err := io.Copy(w, io.LimitReader(binary, maxPluginBinaryBytes+1))
	if err != nil {
		return nil, err
	}
	if n > maxPluginBinaryBytes {
		return nil, fmt.Errorf("it is larger than %d bytes", maxPluginBinaryBytes)
	}
	if err := w.Chmod(0o555); err != nil {
		return nil, err
	}
	const seals = unix.F_SEAL_SEAL | unix.F_SEAL_SHRINK | unix.F_SEAL_GROW | unix.F_SEAL_WRITE
	if _, err := unix.FcntlInt(w.Fd(), unix.F_ADD_SEALS, seals); err != nil {
		return nil, fmt.Errorf("seal: %w", err)
	}
	// A file that is open for writing cannot be executed, so reopen it read-only.
	return os.Open("/proc/self/fd/" + strconv.Itoa(int(w.Fd())))
}

// ErrDigestMismatch means that a plugin's binary does not have its registered SHA-256.
var ErrDigestMismatch = errors.New("the plugin's binary was changed")

// verifyPluginImage checks the digest of f and that it is a static ELF binary, which can run in the
// sandbox's empty root directory.
func verifyPluginImage(f *os.File, digest string) error {
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return fmt.Errorf("hash the plugin's binary: %w", err)
	}
	if got := hex.EncodeToString(sum.Sum(nil)); got != digest {
		return fmt.Errorf("%w: it has the digest %s, %s is registered", ErrDigestMismatch, got, digest)
	}
	program, err := elf.NewFile(f)
	if err != nil {
		return fmt.Errorf("the plugin's binary is not a program: %w", err)
	}
	for _, p := range program.Progs {
		if p.Type == elf.PT_INTERP {
			return errors.New("the plugin's binary is linked dynamically: build it with CGO_ENABLED=0")
		}
	}
	return nil
}
