package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
	"github.com/spf13/cobra"
)

// clusterContext holds the connection settings of one named cluster, like a kubectl context.
type clusterContext struct {
	Addr      string `json:"addr"`                 // admin addresses, comma-separated
	TokenFile string `json:"token_file,omitempty"` // absolute path; if empty, the login session is used
	CAFile    string `json:"ca_file,omitempty"`    // absolute path; if empty, the system's certificates are used
}

// contextsFile is the content of contexts.json in the user's configuration directory.
type contextsFile struct {
	Current  string                    `json:"current"` // empty if no context is selected
	Contexts map[string]clusterContext `json:"contexts"`
}

// configFilePath returns the path of a file in the user's configuration directory.
func (a *app) configFilePath(name string) string {
	base := cmp.Or(a.streams.Getenv("XDG_CONFIG_HOME"), a.streams.Getenv("AppData"))
	if base == "" {
		base = filepath.Join(a.streams.Getenv("HOME"), ".config")
	}
	return filepath.Join(base, "bulkhead", name)
}

func (a *app) loadContexts() (c contextsFile, err error) {
	raw, err := os.ReadFile(a.configFilePath("contexts.json"))
	if err == nil {
		err = json.Unmarshal(raw, &c)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return c, fmt.Errorf("read contexts: %w", err)
	}
	if c.Contexts == nil {
		c.Contexts = map[string]clusterContext{}
	}
	return c, nil
}

func (a *app) contextCommand() *cobra.Command {
	return newCommandGroup("context", "Manage named cluster connections",
		a.contextEditCommand("add NAME --addr URL", "Save --addr, --token-file and --ca-file as a context and select it",
			func(c *contextsFile, name string) error {
				p := clusterContext{a.addr, a.tokenFile, a.caFile}
				_, err := parseAddrs(a.addr)
				if err != nil || !bulkhead.ValidName(name) {
					return cmp.Or(err, usageErrorf("%q: a name may contain only lowercase letters, digits and dashes", name))
				}
				for _, path := range []*string{&p.TokenFile, &p.CAFile} {
					if *path != "" {
						if *path, err = filepath.Abs(*path); err != nil {
							return fmt.Errorf("save context: %w", err)
						}
					}
				}
				c.Contexts[name], c.Current = p, name
				return nil
			}),
		a.contextEditCommand("use NAME", "Select the context to use when neither --addr nor BULKHEAD_ADDR is set",
			func(c *contextsFile, name string) error {
				c.Current = name
				return nil
			}),
		a.contextEditCommand("remove NAME", "Remove a context", func(c *contextsFile, name string) error {
			delete(c.Contexts, name)
			if c.Current == name {
				c.Current = ""
			}
			return nil
		}),
		&cobra.Command{Use: "list", Short: "List the contexts; an asterisk marks the current context",
			Args: noArgs, RunE: func(*cobra.Command, []string) error {
				c, err := a.loadContexts()
				if err != nil {
					return err
				}
				t := output.NewTable("current", "name", "addr", "token_file", "ca_file")
				for _, name := range slices.Sorted(maps.Keys(c.Contexts)) {
					star, p := "", c.Contexts[name]
					if name == c.Current {
						star = "*"
					}
					t.Add(star, name, p.Addr, p.TokenFile, p.CAFile)
				}
				return a.print(t, c)
			}},
	)
}

// contextEditCommand returns a command that applies edit to the contexts file. Except for add, the named
// context must exist.
func (a *app) contextEditCommand(use, short string, edit func(c *contextsFile, name string) error) *cobra.Command {
	return &cobra.Command{Use: use, Short: short, Args: exactArgs("NAME"), RunE: func(cmd *cobra.Command, args []string) error {
		c, err := a.loadContexts()
		if err != nil {
			return err
		}
		if _, ok := c.Contexts[args[0]]; !ok && cmd.Name() != "add" {
			return fmt.Errorf("context %q was not found; see bulkhead context list", args[0])
		}
		if err := edit(&c, args[0]); err != nil {
			return err
		}
		raw, err := output.EncodeJSON(c)
		if err != nil {
			return err
		}
		path := a.configFilePath("contexts.json")
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), durable.Replace(path, raw)); err != nil {
			return fmt.Errorf("save contexts: %w", err)
		}
		return nil
	}}
}
