package alerting

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
)

const (
	sendFor = 50 * time.Second // what is left then is sent after the next look
	longest = time.Hour        // pause after failures
)

// mostSinks is how many Watches count for a tenant; an alert has room for no more.
const mostSinks = 64

// sinksOf returns the Watches of the platform and then those of a tenant, mostSinks in all.
func sinksOf(view *state.View, id bulkhead.TenantID) (out []sink) {
	for _, o := range append(view.ObjectsOf(manifest.KindAlertRule, ""), view.ObjectsOf(manifest.KindAlertRule, id)...) {
		out = append(out, newSink(view, o))
	}
	return out[:min(len(out), mostSinks)]
}

// wants reports whether the Watch is about alerts of a rule.
func (s *sink) wants(rule string) bool { return len(s.Rules) == 0 || slices.Contains(s.Rules, rule) }

// address has the Watch send a new alert and put its limits on the tenant, if it is about such. Of
// several with limits the first counts, but one that suspends comes before all.
func (s *sink) address(a *command.Alert, percent int) {
	if !s.wants(a.Rule) || percent > 0 && percent < s.Percent {
		return
	}
	if s.Format != "" {
		a.Sinks = append(a.Sinks, s.id)
	}
	switch {
	case s.Action == manifest.ActionSuspend:
		a.Limits = &manifest.Limits{Daily: &manifest.Window{Requests: new(int64)}}
	case s.Action == manifest.ActionThrottle && a.Limits == nil:
		a.Limits = s.Limits
	}
}

// quiet reports whether the Watch sends nothing at this time of the tenant's day.
func (s *sink) quiet(now time.Time) bool {
	from, to, _ := s.QuietHours()
	at := time.Duration(now.Hour())*time.Hour + time.Duration(now.Minute())*time.Minute
	if from <= to {
		return from <= at && at < to
	}
	return from <= at || at < to
}

// rest is the pause of a sink that fails. Each is twice as long as the one before it.
type rest struct {
	since, until time.Time
	pause        time.Duration
}

// SendPending sends what waits, and returns why some of it could not be sent.
func (w *Monitor) SendPending(ctx context.Context, now time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, sendFor)
	defer cancel()
	view := w.cfg.Cluster.State().View()
	var wg sync.WaitGroup
	var mu sync.Mutex
	var all []error
	for _, o := range view.Objects(manifest.KindAlertRule) {
		s := newSink(view, o)
		s.out = w.cfg.Egress
		mu.Lock()
		last := w.rests[s.id]
		mu.Unlock()
		if now.Before(last.until) {
			continue
		}
		wg.Go(func() {
			err := w.sendAll(ctx, &s, now)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				delete(w.rests, s.id)
				w.FailingSeconds.DeleteLabelValues(s.id)
				return
			}
			if last.since.IsZero() {
				last.since = now
			}
			last.pause = min(max(lookEvery, 2*last.pause), longest)
			last.until = now.Add(last.pause)
			w.rests[s.id] = last
			w.FailingSeconds.WithLabelValues(s.id).Set(now.Sub(last.since).Seconds())
			all = append(all, fmt.Errorf("watch %s: %w", s.id, err))
		})
	}
	wg.Wait()
	return errors.Join(all...)
}

// SendTest sends a message by a Watch at once, whatever it is about and at whatever time. Its error says why
// the message was not accepted; it is a *bulkhead.Error if there is no such Watch or it sends nothing.
func (w *Monitor) SendTest(ctx context.Context, watch manifest.Ref) error {
	view, now := w.cfg.Cluster.State().View(), time.Now()
	o, _, ok := view.Object(watch)
	if !ok {
		return bulkhead.NewError(bulkhead.CodeObjectNotFound, "There is no "+watch.String()+".")
	}
	s := newSink(view, o)
	if s.Format == "" {
		return bulkhead.NewError(bulkhead.CodeInvalidQuery, "The Watch has no format, so it sends nothing.")
	}
	s.out = w.cfg.Egress
	if copied := *s.AlertRule; len(s.To) == 0 && watch.Tenant == "" { // its mails go to each tenant's owner
		copied.To = []string{s.From}
		s.AlertRule = &copied
	}
	if err := s.open(w.cfg.OpenCredential); err != nil {
		return err
	}
	return s.send(ctx, []command.Alert{{
		Tenant: cmp.Or(watch.Tenant, "platform"), ID: strconv.FormatInt(now.UnixMilli(), 16), Rule: "test", Subject: "watch " + s.id,
		Text: "This is a test of the Watch " + s.id + ". Nothing is wrong.", At: now.UnixMilli(), ExpiresAt: now.Add(lookEvery).UnixMilli(),
	}})
}

// sendAll sends what waits for one sink, the oldest first, and stores which it has accepted.
func (w *Monitor) sendAll(ctx context.Context, s *sink, now time.Time) error {
	var due, sent []command.Alert
	for _, a := range s.view.Alerts(s.ref.Tenant) {
		again := s.Format == manifest.FormatAlertmanager && a.ExpiresAt > now.UnixMilli() // it wants to hear of them until they end
		if slices.Contains(a.Sinks, s.id) && (again || !slices.Contains(a.Sent, s.id)) && !s.quiet(now.In(ledger.TimeZone(s.view, a.Tenant))) {
			due = append(due, a)
		}
	}
	n := 1
	if s.Format == manifest.FormatAlertmanager {
		n = max(1, len(due)) // it takes them all in one
	}
	err := s.open(w.cfg.OpenCredential)
	for part := range slices.Chunk(due, n) {
		if err == nil {
			err = s.send(ctx, part)
		}
		for i := 0; err == nil && i < len(part); i++ {
			if !slices.Contains(part[i].Sent, s.id) {
				sent = append(sent, command.Alert{Tenant: part[i].Tenant, ID: part[i].ID, Sent: []string{s.id}})
			}
		}
	}
	return errors.Join(err, w.store(context.WithoutCancel(ctx), sent))
}
