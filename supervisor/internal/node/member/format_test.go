package member

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestUnusedDataDirGetsFormatVersionFileAndIsThenAccepted(t *testing.T) {
	dataDir := t.TempDir()
	requireNoError(t, os.WriteFile(filepath.Join(dataDir, "cluster.key"), nil, 0o600)) // created by the package's installer
	requireNoError(t, PrepareDataDir(dataDir))
	requireNoError(t, os.Mkdir(RaftDir(dataDir), 0o700))
	requireNoError(t, CheckFormat(dataDir))

	requireNoError(t, os.WriteFile(filepath.Join(dataDir, dataDirFormatFile), []byte("bulkhead data directory, format 1\n"), 0o600))
	if err := PrepareDataDir(dataDir); !errors.Is(err, ErrIncompatibleFormat) {
		t.Errorf("with another format: got %v, want ErrIncompatibleFormat", err)
	}
}

func TestClusterSetupCommandsRefuseDataDirectoryInOldFormat(t *testing.T) {
	s := newStoppedNode(t, "n1")
	requireNoError(t, os.MkdirAll(RaftDir(s.Config.DataDir), 0o700))

	_, initErr := s.Init(t.Context())
	for command, err := range map[string]error{"init": initErr, "join": s.prepareEmptyDataDir(), "recover": s.Recover([]string{"n1"})} {
		if !errors.Is(err, ErrIncompatibleFormat) {
			t.Errorf("%s: got %v, want ErrIncompatibleFormat", command, err)
		}
	}
	for pattern, want := range map[string]int{"*": 1, "*/*": 0} {
		if files, _ := filepath.Glob(filepath.Join(s.Config.DataDir, pattern)); len(files) != want {
			t.Errorf("files were written: %q", files)
		}
	}
}
