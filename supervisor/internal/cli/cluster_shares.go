package cli

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"

	"filippo.io/age"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/shares"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
	"github.com/spf13/cobra"
)

// ageHeader is the first line of every age-encrypted file.
const ageHeader = "age-encryption.org/v1\n"

// maxAgeIdentityFileBytes limits the size of a file of age private keys.
const maxAgeIdentityFileBytes = 64 << 10

func (a *app) keySharesCommand() *cobra.Command {
	return newCommandGroup("shares", "Back up and restore the tenants' key shares, which snapshots do not contain",
		a.keySharesSaveCommand(), a.keySharesRestoreCommand())
}

// keyShareBackupSummary is the output of "bulkhead cluster shares save", which backs up the tenants' decryption secrets.
type keyShareBackupSummary struct {
	File   string `json:"file"`
	Size   int    `json:"size"`
	SHA256 string `json:"sha256"`
}

func (a *app) keySharesSaveCommand() *cobra.Command {
	var recipient, file string
	c := &cobra.Command{
		Use: "save --recipient age1... -f FILE", Short: "Write the key shares of all tenants to an encrypted file",
		Long: "Write the key shares of all tenants to a file that is encrypted to an age public key.\n\n" +
			"A snapshot, this file and the cluster key together are a complete backup, so store them separately. They can also\n" +
			"recover a tenant that is erased later: after an erasure, destroy the files that predate it.",
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := requireFlags(cmd, "recipient", "file"); err != nil {
				return err
			}
			if _, err := shares.ParseRecipient(recipient); err != nil {
				return usageErrorf("--recipient: %w", err)
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			saved, err := downloadKeyShareBackup(cmd.Context(), api, recipient, file)
			if err != nil {
				return err
			}
			t := output.NewTable("file", "size", "sha256")
			t.Add(saved.File, strconv.Itoa(saved.Size), saved.SHA256)
			return a.print(t, saved)
		},
	}
	c.Flags().StringVar(&recipient, "recipient", "", "age public key to encrypt the file to (required)")
	c.Flags().StringVarP(&file, "file", "f", "", "file to write (required)")
	return c
}

// maxKeyShareBackupBytes limits the size of a backup file of key shares (the tenants' decryption secrets).
const maxKeyShareBackupBytes = 256 << 20

// downloadKeyShareBackup downloads an encrypted backup of the key shares (the tenants' decryption secrets) to path, which it
// replaces atomically.
func downloadKeyShareBackup(ctx context.Context, api *client.Client, recipient, path string) (out keyShareBackupSummary, err error) {
	var body bytes.Buffer
	save := func(r io.Reader) error {
		body.Reset() // Discard the partial response of a node that failed.
		_, err := io.Copy(&body, io.LimitReader(r, maxKeyShareBackupBytes))
		return err
	}
	if err := api.SaveShares(ctx, recipient, save); err != nil {
		return out, err
	}
	if !bytes.HasPrefix(body.Bytes(), []byte(ageHeader)) {
		return out, errors.New("save key shares: the response is not an age file")
	}
	if err := durable.Replace(path, body.Bytes()); err != nil {
		return out, fmt.Errorf("save key shares: %w", err)
	}
	sum := sha256.Sum256(body.Bytes())
	return keyShareBackupSummary{path, body.Len(), hex.EncodeToString(sum[:])}, nil
}

func (a *app) keySharesRestoreCommand() *cobra.Command {
	var file, identity string
	c := &cobra.Command{
		Use: "restore -f FILE --identity KEYFILE", Short: "Restore key shares from a file to the cluster's nodes", Args: noArgs,
		Long: "Restore key shares from a file, after a snapshot was restored on new machines.\n\n" +
			"The file is decrypted locally and the shares are encrypted to the cluster's key before they are sent. Shares that\n" +
			"were destroyed by an erasure are rejected.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := requireFlags(cmd, "file", "identity"); err != nil {
				return err
			}
			all, err := readKeyShareBackup(file, identity)
			if err != nil {
				return err
			}
			defer all.Wipe()
			api, err := a.newClient()
			if err != nil {
				return err
			}
			return a.restoreKeyShares(cmd.Context(), api, all)
		},
	}
	c.Flags().StringVarP(&file, "file", "f", "", "file written by bulkhead cluster shares save (required)")
	c.Flags().StringVar(&identity, "identity", "", "file with the age private key (required)")
	return c
}

func readKeyShareBackup(file, identity string) (*shares.Escrow, error) {
	keys, err := os.Open(identity)
	if err != nil {
		return nil, fmt.Errorf("open identity: %w", err)
	}
	defer keys.Close()
	identities, err := age.ParseIdentities(io.LimitReader(keys, maxAgeIdentityFileBytes))
	if err != nil {
		return nil, fmt.Errorf("identity %s does not contain an age private key: %w", identity, err)
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, fmt.Errorf("open key shares: %w", err)
	}
	defer f.Close()
	return shares.ReadEscrow(f, identities...)
}

// restoreKeyShares uploads the tenants' key shares from a backup and prints the result for each. It fails if any
// was rejected.
func (a *app) restoreKeyShares(ctx context.Context, api *client.Client, all *shares.Escrow) error {
	key, err := api.SealingKey(ctx)
	if err != nil {
		return err
	}
	batches, err := all.Seal(key.PublicKey)
	if err != nil {
		return err
	}
	done := wire.SharesRestored{Shares: []wire.RestoredShare{}}
	for _, sealed := range batches {
		part, err := api.RestoreShares(ctx, sealed)
		if err != nil {
			return fmt.Errorf("after %d of %d key shares: %w", len(done.Shares), len(all.Shares), err)
		}
		done.Shares = append(done.Shares, part.Shares...)
	}
	rejected := 0
	t := output.NewTable("tenant", "share", "restored")
	for _, s := range done.Shares {
		if s.Error != "" {
			rejected++
		}
		t.Add(s.Tenant, s.ID, cmp.Or(s.Error, "yes"))
	}
	if err := a.print(t, done); err != nil {
		return err
	}
	if rejected > 0 {
		return fmt.Errorf("%d of %d key shares were not restored", rejected, len(done.Shares))
	}
	return nil
}
