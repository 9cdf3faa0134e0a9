package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) keyImportCommand() *cobra.Command {
	var lifetime time.Duration
	c := &cobra.Command{
		Use: "import FILE", Short: "Temporarily accept another gateway's keys, from a file written by bulkhead import litellm --keys",
		Args: exactArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			f, err := os.Open(args[0])
			if err != nil {
				return fmt.Errorf("open keys: %w", err)
			}
			defer f.Close()
			info, err := f.Stat()
			if err != nil {
				return fmt.Errorf("open keys: %w", err)
			}
			defer a.setStatusLine("")
			var imported, existing int
			in := json.NewDecoder(f)
			in.DisallowUnknownFields()
			for {
				var k wire.CreateKey
				err := in.Decode(&k)
				if err == nil && k.Hash == "" { // Without a hash, the node would generate a new key.
					err = errors.New("the key has no hash")
				}
				if errors.Is(err, io.EOF) {
					a.setStatusLine("")
					return a.printf("%d keys imported, %d already existed; bulkhead key rotations shows which are still in use\n",
						imported, existing)
				}
				if err != nil {
					return fmt.Errorf("read %s: object %d: %w; the earlier keys were imported", args[0], imported+existing+1, err)
				}
				if end := time.Now().Add(lifetime).UTC(); lifetime > 0 && (k.ExpiresAt.IsZero() || k.ExpiresAt.After(end)) {
					k.ExpiresAt = end
				}
				a.setStatusLine(fmt.Sprintf("%s key %d", output.ProgressBar(int(in.InputOffset()), int(info.Size()), 40),
					imported+existing+1))
				_, err = api.CreateKey(cmd.Context(), k)
				var p *client.Problem
				switch {
				case errors.As(err, &p) && p.Code == string(bulkhead.CodeKeyExists):
					existing++ // An earlier run has imported it.
				case err != nil:
					return fmt.Errorf("key %d (%s): %w; the earlier keys were imported", imported+existing+1, k.Display, err)
				default:
					imported++
				}
			}
		},
	}
	durationVar(c.Flags(), &lifetime, "expires-in", 0,
		"maximum remaining lifetime of the keys, such as 720h (default: as policies allow, at most 2160h)")
	return c
}
