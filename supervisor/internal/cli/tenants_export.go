package cli

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
	"github.com/spf13/cobra"
)

// exportResult is the output of tenant export.
type exportResult struct {
	Tenant    string `json:"tenant"`
	File      string `json:"file"`
	SHA256    string `json:"sha256"`
	Confirmed bool   `json:"confirmed"` // an erasure of the tenant was waiting for this export and now continues
}

func (a *app) tenantExportCommand() *cobra.Command {
	var recipient, file string
	c := &cobra.Command{
		Use: "export NAME --recipient KEY -f FILE", Short: "Download all data of a tenant, encrypted to an age key",
		Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := requireFlags(cmd, "recipient", "file"); err != nil {
				return err
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			ctx, name := cmd.Context(), args[0]
			// Check before the download whether an erasure of the tenant is waiting for this export. An export that
			// started before the erasure reached that step may lack the tenant's last records.
			isAwaited, err := a.isErasureWaitingForExport(ctx, api, name, recipient)
			if err != nil {
				return err
			}
			sum, err := a.downloadExport(ctx, api, name, recipient, file)
			if err != nil {
				return err
			}
			if isAwaited {
				if err := confirmExport(ctx, api, name, sum); err != nil {
					return err
				}
			}
			t := output.NewTable("tenant", "file", "sha256", "confirmed")
			t.Add(name, file, sum, strconv.FormatBool(isAwaited))
			return a.print(t, exportResult{name, file, sum, isAwaited})
		},
	}
	c.Flags().StringVar(&recipient, "recipient", "", "age public key (required)")
	c.Flags().StringVarP(&file, "file", "f", "", "file to write (required)")
	return c
}

// isErasureWaitingForExport reports whether an erasure is waiting for an export to recipient. It returns false for a
// caller who may export but may not view erasures.
func (a *app) isErasureWaitingForExport(ctx context.Context, api *client.Client, name, recipient string) (bool, error) {
	status, err := fetchErasureStatus(ctx, api, name)
	if hasStatus(err, http.StatusForbidden, http.StatusNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	e := status.Erasure
	return e != nil && e.Step == command.StepExport && e.Recipient == recipient && e.ExportSHA256 == "", nil
}

// downloadExport downloads a tenant's export to path and returns its SHA-256. The file appears only once
// it is complete and synced.
func (a *app) downloadExport(ctx context.Context, api *client.Client, name, recipient, path string) (sum string, err error) {
	f, err := durable.New(path)
	if err != nil {
		return "", fmt.Errorf("create archive: %w", err)
	}
	defer f.Discard()
	hash := sha256.New()
	bar := &transferProgress{app: a}
	save := func(body io.Reader) error {
		if err := f.Truncate(0); err != nil { // Discard the partial response of a node that failed.
			return err
		}
		if err := rewind(f.File); err != nil {
			return err
		}
		hash.Reset()
		if _, err := io.Copy(io.MultiWriter(f, hash, bar), body); err != nil {
			return fmt.Errorf("export %s: the archive was truncated: %w", name, err)
		}
		return nil
	}
	if err := api.ExportTenant(ctx, name, recipient, bar.start, save); err != nil {
		return "", err
	}
	bar.finish()
	if err := f.Commit(); err != nil {
		return "", fmt.Errorf("write archive: %w", err)
	}
	return hex.EncodeToString(hash.Sum(nil)), nil
}
