package cli

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
)

// erasureSteps returns the steps of an erasure in order.
func erasureSteps() []string {
	return []string{
		command.StepDrain, command.StepExport, command.StepRetain, command.StepShred,
		command.StepDeleteState, command.StepSnapshots, command.StepCertify, command.StepDone,
	}
}

// showStep draws the progress of the erasure on the terminal.
func (d *tenantDeletion) showStep(e *wire.Erasure) {
	at := max(0, slices.Index(erasureSteps(), e.Step))
	last := len(erasureSteps()) - 1
	text := e.Step
	if e.Waiting != "" {
		text += ": " + output.Printable(e.Waiting)
	}
	d.showProgress(at, last, fmt.Sprintf("%d/%d %.70s", at, last, text))
}

// downloadAndConfirmExport downloads the export of the tenant's data and reports the completed download to the
// server, so that the erasure can continue.
func (d *tenantDeletion) downloadAndConfirmExport(ctx context.Context, e *wire.Erasure) error {
	sum, err := d.downloadExport(ctx, d.api, d.tenantName, e.Recipient, d.exportFile)
	if err != nil {
		return err
	}
	return confirmExport(ctx, d.api, d.tenantName, sum)
}

func confirmExport(ctx context.Context, api *client.Client, name, sum string) error {
	if _, err := api.ConfirmExport(ctx, name, sum); err != nil {
		return fmt.Errorf("the export was downloaded, but could not be confirmed: %w", err)
	}
	return nil
}

// erasureResult is the JSON and YAML output of a completed tenant delete.
type erasureResult struct {
	Erasure     *wire.Erasure `json:"erasure"`
	Certificate string        `json:"certificate"`
	Key         string        `json:"key"`
}

// printCertificate prints the certificate of destruction for a completed erasure.
func (d *tenantDeletion) printCertificate(ctx context.Context, e *wire.Erasure) error {
	c, err := d.api.Certificate(ctx, d.tenantName)
	if err != nil {
		return err
	}
	switch d.outputFlag {
	case output.FormatJSON:
		return output.WriteJSON(d.streams.Out, erasureResult{e, c.Certificate, c.Key})
	case output.FormatYAML:
		return output.WriteYAML(d.streams.Out, erasureResult{e, c.Certificate, c.Key})
	}
	_, err = io.WriteString(d.streams.Out, c.Certificate)
	return err
}
