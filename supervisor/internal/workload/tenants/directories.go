package tenants

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
)

// directories lays out the tenants' files:
//
//	DIR/tenants/NAME            working directory of the worker
//	DIR/tenants/NAME/data       the tenant's data, for its own uid only (made by the spawner)
//	DIR/tenants/NAME/root       the worker's empty root (made by the spawner)
//	DIR/tenants/NAME/slot       state.Tenant.LogID of the log that the data is: a
//	                            number is never reused, a name may be
//	DIR/tenants/NAME/epoch      the last epoch begun here, and since when no other node has
//	                            served the tenant; a hint
//	DIR/tenants/NAME/unbooked   exists while the journal may contain receipts
//	                            that are not booked
//	DIR/tenants/.erased-NAME    the folder NAME while it is being deleted
//
// Names are valid tenant names, which are safe as file names.
type directories struct {
	base string // DIR/tenants
}

const (
	unbookedName = "unbooked"
	slotName     = "slot"
	epochName    = "epoch"
	dataName     = "data"
)

func openDirectories(dir string) (*directories, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, fmt.Errorf("tenants' directory: %w", err)
	}
	base := filepath.Join(dir, "tenants")
	if err := makeDir(base, 0o711); err != nil {
		return nil, fmt.Errorf("tenants' directory: %w", err)
	}
	return &directories{base}, nil
}

// prepare creates the tenant's folder, durably, and returns its path. The worker's uid
// must be able to enter the folder but not to list it, hence mode 0711. Files of another
// log, of an earlier tenant with the same name or one that was given up, are deleted: their
// data key is gone, so nobody can read them.
func (d *directories) prepare(id bulkhead.TenantID, log uint64) (string, error) {
	if !bulkhead.ValidName(string(id)) {
		return "", fmt.Errorf("folder of tenant %q: not a name", id)
	}
	dir := filepath.Join(d.base, string(id))
	if err := makeDir(dir, 0o711); err != nil {
		return "", fmt.Errorf("folder of tenant %s: %w", id, err)
	}
	if err := claimDir(dir, log); err != nil {
		return "", fmt.Errorf("folder of tenant %s: %w", id, err)
	}
	return dir, nil
}

// claimDir makes log the owner of dir. If dir belonged to another log, its data is
// deleted.
func claimDir(dir string, log uint64) error {
	path, want := filepath.Join(dir, slotName), strconv.FormatUint(log, 10)
	have, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return durable.Replace(path, []byte(want))
	case err != nil:
		return err
	case string(have) == want:
		return nil
	}
	if _, err := strconv.ParseUint(string(have), 10, 64); err != nil {
		return fmt.Errorf("file %s is damaged: %w", slotName, err)
	}
	for _, name := range []string{dataName, unbookedName, epochName} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return durable.Replace(path, []byte(want))
}

// has reports whether the folder of this log of the tenant exists.
func (d *directories) has(id bulkhead.TenantID, log uint64) bool {
	return d.owner(id) == strconv.FormatUint(log, 10)
}

// owner returns the number of the log that owns the tenant's folder, "" if none does.
func (d *directories) owner(id bulkhead.TenantID) string {
	have, err := os.ReadFile(filepath.Join(d.base, string(id), slotName))
	if err != nil {
		return ""
	}
	return string(have)
}

// noteEpoch writes the tenant's latest epoch to a file, which the restore of a state
// does not change, and since when no other node has served the tenant, in Unix
// milliseconds. The file is not synced: losing it matters only if a backup is restored
// right after a power cut.
func (d *directories) noteEpoch(id bulkhead.TenantID, epoch bulkhead.Epoch, since int64) error {
	path := filepath.Join(d.base, string(id), epochName)
	if err := os.WriteFile(path, fmt.Appendf(nil, "%d %d", epoch, since), 0o600); err != nil {
		return fmt.Errorf("note epoch of %s: %w", id, err)
	}
	return nil
}

// lastEpoch returns what noteEpoch wrote, or zeros if it cannot be read.
func (d *directories) lastEpoch(id bulkhead.TenantID) (epoch bulkhead.Epoch, since int64) {
	text, err := os.ReadFile(filepath.Join(d.base, string(id), epochName))
	if err != nil {
		return 0, 0
	}
	if _, err := fmt.Sscanf(string(text), "%d %d", &epoch, &since); err != nil {
		return 0, 0
	}
	return epoch, since
}

// markUnbooked records, durably, that the tenant's journal may contain receipts that
// are not booked.
func (d *directories) markUnbooked(id bulkhead.TenantID) error {
	path := filepath.Join(d.base, string(id), unbookedName)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("mark %s unbooked: %w", id, err)
	}
	f.Close()
	return durable.SyncDir(filepath.Dir(path))
}

// clearUnbooked removes the mark that markUnbooked made. If the mark comes back after a
// power cut, the worker is started once for nothing.
func (d *directories) clearUnbooked(id bulkhead.TenantID) error {
	if err := os.Remove(filepath.Join(d.base, string(id), unbookedName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("mark %s booked: %w", id, err)
	}
	return nil
}

// unbooked returns the tenants that have the mark of markUnbooked.
func (d *directories) unbooked() ([]bulkhead.TenantID, error) {
	notes, err := filepath.Glob(filepath.Join(d.base, "*", unbookedName))
	if err != nil {
		return nil, fmt.Errorf("list unbooked tenants: %w", err)
	}
	var out []bulkhead.TenantID
	for _, note := range notes {
		if name := filepath.Base(filepath.Dir(note)); bulkhead.ValidName(name) {
			out = append(out, bulkhead.TenantID(name))
		}
	}
	return out, nil
}

// makeDir creates one directory with exactly this mode and makes its name durable. A
// directory that exists is left as it is.
func makeDir(path string, mode fs.FileMode) error {
	if err := os.Mkdir(path, mode); err != nil {
		if errors.Is(err, fs.ErrExist) {
			return nil
		}
		return err
	}
	if err := os.Chmod(path, mode); err != nil { // whatever the umask
		return err
	}
	return durable.SyncDir(filepath.Dir(path))
}
