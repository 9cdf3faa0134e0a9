package member

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
)

// The file DATA/format identifies the layout and the file formats of a data directory.
const (
	dataDirFormatFile    = "format"
	currentDataDirFormat = "bulkhead data directory, format 2\n"
)

// dataSubdirs are the subdirectories in which every build has stored data. A data directory that
// has one of them but no format file was written by a build from before that file existed.
var dataSubdirs = []string{"cluster", "member", "tenants", "shares", "audit", "usage"}

// ErrIncompatibleFormat is wrapped by the error for a data directory that this build cannot use.
var ErrIncompatibleFormat = errors.New("incompatible data directory")

// CheckFormat returns a *configs.InvalidError that wraps ErrIncompatibleFormat if dataDir holds data
// in another format than this build's. A missing or unused directory is compatible. It writes nothing.
func CheckFormat(dataDir string) error {
	_, err := hasCurrentFormatFile(dataDir)
	return err
}

// PrepareDataDir checks the format of dataDir like CheckFormat. If the directory is missing or
// unused, PrepareDataDir creates it with a format file. Call it before any other write to dataDir.
func PrepareDataDir(dataDir string) error {
	marked, err := hasCurrentFormatFile(dataDir)
	if err != nil || marked {
		return err
	}
	if err := os.MkdirAll(dataDir, 0o700); err != nil {
		return fmt.Errorf("create the data directory: %w", err)
	}
	if err := durable.Replace(filepath.Join(dataDir, dataDirFormatFile), []byte(currentDataDirFormat)); err != nil {
		return fmt.Errorf("initialize the data directory: %w", err)
	}
	return nil
}

// hasCurrentFormatFile reports whether dataDir has this build's format file. It returns an error if the
// directory holds data in another format.
func hasCurrentFormatFile(dataDir string) (marked bool, err error) {
	format, err := os.ReadFile(filepath.Join(dataDir, dataDirFormatFile))
	switch {
	case err == nil && string(format) == currentDataDirFormat:
		return true, nil
	case err == nil:
		return false, configs.Invalidf("%w: %s has the format %.60q, but this build supports %q; nothing was changed. "+
			"Run the build that wrote it", ErrIncompatibleFormat, dataDir, format, currentDataDirFormat)
	case !errors.Is(err, fs.ErrNotExist):
		return false, fmt.Errorf("read the format of the data directory: %w", err)
	}

	for _, name := range dataSubdirs {
		if info, err := os.Stat(filepath.Join(dataDir, name)); err == nil && info.IsDir() {
			return false, configs.Invalidf("%w: %s was written by an earlier build of Bulkhead, whose data this build cannot read; "+
				"nothing was changed. Move the directory away or choose another one (data_dir, or `bulkhead dev --data`), "+
				"then apply your manifests again", ErrIncompatibleFormat, dataDir)
		}
	}
	return false, nil
}
