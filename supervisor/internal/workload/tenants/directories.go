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

// tenantDirs manages the tenants' files. NAME is a valid tenant name, which is safe as a file name.
//
//	DIR/tenants/NAME              working directory of the worker
//	DIR/tenants/NAME/data         the tenant's data, accessible only to its uid (created by the spawner)
//	DIR/tenants/NAME/root         the worker's empty root directory (created by the spawner)
//	DIR/tenants/NAME/log-id       state.Tenant.LogID of the data; unlike a name, it is never reused
//	DIR/tenants/NAME/epoch        the last epoch begun on this node; see writeEpoch
//	DIR/tenants/NAME/uncommitted  exists while the journal may contain receipts that the ledger lacks
//	DIR/tenants/.erased-NAME      the directory NAME while it is being deleted
type tenantDirs struct {
	baseDir string // DIR/tenants
}

const (
	dataSubdir                 = "data"
	journalIDFile              = "log-id"
	epochFile                  = "epoch"
	uncommittedUsageMarkerFile = "uncommitted"
	deletingDirPrefix          = ".erased-" // no tenant name starts with a dot

	// traverseOnlyDirMode lets the worker's uid enter a directory, but not list it.
	traverseOnlyDirMode fs.FileMode = 0o711
)

// openDirectories creates the directory dir/tenants if it is missing.
func openDirectories(dir string) (*tenantDirs, error) {
	base, err := filepath.Abs(filepath.Join(dir, "tenants"))
	if err != nil {
		return nil, fmt.Errorf("tenants' directory: %w", err)
	}
	if err := makeDir(base, traverseOnlyDirMode); err != nil {
		return nil, fmt.Errorf("tenants' directory: %w", err)
	}
	return &tenantDirs{base}, nil
}

// path returns the path of a file in the tenant's directory.
func (d *tenantDirs) path(id bulkhead.TenantID, name string) string {
	return filepath.Join(d.baseDir, string(id), name)
}

// prepare durably creates the tenant's directory for the journal with the ID logID and returns its path. It
// deletes the files of another journal, such as that of an earlier tenant with the same name. Their data key
// is gone, so they are unreadable anyway.
func (d *tenantDirs) prepare(id bulkhead.TenantID, logID uint64) (string, error) {
	if !bulkhead.ValidName(string(id)) {
		return "", fmt.Errorf("directory of tenant %q: invalid name", id)
	}
	dir := filepath.Join(d.baseDir, string(id))
	if err := makeDir(dir, traverseOnlyDirMode); err != nil {
		return "", fmt.Errorf("directory of tenant %s: %w", id, err)
	}
	if err := assignDirToJournal(dir, logID); err != nil {
		return "", fmt.Errorf("directory of tenant %s: %w", id, err)
	}
	return dir, nil
}

// assignDirToJournal records that the tenant directory dir holds the journal with the ID logID. It first deletes
// the data of a journal with any other ID.
func assignDirToJournal(dir string, logID uint64) error {
	path := filepath.Join(dir, journalIDFile)
	want := strconv.FormatUint(logID, 10)
	stored, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return durable.Replace(path, []byte(want))
	case err != nil:
		return err
	case string(stored) == want:
		return nil
	}

	// A corrupt ID file must not be mistaken for the ID of another journal, or the data would be deleted.
	if _, err := strconv.ParseUint(string(stored), 10, 64); err != nil {
		return fmt.Errorf("file %s is damaged: %w", journalIDFile, err)
	}
	for _, name := range []string{dataSubdir, uncommittedUsageMarkerFile, epochFile} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return durable.Replace(path, []byte(want))
}

// holdsJournal reports whether the tenant's directory exists and holds the journal with the ID logID.
func (d *tenantDirs) holdsJournal(id bulkhead.TenantID, logID uint64) bool {
	return d.storedJournalID(id) == strconv.FormatUint(logID, 10)
}

// storedJournalID returns the ID of the journal in the tenant's directory as text, or "" if there is none.
func (d *tenantDirs) storedJournalID(id bulkhead.TenantID) string {
	stored, err := os.ReadFile(d.path(id, journalIDFile))
	if err != nil {
		return ""
	}
	return string(stored)
}

