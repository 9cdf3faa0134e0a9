package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

const (
	topHistory = 10               // frames in a tenant's sparkline
	topWidth   = 100              // characters that a terminal needs for all columns
	topFrames  = 30               // frames of one stream: a minute
	topSilence = 30 * time.Second // without a frame, after which a node counts as gone
)

// top is the screen of bulkhead top. Its exported fields are the output for programs.
type top struct {
	wire.Activity
	Nodes []wire.NodeStatus `json:"nodes,omitempty"` // only for those who may see the cluster

	app     *app
	tenant  string
	rows    int
	noNodes bool // the caller may not see the cluster
	rates   map[bulkhead.TenantID][]float64
}

func (a *app) topCommand() *cobra.Command {
	t := &top{app: a}
	c := &cobra.Command{
		Use: "top", Short: "Watch tenants live: rates, today's spend, the nearest limit, and the nodes", Args: noArgs,
		Long: "Watch tenants live: rates, today's spend, the nearest limit, and the nodes. Ctrl-C ends it.\n" +
			"In a pipe, or with -o, it measures for two seconds and prints once.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if t.rows < 1 || t.rows > 100 {
				return usagef("--rows %d: want 1 to 100", t.rows)
			}
			if width, _ := a.screenSize(); width > 0 && a.output == "" {
				return t.live(cmd.Context())
			}
			if err := t.watch(cmd.Context(), 2, func() {}); err != nil {
				return err
			}
			if t.More > 0 {
				fmt.Fprintf(a.streams.Err, "bulkhead: lines left out: %d\n", t.More)
			}
			return a.print(t.table(), t)
		},
	}
	c.Flags().StringVar(&t.tenant, "tenant", "", "only this tenant")
	c.Flags().IntVar(&t.rows, "rows", 20, "most tenants, the busiest first")
	return c
}

// live draws on the terminal's alternate screen until ctx ends. Once it has drawn, it outlasts
// nodes that fail, but not a refusal.
func (t *top) live(ctx context.Context) error {
	fmt.Fprint(t.app.streams.Out, "\x1b[?1049h")
	defer fmt.Fprint(t.app.streams.Out, "\x1b[?1049l")
	for {
		err := t.watch(ctx, topFrames, func() { t.draw("") })
		var p *client.Problem
		switch {
		case ctx.Err() != nil:
			return nil
		case t.At.IsZero() || errors.As(err, &p) && p.Status < http.StatusInternalServerError:
			return err
		case err != nil:
			t.draw("these figures are old: " + output.Printable(err.Error()))
			select {
			case <-ctx.Done():
			case <-time.After(2 * time.Second):
			}
		}
	}
}

// watch reads one stream of so many frames into t, and calls show after each.
func (t *top) watch(ctx context.Context, frames int, show func()) error {
	cl, err := t.app.client() // anew, for a sign-in may need refreshing
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(topSilence, cancel)
	defer silence.Stop()
	q := query("tenant", t.tenant, "rows", strconv.Itoa(t.rows), "frames", strconv.Itoa(frames))
	return cl.Do(ctx, client.Call{Method: http.MethodGet, Path: "/activity", Query: q, Stream: func(body io.Reader) error {
		in := json.NewDecoder(body)
		for i := range frames {
			var frame wire.Activity
			if err := in.Decode(&frame); err != nil {
				return fmt.Errorf("read activity: %w", err)
			}
			if silence.Reset(topSilence); i > 0 || t.At.IsZero() { // a stream's first frame has no rates
				t.update(ctx, cl, frame)
				show()
			}
		}
		return nil
	}}, nil)
}

// update stores frame and asks for the nodes.
func (t *top) update(ctx context.Context, cl *client.Client, frame wire.Activity) {
	rates := map[bulkhead.TenantID][]float64{}
	for _, r := range frame.Tenants {
		past := append(t.rates[r.Tenant], r.Rate)
		rates[r.Tenant] = past[max(0, len(past)-topHistory):]
	}
	var st wire.ClusterStatus
	if !t.noNodes {
		var p *client.Problem
		t.noNodes = errors.As(cl.Do(ctx, client.Call{Method: http.MethodGet, Path: "/cluster"}, &st), &p) && p.Status == http.StatusForbidden
	}
	t.Activity, t.Nodes, t.rates = frame, st.Nodes, rates
}

func (t *top) table() output.Table {
	out := output.NewTable("tenant", "req/s", "trend", "today", "failed", "refused", "cost", "nearest_limit")
	for _, r := range t.Tenants {
		var cost []string
		for currency, amount := range r.Cost {
			cost = append(cost, number(amount).FloatString(decimals(number(amount)))+" "+currency)
		}
		slices.Sort(cost)
		limit, _ := limitCell(r)
		out.Add(string(r.Tenant), fmt.Sprintf("%5.1f", r.Rate), fmt.Sprintf("%*s", topHistory, output.Sparkline(t.rates[r.Tenant])),
			fmt.Sprintf("%5d", r.Requests), fmt.Sprintf("%6d", r.Failed), fmt.Sprintf("%7d", r.Refused), strings.Join(cost, " + "), limit)
	}
	return out
}

// limitCell describes the nearest limit of r, and returns the style of its line.
func limitCell(r wire.TenantActivity) (text string, s style) {
	switch {
	case r.Suspended:
		return "suspended", yellow
	case r.Unresponsive:
		return "worker does not answer", red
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

// draw replaces the screen, cut to its size, with a warning below the title.
func (t *top) draw(warning string) {
	width, height := t.app.screenSize()
	var lines []string
	add := func(s style, text string) {
		if len([]rune(text)) >= width {
			text = fmt.Sprintf("%.*s…", max(0, width-2), text)
		}
		lines = append(lines, t.app.paint(s, text))
	}
	add(bold, fmt.Sprintf("bulkhead top  %s  tenants: %d  Ctrl-C ends it", t.At.Local().Format(time.TimeOnly), len(t.Tenants)+t.More))
	add(red, warning)
	if len(t.Nodes) > 0 {
		all := statusTable(&wire.ClusterStatus{Nodes: t.Nodes})
		head, rows := tableLines(all.Select("node", "role", "state", "tenants", "lag", "version"))
		add(bold, head)
		for i, n := range t.Nodes {
			if n.Alive {
				add(unstyled, rows[i])
			} else {
				add(red, rows[i])
			}
		}
		add(unstyled, "")
	}
	tenants := t.table()
	if width < topWidth {
		tenants = tenants.Select("tenant", "req/s", "failed", "refused", "cost", "nearest_limit")
	}
	head, rows := tableLines(tenants)
	add(bold, head)
	fit := max(0, min(len(t.Tenants), height-len(lines)-1))
	for i, r := range t.Tenants[:fit] {
		_, s := limitCell(r)
		add(s, rows[i])
	}
	if more := t.More + len(t.Tenants) - fit; more > 0 {
		add(unstyled, fmt.Sprintf("and %d more", more))
	}
	fmt.Fprint(t.app.streams.Out, "\x1b[H"+strings.Join(lines[:min(len(lines), height)], "\x1b[K\n")+"\x1b[J")
}

func tableLines(t output.Table) (head string, rows []string) {
	var text strings.Builder
	t.WriteText(&text)
	lines := strings.Split(text.String(), "\n")
	return lines[0], lines[1:]
}
