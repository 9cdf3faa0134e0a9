package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

const (
	topSparklineSampleCount  = 10  // number of request rate samples in a tenant's sparkline
	topMinWidthForAllColumns = 100 // terminal width needed to show all columns
	// topUpdatesPerRequest is the number of screen updates per streaming request, which lasts one minute.
	topUpdatesPerRequest = 30
	topIdleTimeout       = 30 * time.Second // a stream without an update for this long is abandoned
)

// topView holds the state of bulkhead top. Its exported fields are the JSON and YAML output.
type topView struct {
	wire.Activity
	Nodes []wire.NodeStatus `json:"nodes,omitempty"` // empty unless the caller may view the cluster

	app                *app
	tenant             string
	maxRows            int
	isNodeListDenied   bool // the caller may not view the cluster
	requestRateHistory map[bulkhead.TenantID][]float64
}

func (a *app) topCommand() *cobra.Command {
	t := &topView{app: a}
	c := &cobra.Command{
		Use: "top", Short: "Show a live view of request rates, spend, limits and nodes", Args: noArgs,
		Long: "Show a live view of each tenant's request rate, spend and most used limit, and of the nodes. Press Ctrl-C to exit.\n" +
			"In a pipe or with -o, it measures for two seconds and prints once.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if t.maxRows < 1 || t.maxRows > 100 {
				return usageErrorf("--rows %d: expected 1 to 100", t.maxRows)
			}
			if width, _ := a.screenSize(); width > 0 && a.outputFlag == "" {
				return t.runLive(cmd.Context())
			}
			if err := t.readActivityUpdates(cmd.Context(), 2, func() {}); err != nil {
				return err
			}
			if t.More > 0 {
				fmt.Fprintf(a.streams.Err, "bulkhead: rows omitted: %d; raise --rows to see them\n", t.More)
			}
			return a.print(t.tenantTable(), t)
		},
	}
	c.Flags().StringVar(&t.tenant, "tenant", "", "show only this tenant")
	c.Flags().IntVar(&t.maxRows, "rows", 20, "maximum number of tenants, busiest first")
	return c
}

// runLive draws on the terminal's alternate screen until ctx ends. After the first frame, it retries on
// network and server errors, but returns a client error such as 403.
func (t *topView) runLive(ctx context.Context) error {
	fmt.Fprint(t.app.streams.Out, "\x1b[?1049h")
	defer fmt.Fprint(t.app.streams.Out, "\x1b[?1049l")
	for {
		err := t.readActivityUpdates(ctx, topUpdatesPerRequest, func() { t.draw("") })
		p, isProblem := errors.AsType[*client.Problem](err)
		isClientError := isProblem && p.Status < http.StatusInternalServerError
		switch {
		case ctx.Err() != nil:
			return nil
		case t.At.IsZero() || isClientError:
			return err
		case err != nil:
			t.draw("stale data: " + output.Printable(err.Error()))
			select {
			case <-ctx.Done():
			case <-time.After(2 * time.Second):
			}
		}
	}
}

// readActivityUpdates reads the given number of updates (frames) from the activity stream, and calls show after storing
// each in t.
func (t *topView) readActivityUpdates(ctx context.Context, frames int, show func()) error {
	api, err := t.app.newClient() // A new client refreshes an expiring login session.
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(topIdleTimeout, cancel)
	defer silence.Stop()
	return api.WatchActivity(ctx, wire.ActivityQuery{Tenant: t.tenant, Rows: t.maxRows, Frames: frames}, func(body io.Reader) error {
		in := json.NewDecoder(body)
		for i := range frames {
			var frame wire.Activity
			if err := in.Decode(&frame); err != nil {
				return fmt.Errorf("read activity: %w", err)
			}
			silence.Reset(topIdleTimeout)
			if i > 0 || t.At.IsZero() { // Skip the first update of a reopened stream: rates need two updates.
				t.update(ctx, api, frame)
				show()
			}
		}
		return nil
	})
}