// writeEpoch stores the tenant's latest epoch in a file, which restoring an older state does not change.
// exclusiveSince is the time in Unix milliseconds since which no other node has served the tenant. The
// file is not synced: its loss matters only if a backup is restored right after a power failure.
func (d *tenantDirs) writeEpoch(id bulkhead.TenantID, epoch bulkhead.Epoch, exclusiveSince int64) error {
	if err := os.WriteFile(d.path(id, epochFile), fmt.Appendf(nil, "%d %d", epoch, exclusiveSince), 0o600); err != nil {
		return fmt.Errorf("store the epoch of %s: %w", id, err)
	}
	return nil
}

// readEpoch returns the values that writeEpoch stored, or zeros if they cannot be read.
func (d *tenantDirs) readEpoch(id bulkhead.TenantID) (epoch bulkhead.Epoch, exclusiveSince int64) {
	text, err := os.ReadFile(d.path(id, epochFile))
	if err != nil {
		return 0, 0
	}
	if _, err := fmt.Sscanf(string(text), "%d %d", &epoch, &exclusiveSince); err != nil {
		return 0, 0
	}
	return epoch, exclusiveSince
}

// markUncommittedUsage durably records that the tenant's journal may contain usage receipts that have not reached
// the cluster's ledger yet.
func (d *tenantDirs) markUncommittedUsage(id bulkhead.TenantID) error {
	path := d.path(id, uncommittedUsageMarkerFile)
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("mark the receipts of %s as uncommitted: %w", id, err)
	}
	file.Close()
	return durable.SyncDir(filepath.Dir(path))
}

// clearUncommittedUsageMarker removes the marker file that markUncommittedUsage created. The removal is not
// synced: if the marker reappears after a power failure, the worker is only started once unnecessarily.
func (d *tenantDirs) clearUncommittedUsageMarker(id bulkhead.TenantID) error {
	if err := os.Remove(d.path(id, uncommittedUsageMarkerFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("mark the receipts of %s as committed: %w", id, err)
	}
	return nil
}

// hasUncommittedUsage reports whether the tenant's directory has the marker file which says that its journal may
// contain usage receipts that are not in the ledger yet.
func (d *tenantDirs) hasUncommittedUsage(id bulkhead.TenantID) (bool, error) {
	_, err := os.Stat(d.path(id, uncommittedUsageMarkerFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("check for uncommitted receipts of %s: %w", id, err)
	}
	return true, nil
}

// tenantsWithUncommittedUsage returns the tenants whose marker file says that their journal may contain usage receipts
// that are not in the ledger yet.
func (d *tenantDirs) tenantsWithUncommittedUsage() ([]bulkhead.TenantID, error) {
	markers, err := filepath.Glob(d.path("*", uncommittedUsageMarkerFile))
	if err != nil {
		return nil, fmt.Errorf("list the tenants with uncommitted receipts: %w", err)
	}
	var ids []bulkhead.TenantID
	for _, marker := range markers {
		if name := filepath.Base(filepath.Dir(marker)); bulkhead.ValidName(name) {
			ids = append(ids, bulkhead.TenantID(name))
		}
	}
	return ids, nil
}

// remove durably deletes a tenant's directory. It renames the directory first, so that a later tenant
// with the same name never sees a partly deleted one.
func (d *tenantDirs) remove(id bulkhead.TenantID) error {
	dir := filepath.Join(d.baseDir, string(id))
	trash := filepath.Join(d.baseDir, deletingDirPrefix+string(id))
	if err := os.RemoveAll(trash); err != nil { // an interrupted deletion may have left this directory behind
		return err
	}
	if err := os.Rename(dir, trash); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.RemoveAll(trash); err != nil {
		return err
	}
	return durable.SyncDir(d.baseDir)
}

// makeDir durably creates one directory with exactly the given mode, regardless of the umask. An
// existing directory is left as it is.
func makeDir(path string, mode fs.FileMode) error {
	err := os.Mkdir(path, mode)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := os.Chmod(path, mode); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(path))
}
