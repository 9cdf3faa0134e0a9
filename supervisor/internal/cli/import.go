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
		Use: "litellm [CONFIG]", Short: "Convert a LiteLLM proxy's configuration to manifests, without applying them",
		Args: optionalArg("CONFIG"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := requireFlags(cmd, "tenant", "owner"); err != nil {
				return err
			}
			if len(args) == 0 && url == "" {
				return commandErrorf(cmd, "expected a config.yaml, --url, or both")
			}
			var from litellm.Source
			if len(args) > 0 {
				text, err := os.ReadFile(args[0])
				if err != nil {
					return err
				}
				from.Config, err = parseUntyped(args[0], bytes.NewReader(text))
				if err != nil {
					return err
				}
			}
			if url != "" {
				key := a.streams.Getenv(keyEnv)
				if key == "" {
					return commandErrorf(cmd, "set %s to the proxy's master key, or name another variable with --key-env", keyEnv)
				}
				if err := a.fetchLiteLLM(cmd.Context(), url, key, &from); err != nil {
					return err
				}
			}

			to.Tenant = bulkhead.TenantID(tenant)
			done := litellm.Convert(from, to)
			for _, note := range done.Notes {
				fmt.Fprintln(a.streams.Err, output.Printable(note))
				if strict && strings.HasPrefix(note, litellm.MissingPrefix) {
					a.exitStatus = ExitFailure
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
	f.StringVar(&tenant, "tenant", "", "tenant that receives all imported objects (required)")
	f.StringVar(&to.Owner, "owner", "", "email address of the owner (required)")
	f.StringVar(&to.CostCenter, "cost-center", "", "also create the tenant, with this cost center")
	f.StringVar(&url, "url", "", "address of the running proxy, to import the models, teams, budgets and keys in its database")
	f.StringVar(&keyEnv, "key-env", "LITELLM_MASTER_KEY", "with --url, the environment variable that holds the proxy's master key")
	f.StringVar(&keys, "keys", "", "with --url, write the keys to this file for bulkhead key import")
	f.BoolVar(&strict, "strict", false, "fail if any setting cannot be converted")
	return newCommandGroup("import", "Migrate from another gateway", c)
}

// writeKeys writes keys to the named file, one JSON object per line.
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

// parseUntyped parses the first YAML or JSON document in r without a schema.
func parseUntyped(name string, r io.Reader) (any, error) {
	f, err := documents.Parse(name, r, documents.MaxBytes)
	if err != nil || len(f.Docs()) == 0 {
		return nil, err
	}
	return f.Docs()[0].Value()
}

// fetchLiteLLM reads the models, teams and keys of a running LiteLLM proxy and stores them in source.
func (a *app) fetchLiteLLM(ctx context.Context, url, key string, source *litellm.Source) error {
	proxy, err := a.newInferenceClient(url)
	if err != nil {
		return err
	}
	get := func(path, field string) (out []any, err error) {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, proxy.URL+path, nil)
		if err != nil {
			return nil, fmt.Errorf("query the proxy: %w", err)
		}
		req.Header.Set("Authorization", "Bearer "+key)
		resp, err := proxy.HTTP.Do(req)
		if err != nil {
			return nil, fmt.Errorf("query the proxy: %w", err)
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return nil, fmt.Errorf("query the proxy for %s: %s", path, resp.Status)
		}
		v, err := parseUntyped(path, resp.Body)
		return litellm.List(v, field), err
	}
	if source.Models, err = get("/model/info", "data"); err != nil {
		return err
	}
	if source.Teams, err = get("/team/list", ""); err != nil {
		return err
	}
	const size = 100 // the largest page size that LiteLLM allows
	for page := 1; len(source.Keys) == size*(page-1); page++ {
		keys, err := get(fmt.Sprintf("/key/list?return_full_object=true&include_team_keys=true&size=%d&page=%d", size, page), "keys")
		if err != nil {
			return err
		}
		source.Keys = append(source.Keys, keys...)
	}
	return nil
}
