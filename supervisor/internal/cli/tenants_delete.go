package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// deletion is one run of tenant delete.
type deletion struct {
	*app
	cl   *client.Client
	name string

	yes, wait, cancel bool
	acceptLoss        bool
	recipient, file   string
	notBefore         string
	patience          time.Duration
}

func (a *app) tenantDeleteCommand() *cobra.Command {
	d := &deletion{app: a}
	c := &cobra.Command{
		Use:   "delete NAME --reason WHY [--yes]",
		Short: "End a tenant's access at once and make its data unreadable for ever, with a certificate",
		Long: "End a tenant's access at once and make its data unreadable for ever, with a certificate.\n\n" +
			"It is a plan of steps that goes on by itself: the same command again shows the plan that runs. It exits with 0\n" +
			"when all is done, or when the plan stands as it was told to: for a retention date, a legal hold, or an archive\n" +
			"that somebody else takes (with --wait it waits for these too).",
		Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			d.name = args[0]
			return d.run(cmd)
		},
	}
	f := c.Flags()
	f.BoolVar(&d.yes, "yes", false, "do not ask")
	f.BoolVar(&d.wait, "wait", false, "wait for a retention date, a hold and somebody else's export too")
	f.BoolVar(&d.cancel, "cancel", false, "give a plan up that has not begun to destroy; keys stay revoked")
	f.BoolVar(&d.acceptLoss, "accept-loss", false, "go on when the last receipts cannot be booked, since the tenant's worker does not start; also for a plan that runs")
	f.StringVar(&d.recipient, "recipient", "", "age public key: destroy nothing before an archive encrypted to it was taken")
	f.StringVar(&d.file, "export", "", "take that archive here, into this file")
	f.StringVar(&d.notBefore, "not-before", "", "keep the data until this day (YYYY-MM-DD, UTC) or time (RFC 3339)")
	durationVar(f, &d.patience, "timeout", 30*time.Minute, "longest wait; the plan itself goes on")
	return c
}

func (d *deletion) run(cmd *cobra.Command) error {
	if _, err := d.outputFormat(output.FormatTable, output.FormatTable, output.FormatJSON, output.FormatYAML); err != nil {
		return err
	}
	if d.file != "" && d.recipient == "" {
		return usagef("%s: --export needs --recipient: the archive is encrypted to it", cmd.CommandPath())
	}
	body, err := d.request()
	if err != nil {
		return err
	}
	if d.cl, err = d.client(); err != nil {
		return err
	}
	if d.cancel {
		if err := d.needReason(cmd); err != nil {
			return err
		}
		return d.cl.Do(cmd.Context(), client.Call{Method: http.MethodDelete, Path: d.path("erasure")}, nil)
	}
	end, err := tenantEnd(cmd.Context(), d.cl, d.name)
	if err != nil {
		return err
	}
	if e := end.Erasure; !end.Exists || e != nil && e.Step != command.StepDone && !(d.acceptLoss && e.Step == command.StepDrain) {
		return d.follow(cmd.Context(), end)
	}
	if err := d.needReason(cmd); err != nil {
		return err
	}
	if err := d.confirmed(cmd.Context(), &end, &body); err != nil {
		return err
	}
	var e wire.Erasure
	if err := d.cl.Do(cmd.Context(), client.Call{Method: http.MethodPost, Path: d.path("erasure"), Body: body}, &e); err != nil {
		return err
	}
	end.Erasure = &e
	return d.follow(cmd.Context(), end)
}

func (d *deletion) path(what string) string {
	return tenantPath(d.name, what)
}

func (d *deletion) request() (wire.BeginErasure, error) {
	b := wire.BeginErasure{Recipient: d.recipient, AcceptLoss: d.acceptLoss}
	if d.notBefore == "" {
		return b, nil
	}
	for _, form := range []string{time.DateOnly, time.RFC3339} {
		if t, err := time.Parse(form, d.notBefore); err == nil {
			b.NotBefore = t
			return b, nil
		}
	}
	return b, usagef("--not-before: want YYYY-MM-DD or a time such as 2027-01-31T00:00:00Z")
}

