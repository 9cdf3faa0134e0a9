package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/auditlog"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
	"github.com/spf13/cobra"
	"golang.org/x/mod/sumdb/note"
)

func (a *app) auditVerifyCommand() *cobra.Command {
	var tenant, file, key string
	c := &cobra.Command{
		Use:   "verify [--file FILE --key KEY]",
		Short: "Verify the audit log, online or from an export",
		Long:  "Verify the hash chain, Merkle tree and signed checkpoints of the audit log, online or from an export.",
		Args:  noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case (file == "") != (key == ""):
				return usageErrorf("--file and --key must be used together: an export cannot be verified without a trusted key")
			case file != "" && tenant != "":
				return usageErrorf("--file and --tenant cannot be used together: an export contains one log")
			case file != "":
				return a.verifyAuditExport(file, key)
			}
			return a.verifyAudit(cmd.Context(), tenant)
		},
	}
	f := c.Flags()
	f.StringVar(&tenant, "tenant", "", "verify only this tenant's log (default: all logs)")
	f.StringVar(&file, "file", "", "exported log to verify offline")
	f.StringVar(&key, "key", "", "public key, or a file that contains it (see bulkhead audit key)")
	return c
}

// verifyAudit has the node verify the audit logs, prints its reports, and fails unless all are intact.
func (a *app) verifyAudit(ctx context.Context, tenant string) error {
	var reports []auditlog.LogReport
	var summary wire.AuditVerifySummary
	save := func(r io.Reader) error {
		reports, summary = nil, wire.AuditVerifySummary{}
		in := bufio.NewScanner(r)
		in.Buffer(make([]byte, 64<<10), maxRecordBytes)
		for in.Scan() && !summary.End {
			var line wire.AuditVerifySummary
			if err := json.Unmarshal(in.Bytes(), &line); err != nil {
				return fmt.Errorf("read report: %w", err)
			}
			if line.End {
				summary = line
				continue
			}
			var report auditlog.LogReport
			if err := json.Unmarshal(in.Bytes(), &report); err != nil {
				return fmt.Errorf("read report: %w", err)
			}
			reports = append(reports, report)
		}
		return in.Err()
	}
	api, err := a.newClient()
	if err != nil {
		return err
	}
	if err := api.VerifyAudit(ctx, wire.AuditLogQuery{Tenant: tenant}, save); err != nil {
		return err
	}
	if !summary.End || summary.Logs != len(reports) {
		return errors.New("the response was truncated, so the audit log is not verified")
	}
	if err := a.print(auditVerifyTable(reports), reports); err != nil {
		return err
	}
	return auditLogVerificationError(reports, summary.OK)
}

// auditLogVerificationError returns nil if the node's overall result (ok) and the report of every audit log say that the
// logs are intact. Otherwise it returns an error that lists the damage.
func auditLogVerificationError(reports []auditlog.LogReport, ok bool) error {
	var lines []string
	for _, r := range reports {
		ok = ok && r.OK
		for _, f := range r.Findings {
			lines = append(lines, fmt.Sprintf("log %s, records %d to %d: %s", r.Log, f.From, f.To, output.Printable(f.Reason)))
		}
	}
	if ok {
		return nil
	}
	return errors.New(strings.Join(append([]string{"the audit log failed verification"}, lines...), "\n  "))
}

func auditVerifyTable(reports []auditlog.LogReport) output.Table {
	t := output.NewTable("log", "ok", "records", "signed", "checkpoints", "first_damaged", "reason")
	for _, r := range reports {
		first, why := "", ""
		if len(r.Findings) > 0 {
			first, why = strconv.FormatUint(r.Findings[0].From, 10), r.Findings[0].Reason
		}
		t.Add(r.Log, strconv.FormatBool(r.OK), strconv.FormatUint(r.Records, 10),
			strconv.FormatUint(r.Signed, 10), strconv.Itoa(r.Checkpoints), first, why)
	}
	return t
}

// verifyAuditExport verifies an exported audit log offline.
func (a *app) verifyAuditExport(path, key string) error {
	verifier, err := readVerifierKey(key)
	if err != nil {
		return err
	}
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("open export: %w", err)
	}
	defer f.Close()
	report, err := auditlog.VerifyBundle(f, verifier)
	if err != nil {
		return fmt.Errorf("%s failed verification: %w", path, err)
	}
	return a.print(auditExportReportTable(report), report)
}

