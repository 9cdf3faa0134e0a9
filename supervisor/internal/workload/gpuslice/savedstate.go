package gpuslice

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/bulkhead-ai/bulkhead/worker/durable"

	"go.uber.org/zap"
)

// savedState is the part of the Manager's state that must survive a crash. It is stored in one
// small file, which is replaced atomically.
type savedState struct {
	// Kernel boot ID when the file was saved; a reboot invalidates Reservations and Failed.
	BootID       string            `json:"boot_id"`
	Reservations []*reservation    `json:"reservations,omitempty"` // reservations whose MIG instances may exist
	Relinquished []claimID         `json:"relinquished,omitempty"` // claims whose models have released their slices
	Failed       map[string]string `json:"failed_gpus,omitempty"`  // reasons for which GPUs are out of service, by UUID
	Meters       []*usageMeter     `json:"meters,omitempty"`
}

func (m *Manager) statePath() string { return filepath.Join(m.cfg.Dir, "record.json") }

// loadState restores the saved state. After a reboot, the MIG instances are gone and failed GPUs are
// tried again. Usage intervals that were still open at the end of the previous run are queued for billing.
func (m *Manager) loadState() error {
	if err := durable.Sweep(m.cfg.Dir); err != nil {
		return err
	}
	raw, err := os.ReadFile(m.statePath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var saved savedState
	if err == nil {
		err = json.Unmarshal(raw, &saved)
	}
	if err != nil {
		return fmt.Errorf("read slice state: %w", err)
	}
	if saved.BootID == m.cfg.BootID {
		for _, r := range saved.Reservations {
			r.mayHaveMIGInstance, r.profile = true, r.Placement.Profile
		}
		m.reservations = saved.Reservations
		maps.Copy(m.failedGPUs, saved.Failed)
	}
	for _, id := range saved.Relinquished {
		m.relinquishedClaims[id] = true
	}
	for _, mtr := range saved.Meters {
		mtr.closeInterval()
		m.meters[mtr.claimID] = mtr
	}
	return nil
}

// saveState writes the saved state to disk. m.mu must be held.
func (m *Manager) saveState() error {
	saved := savedState{
		BootID:       m.cfg.BootID,
		Failed:       m.failedGPUs,
		Relinquished: slices.Collect(maps.Keys(m.relinquishedClaims)),
		Meters:       slices.Collect(maps.Values(m.meters)),
	}
	for _, r := range m.reservations {
		if r.mayHaveMIGInstance {
			saved.Reservations = append(saved.Reservations, r)
		}
	}
	raw, err := json.Marshal(saved)
	if err == nil {
		err = durable.Replace(m.statePath(), raw)
	}
	if err != nil {
		return fmt.Errorf("write slice state: %w", err)
	}
	return nil
}

// trySaveState is like saveState for changes that a later save may persist instead. It logs an error and
// reports whether it succeeded. m.mu must be held.
func (m *Manager) trySaveState() bool {
	err := m.saveState()
	if err != nil {
		m.cfg.Log.Warn("failed to save slice state", zap.Error(err))
	}
	return err == nil
}
