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

// record is what the node must know after a crash. It is one small file, which is replaced
// as a whole.
type record struct {
	Boot     string            `json:"boot"`               // of Made
	Made     []*holding        `json:"made,omitempty"`     // whose MIG instances may exist
	Returned []claimID         `json:"returned,omitempty"` // given back by their models
	Failed   map[string]string `json:"failed,omitempty"`   // cards out of service, by UUID, and why
	Meters   []*meter          `json:"meters,omitempty"`
}

func (k *Manager) path() string { return filepath.Join(k.cfg.Dir, "record.json") }

// load reads the record. What an earlier boot made is gone, and its cards are given another
// chance. The time of what was held at the end is due.
func (k *Manager) load() error {
	if err := durable.Sweep(k.cfg.Dir); err != nil {
		return err
	}
	raw, err := os.ReadFile(k.path())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var r record
	if err == nil {
		err = json.Unmarshal(raw, &r)
	}
	if err != nil {
		return fmt.Errorf("read the record of slices: %w", err)
	}
	if r.Boot == k.cfg.BootID {
		for _, h := range r.Made {
			h.noted, h.profile = true, h.Place.Profile
		}
		k.holdings = r.Made
		maps.Copy(k.failed, r.Failed)
	}
	for _, id := range r.Returned {
		k.returned[id] = true
	}
	for _, m := range r.Meters {
		m.close()
		k.meters[m.claimID] = m
	}
	return nil
}

// save writes the record. k.mu is held.
func (k *Manager) save() error {
	r := record{
		Boot: k.cfg.BootID, Failed: k.failed, Returned: slices.Collect(maps.Keys(k.returned)), Meters: slices.Collect(maps.Values(k.meters)),
	}
	for _, h := range k.holdings {
		if h.noted {
			r.Made = append(r.Made, h)
		}
	}
	raw, err := json.Marshal(r)
	if err == nil {
		err = durable.Replace(k.path(), raw)
	}
	if err != nil {
		return fmt.Errorf("write the record of slices: %w", err)
	}
	return nil
}

// note is save where the next one will do, too. It reports whether the record is written.
// k.mu is held.
func (k *Manager) note() bool {
	err := k.save()
	if err != nil {
		k.cfg.Log.Warn("slices", zap.Error(err))
	}
	return err == nil
}
