package cli

import (
	"fmt"
	"os"
	"strconv"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) pluginCommand() *cobra.Command {
	return newCommandGroup("plugin", "Manage provider plugins", a.pluginListCommand(), a.pluginAddCommand(), a.pluginRemoveCommand())
}

func (a *app) pluginListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the registered plugins", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			list, err := api.ListPlugins(cmd.Context())
			if err != nil {
				return err
			}
			return a.print(pluginTable(list.Plugins...), list.Plugins)
		},
	}
}

func (a *app) pluginAddCommand() *cobra.Command {
	return &cobra.Command{
		Use: "add NAME PATH", Short: "Upload a plugin binary and register it by its SHA-256", Args: exactArgs("NAME", "PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			st, err := os.Stat(args[1])
			if err != nil {
				return fmt.Errorf("open plugin: %w", err)
			}
			if !st.Mode().IsRegular() {
				return fmt.Errorf("open plugin: %s is not a regular file", args[1])
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			p, err := api.AddPlugin(cmd.Context(), args[0], a.fileUpload(args[1], st.Size()))
			if err != nil {
				return err
			}
			return a.print(pluginTable(p), p)
		},
	}
}

func (a *app) pluginRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Short: "Remove a plugin that no provider uses", Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			return api.RemovePlugin(cmd.Context(), args[0])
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
