package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) keyImportCommand() *cobra.Command {
	var life time.Duration
	c := &cobra.Command{
		Use: "import FILE", Short: "Let clients use the keys that another gateway gave them, for a while; FILE is of bulkhead import litellm --keys", Args: exactArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, err := a.client()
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
			defer a.line("")
			made, known, in := 0, 0, json.NewDecoder(f)
			in.DisallowUnknownFields()
			for {
				var k wire.CreateKey
				err := in.Decode(&k)
				if err == nil && k.Hash == "" { // the node would make a key
					err = errors.New("it has no hash")
				}
				if errors.Is(err, io.EOF) {
					a.line("")
					return output.Write(a.streams.Out, fmt.Appendf(nil, "%d keys imported, %d were there; bulkhead key rotations shows who still uses them\n", made, known))
				} else if err != nil {
					return fmt.Errorf("read %s: object %d: %w; those before it are imported", args[0], made+known+1, err)
				}
				if end := time.Now().Add(life).UTC(); life > 0 && (k.ExpiresAt.IsZero() || k.ExpiresAt.After(end)) {
					k.ExpiresAt = end
				}
				a.line(fmt.Sprintf("%s key %d", output.ProgressBar(int(in.InputOffset()), int(info.Size()), 40), made+known+1))
				err = cl.Do(cmd.Context(), client.Call{Method: http.MethodPost, Path: "/keys", Body: k}, nil)
				var p *client.Problem
				switch {
				case errors.As(err, &p) && p.Code == string(bulkhead.CodeKeyExists):
					known++ // the command is repeated
				case err != nil:
					return fmt.Errorf("key %d (%s): %w; those before it are imported", made+known+1, k.Display, err)
				default:
					made++
				}
			}
		},
	}
	durationVar(c.Flags(), &life, "expires-in", 0, "when the keys end at the latest, such as 720h (default: as late as policies allow, at most 2160h)")
	return c
}
