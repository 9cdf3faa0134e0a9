package cluster

import (
	"slices"
	"sync"
)

// watchers is a set of subscribers that are notified through channels of capacity 1.
type watchers struct {
	mu    sync.Mutex
	chans []chan struct{}
}

// notify signals every subscriber that has no pending signal. It never blocks.
func (w *watchers) notify() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.chans {
		select {
		case c <- struct{}{}:
		default:
		}
	}
}

func (w *watchers) subscribe() (changed <-chan struct{}, stop func()) {
	c := make(chan struct{}, 1)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.chans = append(w.chans, c)
	return c, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.chans = slices.DeleteFunc(w.chans, func(o chan struct{}) bool { return o == c })
	}
}

// Watch returns a channel that receives a value whenever the state may have changed. Several changes may
// be coalesced into one value, but none is missed. Call stop to unsubscribe; the channel is never closed.
func (n *Node) Watch() (changed <-chan struct{}, stop func()) { return n.stateWatchers.subscribe() }

// Changed returns a Watch channel that is the same on every call. Only one goroutine may receive from it;
// others must call Watch.
func (n *Node) Changed() <-chan struct{} { return n.stateChanged }
