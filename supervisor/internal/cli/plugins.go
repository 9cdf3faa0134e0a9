package cli

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) pluginCommand() *cobra.Command {
	return group("plugin", "Register provider adapters", a.pluginListCommand(), a.pluginAddCommand(), a.pluginRemoveCommand())
}

func (a *app) pluginListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List registered adapters", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var list wire.Plugins
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/plugins"}, &list); err != nil {
				return err
			}
			return a.print(pluginTable(list.Plugins...), list.Plugins)
		},
	}
}

func (a *app) pluginAddCommand() *cobra.Command {
	return &cobra.Command{
		Use: "add NAME PATH", Short: "Upload an adapter's binary and register it by its SHA-256", Args: exactArgs("NAME", "PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			st, err := os.Stat(args[1])
			if err != nil {
				return fmt.Errorf("open plugin: %w", err)
			}
			if !st.Mode().IsRegular() {
				return fmt.Errorf("open plugin: %s is no file", args[1])
			}
			r := client.Call{Method: http.MethodPut, Path: "/plugins/" + url.PathEscape(args[0]), Size: st.Size(), Upload: func() (io.ReadCloser, error) {
				f, err := os.Open(args[1])
				if err != nil {
					return nil, fmt.Errorf("open plugin: %w", err)
				}
				return a.progress(f, st.Size()), nil
			}}
			var p wire.RegisteredPlugin
			if err := a.do(cmd.Context(), r, &p); err != nil {
				return err
			}
			return a.print(pluginTable(p), p)
		},
	}
}

func (a *app) pluginRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Short: "Remove an adapter that no provider uses", Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.do(cmd.Context(), client.Call{Method: http.MethodDelete, Path: "/plugins/" + url.PathEscape(args[0])}, nil)
		},
	}
}

func pluginTable(plugins ...wire.RegisteredPlugin) output.Table {
	t := output.NewTable("name", "sha256", "size")
	for _, p := range plugins {
		t.Add(p.Name, p.SHA256, strconv.FormatInt(p.Size, 10))
	}
	return t
}