// update stores frame, the latest snapshot of the tenants' usage, and fetches the status of the nodes.
func (t *topView) update(ctx context.Context, api *client.Client, frame wire.Activity) {
	rates := map[bulkhead.TenantID][]float64{}
	for _, r := range frame.Tenants {
		past := append(slices.Clone(t.requestRateHistory[r.Tenant]), r.Rate)
		rates[r.Tenant] = past[max(0, len(past)-topSparklineSampleCount):]
	}
	var st wire.ClusterStatus
	if !t.isNodeListDenied {
		var err error
		st, err = api.ClusterStatus(ctx)
		t.isNodeListDenied = hasStatus(err, http.StatusForbidden)
	}
	t.Activity = frame
	t.Nodes = st.Nodes
	t.requestRateHistory = rates
}

func (t *topView) tenantTable() output.Table {
	out := output.NewTable("tenant", "req/s", "trend", "today", "failed", "refused", "cost", "nearest_limit")
	for _, r := range t.Tenants {
		var cost []string
		for currency, amount := range r.Cost {
			cost = append(cost, parseNumber(amount).FloatString(decimalPlaces(parseNumber(amount)))+" "+currency)
		}
		slices.Sort(cost)
		limit, _ := formatMostUsedLimit(r)
		out.Add(string(r.Tenant), fmt.Sprintf("%5.1f", r.Rate),
			fmt.Sprintf("%*s", topSparklineSampleCount, output.Sparkline(t.requestRateHistory[r.Tenant])),
			fmt.Sprintf("%5d", r.Requests), fmt.Sprintf("%6d", r.Failed), fmt.Sprintf("%7d", r.Refused), strings.Join(cost, " + "), limit)
	}
	return out
}

// formatMostUsedLimit returns the table cell for the tenant's limit that is closest to exhaustion, and the style for the
// tenant's row.
func formatMostUsedLimit(r wire.TenantActivity) (text string, s textStyle) {
	switch {
	case r.Suspended:
		return "suspended", yellow
	case r.Unresponsive:
		return "worker not responding", red
	case r.Limit == nil:
		return "", unstyled
	case r.Limit.Utilization >= 0.99:
		s = red
	case r.Limit.Utilization >= 0.8:
		s = yellow
	}
	percent := int(100*r.Limit.Utilization + 0.5)
	return fmt.Sprintf("%3d%% %s %s", percent, output.ProgressBar(percent, 100, 10), r.Limit.Limit), s
}

// draw redraws the screen, cropped to the terminal's size, with warning below the title.
func (t *topView) draw(warning string) {
	width, height := t.app.screenSize()
	var lines []string
	add := func(s textStyle, text string) {
		if len([]rune(text)) >= width {
			text = fmt.Sprintf("%.*s…", max(0, width-2), text)
		}
		lines = append(lines, t.app.colorize(s, text))
	}
	add(bold, fmt.Sprintf("bulkhead top  %s  tenants: %d  Ctrl-C to exit", t.At.Local().Format(time.TimeOnly), len(t.Tenants)+t.More))
	add(red, warning)
	if len(t.Nodes) > 0 {
		all := nodeTable(&wire.ClusterStatus{Nodes: t.Nodes})
		heading, rows := tableLines(all.Select("node", "role", "state", "tenants", "lag", "version"))
		add(bold, heading)
		for i, n := range t.Nodes {
			if n.Alive {
				add(unstyled, rows[i])
			} else {
				add(red, rows[i])
			}
		}
		add(unstyled, "")
	}
	tenants := t.tenantTable()
	if width < topMinWidthForAllColumns {
		tenants = tenants.Select("tenant", "req/s", "failed", "refused", "cost", "nearest_limit")
	}
	heading, rows := tableLines(tenants)
	add(bold, heading)
	fit := max(0, min(len(t.Tenants), height-len(lines)-1))
	for i, r := range t.Tenants[:fit] {
		_, s := formatMostUsedLimit(r)
		add(s, rows[i])
	}
	if more := t.More + len(t.Tenants) - fit; more > 0 {
		add(unstyled, fmt.Sprintf("and %d more", more))
	}
	fmt.Fprint(t.app.streams.Out, "\x1b[H"+strings.Join(lines[:min(len(lines), height)], "\x1b[K\n")+"\x1b[J")
}

func tableLines(t output.Table) (heading string, rows []string) {
	var text strings.Builder
	t.WriteText(&text)
	lines := strings.Split(text.String(), "\n")
	return lines[0], lines[1:]
}
