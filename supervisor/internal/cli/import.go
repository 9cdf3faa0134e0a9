package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/litellm"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) importCommand() *cobra.Command {
	to := litellm.Target{Getenv: a.streams.Getenv, Now: time.Now()}
	var tenant, url, keyEnv, keys string
	var strict bool
	c := &cobra.Command{
		Use: "litellm [CONFIG]", Short: "Print the desired state that does what a LiteLLM proxy does; nothing is applied", Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 && url == "" {
				return usagef("%s: want its config.yaml, --url or both", cmd.CommandPath())
			}
			err := required(cmd, "tenant", "owner")
			var from litellm.Source
			if err == nil && len(args) > 0 {
				var text []byte
				if text, err = os.ReadFile(args[0]); err == nil {
					from.Config, err = valueOf(args[0], bytes.NewReader(text))
				}
			}
			if err == nil && url != "" {
				key := a.streams.Getenv(keyEnv)
				if key == "" {
					return usagef("%s: set %s to the proxy's master key, or name another variable with --key-env", cmd.CommandPath(), keyEnv)
				}
				err = a.askLiteLLM(cmd.Context(), url, key, &from)
			}
			if err != nil {
				return err
			}
			to.Tenant = bulkhead.TenantID(tenant)
			done := litellm.Convert(from, to)
			for _, note := range done.Notes {
				fmt.Fprintln(a.streams.Err, output.Printable(note))
				if strict && strings.HasPrefix(note, litellm.MissingPrefix) {
					a.status = ExitFailure
				}
			}
			if keys != "" {
				if err := writeKeys(keys, done.Keys); err != nil {
					return err
				}
			}
			return documents.Write(a.streams.Out, done.Objects)
		},
	}
	f := c.Flags()
	f.StringVar(&tenant, "tenant", "", "tenant that gets everything (required)")
	f.StringVar(&to.Owner, "owner", "", "e-mail address of who answers for it (required)")
	f.StringVar(&to.CostCenter, "cost-center", "", "make the tenant, too, with this cost centre")
	f.StringVar(&url, "url", "", "address of the running proxy, for models, teams, budgets and keys of its database")
	f.StringVar(&keyEnv, "key-env", "LITELLM_MASTER_KEY", "with --url: variable with the proxy's master key")
	f.StringVar(&keys, "keys", "", "with --url: file to write for bulkhead key import")
	f.BoolVar(&strict, "strict", false, "fail if anything is missing here")
	return group("import", "Move here from another gateway", c)
}

// writeKeys writes a line of JSON for each key to a file.
func writeKeys(name string, keys []wire.CreateKey) error {
	var lines bytes.Buffer
	for _, k := range keys {
		if err := json.NewEncoder(&lines).Encode(k); err != nil {
			return fmt.Errorf("encode key: %w", err)
		}
	}
	if err := os.WriteFile(name, lines.Bytes(), 0o600); err != nil {
		return fmt.Errorf("write keys: %w", err)
	}
	return nil
}

// valueOf reads YAML or JSON whose fields are another program's.
func valueOf(name string, r io.Reader) (any, error) {
	f, err := documents.Parse(name, r, documents.MaxBytes)
	if err != nil || len(f.Docs()) == 0 {
		return nil, err
	}
	return f.Docs()[0].Value()
}

// askLiteLLM asks a running proxy for what is in its database.
func (a *app) askLiteLLM(ctx context.Context, url, key string, into *litellm.Source) error {
	d, err := a.dataPlane(url)
	if err != nil {
		return err
	}
	get := func(path, field string) (out []any, err error) {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, d.url+path, nil)
		if err != nil {
			return nil, fmt.Errorf("ask the proxy: %w", err)
		}
		req.Header.Set("Authorization", "Bearer "+key)
		resp, err := d.http.Do(req)
		if err != nil {
			return nil, fmt.Errorf("ask the proxy: %w", err)
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return nil, fmt.Errorf("ask the proxy for %s: %s", path, resp.Status)
		}
		v, err := valueOf(path, resp.Body)
		return litellm.List(v, field), err
	}
	if into.Models, err = get("/model/info", "data"); err != nil {
		return err
	}
	if into.Teams, err = get("/team/list", ""); err != nil {
		return err
	}
	const size = 100 // keys a page, the most that it gives
	for page := 1; len(into.Keys) == size*(page-1); page++ {
		keys, err := get(fmt.Sprintf("/key/list?return_full_object=true&include_team_keys=true&size=%d&page=%d", size, page), "keys")
		if err != nil {
			return err
		}
		into.Keys = append(into.Keys, keys...)
	}
	return nil
}
