package gpuslice

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/gpu"

	"go.uber.org/zap"
)

const (
	lookEvery = 10 * time.Second // at cards: a lost one may not say so
	maxFaults = 3                // looks in a row that find a fault until the card is out of service
)

// watchCards looks at the cards, and takes one step on each, until ctx ends. It looks again
// after each step.
func (k *Manager) watchCards(ctx context.Context) {
	for failures := 0; ctx.Err() == nil; {
		inv, err := k.cfg.Driver.Inventory(ctx)
		if err = k.see(inv, err); err != nil {
			failures++
			sleep(ctx, pause(failures))
			continue
		}
		failures = 0
		steps, wait := k.plan()
		if len(steps) == 0 {
			k.sample(ctx)
			select {
			case <-k.look:
			case <-time.After(wait):
			case <-ctx.Done():
			}
		}
		var taking sync.WaitGroup
		for _, s := range steps {
			taking.Go(func() { k.take(ctx, s) })
		}
		taking.Wait()
	}
}

// hearCards takes failed cards out of service at once, and looks when anything else has
// happened, until ctx ends.
func (k *Manager) hearCards(ctx context.Context) {
	for failures := 1; ctx.Err() == nil; failures++ {
		err := k.cfg.Driver.Watch(ctx, func(e gpu.Event) {
			failures = 0
			if e.Fatal {
				k.mu.Lock()
				k.fail(e.GPU, fmt.Sprintf("XID %d, %s", e.XID, e.Detail))
				k.mu.Unlock()
			}
			wake(k.look)
		})
		if ctx.Err() == nil {
			k.cfg.Log.Warn("GPU events are not heard; failures are found by looking", zap.Error(err))
			sleep(ctx, pause(failures))
		}
	}
}

// see takes in what the driver has answered. An empty answer after a full one is an error,
// and not a node without cards.
func (k *Manager) see(inv gpu.Inventory, err error) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err == nil && len(inv.GPUs) == 0 && len(k.seen.GPUs) > 0 {
		err = errors.New("it lists no card any more")
	}
	was := k.trouble
	k.trouble = ""
	if err != nil {
		k.trouble = "the GPU driver does not answer: " + err.Error()
		if !k.looked {
			k.seen, _ = k.offered()
		}
	}
	if !k.looked || k.trouble != was || err == nil && !same(k.seen, inv) {
		defer k.touch()
	}
	k.looked = true
	if err == nil {
		k.seen = inv
		k.countFaults()
	}
	return err
}

// countFaults takes cards out of service whose fault does not pass. k.mu is held.
func (k *Manager) countFaults() {
	cards := map[string]bool{}
	for _, c := range k.seen.GPUs {
		cards[c.UUID] = true
	}
	for _, h := range k.holdings {
		if h.Place.GPU != "" && !h.Old {
			cards[h.Place.GPU] = true
		}
	}
	for uuid := range cards {
		if c := k.card(uuid); c.Fault == "" {
			delete(k.faults, uuid)
		} else if k.faults[uuid]++; k.faults[uuid] >= maxFaults {
			k.fail(uuid, c.Fault)
		}
	}
}

// card returns a card as the driver described it last.
func (k *Manager) card(uuid string) gpu.Device {
	i := slices.IndexFunc(k.seen.GPUs, func(c gpu.Device) bool { return c.UUID == uuid })
	if i < 0 {
		return gpu.Device{UUID: uuid, Fault: "the driver does not list it any more"}
	}
	return k.seen.GPUs[i]
}

// fail takes a card and all its slices out of service. k.mu is held.
func (k *Manager) fail(card, why string) {
	if k.failed[card] != "" {
		return
	}
	k.failed[card] = fmt.Sprintf("card %s is out of service (%s) until the node is stopped and started, or booted", card, why)
	k.cfg.Log.Error("a GPU has failed", zap.String("card", card), zap.String("cause", why))
	for _, h := range k.holdings { // now, for a step on another card may take a minute
		if h.Place.GPU == card && !h.Old {
			k.lose(h, k.failed[card])
		}
	}
	k.note()
	k.touch()
}
