package cli

import (
	"cmp"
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

// tenantDeletion holds the flags and state of one run of tenant delete.
type tenantDeletion struct {
	*app
	api        *client.Client
	tenantName string

	skipConfirmation, waitIfBlocked, cancel bool
	acceptUsageDataLoss                     bool
	exportAgePublicKey, exportFile          string
	earliestErasureDate                     string
	timeout                                 time.Duration
}

func (a *app) tenantDeleteCommand() *cobra.Command {
	d := &tenantDeletion{app: a}
	c := &cobra.Command{
		Use:   "delete NAME --reason TEXT [--yes]",
		Short: "Revoke a tenant's access, permanently erase its data, and print a certificate",
		Long: "Revoke a tenant's access immediately, permanently erase its data, and print a certificate of destruction.\n\n" +
			"The erasure runs in the cluster; repeating the command shows its progress. The command exits with 0 when the erasure\n" +
			"is complete, or when it is waiting for a retention date, a legal hold or another user's export (unless --wait is set).",
		Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			d.tenantName = args[0]
			return d.run(cmd)
		},
	}
	f := c.Flags()
	f.BoolVar(&d.skipConfirmation, "yes", false, "do not ask for confirmation")
	f.BoolVar(&d.waitIfBlocked, "wait", false, "also wait for a retention date, a legal hold or another user's export")
	f.BoolVar(&d.cancel, "cancel", false, "cancel an erasure that has not destroyed any data yet; keys stay revoked")
	f.BoolVar(&d.acceptUsageDataLoss, "accept-loss", false,
		"continue without the last receipts if the tenant's worker cannot start; also applies to a running erasure")
	f.StringVar(&d.exportAgePublicKey, "recipient", "",
		"age public key; nothing is destroyed until an export encrypted to it has been downloaded")
	f.StringVar(&d.exportFile, "export", "", "download the encrypted export (see --recipient) to this file")
	f.StringVar(&d.earliestErasureDate, "not-before", "", "keep the data until this day (YYYY-MM-DD, UTC) or time (RFC 3339)")
	durationVar(f, &d.timeout, "timeout", 30*time.Minute, "maximum time to wait; the erasure continues afterwards")
	return c
}

func (d *tenantDeletion) run(cmd *cobra.Command) error {
	if _, err := d.outputFormat(output.FormatTable, output.FormatJSON, output.FormatYAML); err != nil {
		return err
	}
	if d.exportFile != "" && d.exportAgePublicKey == "" {
		return commandErrorf(cmd, "--export requires --recipient, the key that the export is encrypted to")
	}
	body, err := d.buildRequest()
	if err != nil {
		return err
	}
	if d.api, err = d.newClient(); err != nil {
		return err
	}
	if d.cancel {
		if err := requireFlags(cmd, "reason"); err != nil {
			return err
		}
		return d.api.CancelErasure(cmd.Context(), d.tenantName)
	}
	status, err := fetchErasureStatus(cmd.Context(), d.api, d.tenantName)
	if err != nil {
		return err
	}
	if !d.mustRequestErasure(&status) {
		return d.pollErasure(cmd.Context(), status)
	}
	if err := requireFlags(cmd, "reason"); err != nil {
		return err
	}
	if err := d.confirmErasure(cmd.Context(), &status, &body); err != nil {
		return err
	}
	e, err := d.api.EraseTenant(cmd.Context(), d.tenantName, body)
	if err != nil {
		return err
	}
	status.Erasure = &e
	return d.pollErasure(cmd.Context(), status)
}

// mustRequestErasure reports whether the command has to send an erasure request, as opposed to only
// following an erasure that is running or finished.
func (d *tenantDeletion) mustRequestErasure(status *wire.ErasureStatus) bool {
	if !status.Exists {
		return false
	}
	e := status.Erasure
	if e == nil || e.Step == command.StepDone {
		return true
	}
	// --accept-loss can unblock an erasure that is waiting for the tenant's worker.
	return d.acceptUsageDataLoss && e.Step == command.StepDrain
}

func (d *tenantDeletion) buildRequest() (wire.BeginErasure, error) {
	b := wire.BeginErasure{Recipient: d.exportAgePublicKey, AcceptLoss: d.acceptUsageDataLoss}
	if d.earliestErasureDate == "" {
		return b, nil
	}
	for _, form := range []string{time.DateOnly, time.RFC3339} {
		if t, err := time.Parse(form, d.earliestErasureDate); err == nil {
			b.NotBefore = t
			return b, nil
		}
	}
	return b, usageErrorf("--not-before: expected YYYY-MM-DD or a time such as 2027-01-31T00:00:00Z")
}

