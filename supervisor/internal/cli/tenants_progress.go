package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
)

// stepNames are the steps of a plan in their order, for a bar.
func stepNames() []string {
	return []string{
		command.StepDrain, command.StepExport, command.StepRetain, command.StepShred,
		command.StepDeleteState, command.StepSnapshots, command.StepCertify, command.StepDone,
	}
}

// draw draws how far the plan is, on a terminal.
func (d *deletion) draw(e *wire.Erasure) {
	at, last, text := max(0, slices.Index(stepNames(), e.Step)), len(stepNames())-1, e.Step
	if e.Waiting != "" {
		text += ": " + output.Printable(e.Waiting)
	}
	d.step(at, last, fmt.Sprintf("%d/%d %.70s", at, last, text))
}

// takeArchive downloads the archive that the plan waits for, and says so.
func (d *deletion) takeArchive(ctx context.Context, e *wire.Erasure) error {
	sum, err := d.download(ctx, d.cl, d.name, e.Recipient, d.file)
	if err != nil {
		return err
	}
	return confirmExport(ctx, d.cl, d.name, sum)
}

func confirmExport(ctx context.Context, cl *client.Client, name, sum string) error {
	r := client.Call{Method: http.MethodPost, Path: tenantPath(name, "export"), Body: wire.ConfirmExport{SHA256: sum}}
	if err := cl.Do(ctx, r, nil); err != nil {
		return fmt.Errorf("the archive is here, but the plan does not know it: %w", err)
	}
	return nil
}

// finished is what a program gets of a deletion that is done.
type finished struct {
	Erasure     *wire.Erasure `json:"erasure"`
	Certificate string        `json:"certificate"`
	Key         string        `json:"key"`
}

// certified prints the certificate.
func (d *deletion) certified(ctx context.Context, e *wire.Erasure) error {
	var c wire.Certificate
	if err := d.cl.Do(ctx, client.Call{Method: http.MethodGet, Path: d.path("certificate")}, &c); err != nil {
		return err
	}
	switch d.output {
	case output.FormatJSON:
		return output.WriteJSON(d.streams.Out, finished{e, c.Certificate, c.Key})
	case output.FormatYAML:
		return output.WriteYAML(d.streams.Out, finished{e, c.Certificate, c.Key})
	}
	_, err := io.WriteString(d.streams.Out, c.Certificate)
	return err
}
