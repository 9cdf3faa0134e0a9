package cli

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/erasure"
	"github.com/spf13/cobra"
)

// maxErasureCertificateBytes limits the size of the signed certificate which attests that a tenant's data was destroyed.
const maxErasureCertificateBytes = 64 << 10

func (a *app) erasureCertificateCommand() *cobra.Command {
	var file, verify, key string
	c := &cobra.Command{
		Use:   "certificate NAME [-f FILE] | certificate --verify FILE --key KEY",
		Short: "Print a tenant's certificate of destruction, or verify one offline",
		Args: func(cmd *cobra.Command, args []string) error {
			if verify != "" {
				return noArgs(cmd, args)
			}
			return exactArgs("NAME")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if verify != "" {
				if err := requireFlags(cmd, "key"); err != nil {
					return err
				}
				return a.verifyErasureCertificate(verify, key)
			}
			return a.showErasureCertificate(cmd, args[0], file)
		},
	}
	c.Flags().StringVarP(&file, "file", "f", "", "write the certificate to this file")
	c.Flags().StringVar(&verify, "verify", "", "verify this certificate file offline")
	c.Flags().StringVar(&key, "key", "", "with --verify, the cluster's public key, obtained in advance")
	return c
}

func (a *app) showErasureCertificate(cmd *cobra.Command, name, file string) error {
	out, err := a.outputFormat(output.FormatTable, output.FormatJSON, output.FormatYAML)
	if err != nil {
		return err
	}
	api, err := a.newClient()
	if err != nil {
		return err
	}
	c, err := api.Certificate(cmd.Context(), name)
	if err != nil {
		return err
	}
	if file != "" {
		if err := os.WriteFile(file, []byte(c.Certificate), 0o644); err != nil {
			return fmt.Errorf("write certificate: %w", err)
		}
		t := output.NewTable("tenant", "file", "key")
		t.Add(name, file, c.Key)
		return a.print(t, c)
	}
	switch out {
	case output.FormatJSON:
		return output.WriteJSON(a.streams.Out, c)
	case output.FormatYAML:
		return output.WriteYAML(a.streams.Out, c)
	}
	return output.Write(a.streams.Out, []byte(c.Certificate))
}

func (a *app) verifyErasureCertificate(file, key string) error {
	f, err := os.Open(file)
	if err != nil {
		return fmt.Errorf("open certificate: %w", err)
	}
	defer f.Close()
	raw, err := io.ReadAll(io.LimitReader(f, maxErasureCertificateBytes))
	if err != nil {
		return fmt.Errorf("read certificate: %w", err)
	}
	c, err := erasure.VerifyCertificate(raw, key)
	if err != nil {
		return err
	}
	t := output.NewTable("tenant", "cluster", "plan", "certified", "nodes", "keys_revoked", "share", "reason")
	nodes := map[string]bool{}
	for _, n := range c.Nodes {
		nodes[n.Node] = true
	}
	t.Add(string(c.Tenant), c.Cluster, c.Plan, c.Certified.Format(time.RFC3339),
		strconv.Itoa(len(nodes)), strconv.Itoa(c.KeysRevoked), c.Share, c.Reason)
	return a.print(t, c)
}