// confirmErasure shows the effects of the erasure and has the user type the tenant's name, unless --yes is
// set.
func (d *tenantDeletion) confirmErasure(ctx context.Context, status *wire.ErasureStatus, b *wire.BeginErasure) error {
	if d.skipConfirmation {
		return nil
	}
	b.PlanDigest = status.PlanDigest // The erasure fails if the tenant changes after this prompt.
	x := status.Extent
	w := d.streams.Err
	fmt.Fprintf(w, "Tenant %s will be erased. This cannot be undone.\n\n", output.Printable(d.tenantName))
	fmt.Fprintf(w, "  revoked now     %d API keys; all requests are rejected\n", x.Keys)
	if b.Recipient != "" {
		fmt.Fprintf(w, "  waits for       an export encrypted to %s\n", output.Printable(b.Recipient))
	}
	if !b.NotBefore.IsZero() {
		fmt.Fprintf(w, "  waits until     %s\n", b.NotBefore.UTC().Format(time.RFC3339))
	}
	if status.Hold != "" {
		fmt.Fprintf(w, "  blocked by      a legal hold: %s\n", output.Printable(status.Hold))
	}
	fmt.Fprintf(w, "  destroyed       the request log (%d requests) and its encryption key, on %s; %d objects\n",
		x.Requests, strings.Join(x.Nodes, ", "), x.Objects)
	fmt.Fprintf(w, "  kept            %d usage rows, %d audit events, the certificate\n", x.Rows, x.Events)
	fmt.Fprintf(w, "  not affected    exports, escrowed key shares and disk images\n\n")
	typed, err := d.app.prompt(ctx, "Type the tenant's name to continue: ")
	if err == nil && typed != d.tenantName {
		err = errors.New("nothing was changed: the name does not match")
	}
	return err
}

// pollErasure polls the erasure and shows its progress until it is complete or blocked.
func (d *tenantDeletion) pollErasure(ctx context.Context, status wire.ErasureStatus) error {
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	var lastErr error
	for {
		e := status.Erasure
		if e == nil {
			return fmt.Errorf("the erasure of %s was canceled", d.tenantName)
		}
		d.showStep(e)
		if lastErr == nil {
			if e.Step == command.StepDone {
				return d.printCertificate(ctx, e)
			}
			if d.shouldDownloadExport(e) {
				if err := d.downloadAndConfirmExport(ctx, e); err != nil {
					return err
				}
			} else if !d.waitIfBlocked && isErasureBlocked(&status) {
				return d.printBlockedErasureStatus(&status)
			}
		}
		select {
		case <-ctx.Done():
			err := fmt.Errorf("wait for the erasure of %s: it is at step %s: %s: %w", d.tenantName,
				e.Step, cmp.Or(output.Printable(e.Waiting), "in progress"), ctx.Err())
			return errors.Join(err, lastErr)
		case <-tick.C:
		}
		var now wire.ErasureStatus
		now, lastErr = fetchErasureStatus(ctx, d.api, d.tenantName)
		if lastErr == nil {
			status = now
		} else if hasStatus(lastErr, http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound) {
			return lastErr
		}
	}
}

// shouldDownloadExport reports whether the erasure is waiting for the export that this command was told to
// download.
func (d *tenantDeletion) shouldDownloadExport(e *wire.Erasure) bool {
	return d.exportFile != "" && e.Step == command.StepExport && e.ExportSHA256 == "" && e.Recipient == d.exportAgePublicKey
}

// isErasureBlocked reports whether the erasure is waiting for a retention date, a legal hold or an export.
func isErasureBlocked(status *wire.ErasureStatus) bool {
	e := status.Erasure
	if e.Waiting == "" {
		return false // The controller has not looked at this erasure step yet.
	}
	awaitsExport := e.Step == command.StepExport && e.Recipient != "" && e.ExportSHA256 == ""
	return e.Step == command.StepRetain || awaitsExport
}

// printBlockedErasureStatus prints the status of a blocked erasure.
func (d *tenantDeletion) printBlockedErasureStatus(status *wire.ErasureStatus) error {
	d.setStatusLine("")
	return d.print(erasureTable(*status.Erasure), status.Erasure)
}