// confirmed shows what will happen and wants the tenant's name typed, unless --yes was
// given. Nobody is asked in a pipe.
func (d *deletion) confirmed(ctx context.Context, end *wire.ErasureStatus, b *wire.BeginErasure) error {
	if d.yes {
		return nil
	}
	x := end.Extent
	w := d.streams.Err
	fmt.Fprintf(w, "Tenant %s will be erased. There is no way back.\n\n", output.Printable(d.name))
	fmt.Fprintf(w, "  ends at once    %d API keys; every request is refused\n", x.Keys)
	if b.Recipient != "" {
		fmt.Fprintf(w, "  waits for       an archive encrypted to %s\n", output.Printable(b.Recipient))
	}
	if !b.NotBefore.IsZero() {
		fmt.Fprintf(w, "  waits until     %s\n", b.NotBefore.UTC().Format(stampFormat))
	}
	if end.Hold != "" {
		fmt.Fprintf(w, "  is refused      while there is a legal hold: %s\n", output.Printable(end.Hold))
	}
	fmt.Fprintf(w, "  is destroyed    the log of %d requests and the key to every copy of it, on %s; %d objects\n", x.Requests, strings.Join(x.Nodes, ", "), x.Objects)
	fmt.Fprintf(w, "  stays           %d usage rows, %d audit events, the certificate\n", x.Rows, x.Events)
	fmt.Fprintf(w, "  is out of reach exports, escrowed key shares and images of disks\n\n")
	answer, err := d.app.ask(ctx, "Type the tenant's name to go on: ")
	if err == nil && answer != d.name {
		err = errors.New("nothing was done: that is not the tenant's name")
	}
	return err
}

// follow shows the plan until it is done or stands.
func (d *deletion) follow(ctx context.Context, end wire.ErasureStatus) error {
	ctx, cancel := context.WithTimeout(ctx, d.patience)
	defer cancel()
	tick := time.NewTicker(drainPoll)
	defer tick.Stop()
	var last error
	for {
		e := end.Erasure
		if e == nil {
			return fmt.Errorf("the erasure of %s was given up", d.name)
		}
		d.draw(e)
		if last == nil {
			if e.Step == command.StepDone {
				return d.certified(ctx, e)
			}
			if d.mine(e) {
				if err := d.takeArchive(ctx, e); err != nil {
					return err
				}
			} else if !d.wait && stands(&end) {
				return d.standing(&end)
			}
		}
		select {
		case <-ctx.Done():
			err := fmt.Errorf("wait for the erasure of %s: it is at the step %s: %s: %w", d.name, e.Step, firstOf(output.Printable(e.Waiting), "in progress"), ctx.Err())
			return errors.Join(err, last)
		case <-tick.C:
		}
		var now wire.ErasureStatus
		if now, last = tenantEnd(ctx, d.cl, d.name); last == nil {
			end = now
		} else if final(last) {
			return last
		}
	}
}

// final reports whether asking again will not help.
func final(err error) bool {
	var p *client.Problem
	return errors.As(err, &p) && (p.Status == http.StatusUnauthorized || p.Status == http.StatusForbidden || p.Status == http.StatusNotFound)
}

// mine reports whether this command has the archive to take now.
func (d *deletion) mine(e *wire.Erasure) bool {
	return d.file != "" && e.Step == command.StepExport && e.ExportSHA256 == "" && e.Recipient == d.recipient
}

// stands reports whether the plan waits for what only people or time end.
func stands(end *wire.ErasureStatus) bool {
	e := end.Erasure
	if e.Waiting == "" {
		return false // the driver has not looked yet
	}
	return e.Step == command.StepRetain || e.Step == command.StepExport && e.Recipient != "" && e.ExportSHA256 == ""
}

// standing prints a plan that waits.
func (d *deletion) standing(end *wire.ErasureStatus) error {
	d.line("")
	return d.print(erasureTable(*end.Erasure), end.Erasure)
}