// readVerifierKey parses key as a public key that verifies signed notes or, failing that, as the name of a file that
// contains one.
func readVerifierKey(key string) (note.Verifier, error) {
	v, err := note.NewVerifier(strings.TrimSpace(key))
	if err == nil {
		return v, nil
	}
	raw, readErr := os.ReadFile(key)
	if readErr != nil {
		return nil, usageErrorf("--key: expected NAME+HASH+BASE64 or a file that contains it")
	}
	if v, err = note.NewVerifier(strings.TrimSpace(string(raw))); err != nil {
		return nil, fmt.Errorf("read key %s: %w", key, err)
	}
	return v, nil
}

// fetchVerifierKey returns the key with which the cluster signs audit checkpoints and statements.
func fetchVerifierKey(ctx context.Context, api *client.Client) (note.Verifier, error) {
	k, err := api.AuditKey(ctx)
	if err != nil {
		return nil, err
	}
	verifier, err := note.NewVerifier(k.Key)
	if err != nil {
		return nil, fmt.Errorf("read the node's key: %w", err)
	}
	return verifier, nil
}

func auditExportReportTable(r auditlog.BundleReport) output.Table {
	t := output.NewTable("log", "records", "checkpoints", "first", "last", "origin")
	const layout = "2006-01-02T15:04:05.000Z"
	t.Add(r.Log, strconv.FormatUint(r.Records, 10), strconv.Itoa(r.Checkpoints), r.First.Format(layout), r.Last.Format(layout), r.Origin)
	return t
}

func (a *app) auditPublicKeyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "key", Short: "Print the public key that verifies audit exports, statements and receipts", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			k, err := api.AuditKey(cmd.Context())
			if err != nil {
				return err
			}
			if a.outputFlag == "" {
				return output.Write(a.streams.Out, []byte(k.Key+"\n"))
			}
			t := output.NewTable("key")
			t.Add(k.Key)
			return a.print(t, k)
		},
	}
}

func (a *app) auditExportCommand() *cobra.Command {
	var tenant, log, file string
	c := &cobra.Command{
		Use: "export --log LOG -f FILE", Short: "Export a complete log with its signed checkpoints for offline verification", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := requireFlags(cmd, "file"); err != nil {
				return err
			}
			if tenant != "" && log != "" {
				return usageErrorf("--log and --tenant cannot be used together")
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			return a.exportAudit(cmd.Context(), api, wire.AuditLogQuery{Tenant: tenant, Log: log}, file)
		},
	}
	f := c.Flags()
	f.StringVar(&log, "log", "", "log to export: platform or tenant/NAME (default: platform)")
	f.StringVar(&tenant, "tenant", "", "export this tenant's log (instead of --log)")
	f.StringVarP(&file, "file", "f", "", "file to write (required)")
	return c
}

// exportAudit downloads a log to path. The file appears only once it is complete, verified and synced.
// Verifying with the node's own key proves only that the download is intact.
func (a *app) exportAudit(ctx context.Context, api *client.Client, q wire.AuditLogQuery, path string) error {
	key, err := fetchVerifierKey(ctx, api)
	if err != nil {
		return err
	}
	f, err := durable.New(path)
	if err != nil {
		return fmt.Errorf("create export: %w", err)
	}
	defer f.Discard()
	save := func(body io.Reader) error {
		if err := a.copyWithProgress(f, body); err != nil {
			return fmt.Errorf("save export: %w", err)
		}
		return nil
	}
	if err := api.ExportAudit(ctx, q, save); err != nil {
		return err
	}
	if err := rewind(f.File); err != nil {
		return fmt.Errorf("write export: %w", err)
	}
	report, err := auditlog.VerifyBundle(f, key)
	if err != nil {
		return fmt.Errorf("the export failed verification: %w", err)
	}
	if err := f.Commit(); err != nil {
		return fmt.Errorf("write export: %w", err)
	}
	return a.print(auditExportReportTable(report), report)
}

func (a *app) auditComplianceControlsCommand() *cobra.Command {
	return &cobra.Command{
		Use: "coverage", Short: "Map audit events to the requirements of PCI DSS, ISO 27001 and NIST 800-53", Args: noArgs,
		RunE: func(*cobra.Command, []string) error {
			rows := auditlog.Coverage()
			t := output.NewTable("standard", "item", "requirement", "implementation", "events", "tests")
			for _, r := range rows {
				t.Add(r.Standard, r.Item, r.Requirement, r.Implementation, strings.Join(r.Actions, " "), strings.Join(r.Tests, " "))
			}
			if a.outputFlag == "" {
				t = t.Select("standard", "item", "implementation", "events")
				t = t.Wrap()
			}
			return a.print(t, rows)
		},
	}
}
