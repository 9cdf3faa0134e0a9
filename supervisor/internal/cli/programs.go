package cli

import (
	"fmt"
	"path/filepath"
	"runtime"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) serverCommand() *cobra.Command {
	var path string
	c := &cobra.Command{
		Use: "server --config FILE", Short: "Run a node", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := requireFlags(cmd, "config"); err != nil {
				return err
			}
			cfg, err := loadConfig(path, a.hostCheck(false))
			if err != nil {
				return err
			}
			return a.daemonEntryPoints.Server(cmd.Context(), cfg)
		},
	}
	c.Flags().StringVarP(&path, "config", "c", "", "configuration file of the node (required)")
	return c
}

// loadConfig loads a node's configuration. It reports every failure as a usage error, so that a service
// manager knows that a restart will not help.
func loadConfig(path string, checks ...configs.Check) (configs.Server, error) {
	cfg, err := configs.Load(path, checks...)
	if err != nil {
		return cfg, &usageError{err}
	}
	return cfg, nil
}

func (a *app) devCommand() *cobra.Command {
	opts := DevOptions{Out: a.streams.Out}
	var ignoreProviderKeys bool
	c := &cobra.Command{
		Use: "dev", Short: "Run a local development node or three-node cluster with two demo tenants", Args: noArgs,
		Long: "Run a local development node or three-node cluster with two demo tenants.\n\n" +
			"Each provider whose API key is in the environment, such as OPENAI_API_KEY or ANTHROPIC_API_KEY, is set up with its models\n" +
			"and prices; bulkhead provider presets lists the variables. A key is ignored if it is a Bulkhead key, if a variable such as\n" +
			"OPENAI_BASE_URL points to another endpoint, and with --demo.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if opts.Nodes != 1 && opts.Nodes != 3 {
				return usageErrorf("--nodes %d: expected 1 or 3", opts.Nodes)
			}
			if opts.Demo && opts.Nodes != 1 {
				return usageErrorf("--demo requires a single node")
			}
			if opts.Demo && !cmd.Flags().Changed("data") {
				opts.Data += "-demo"
			}
			data, err := filepath.Abs(opts.Data)
			if err != nil {
				return fmt.Errorf("resolve data directory: %w", err)
			}
			opts.Data = data
			if !ignoreProviderKeys {
				opts.Getenv = a.streams.Getenv
			}
			return a.daemonEntryPoints.Dev(cmd.Context(), opts)
		},
	}
	c.Flags().StringVar(&opts.Data, "data", "./.bulkhead", "data directory")
	c.Flags().StringVar(&opts.Listen, "listen", "127.0.0.1:8080", "address of the inference API")
	c.Flags().StringVar(&opts.AdminListen, "admin-listen", "127.0.0.1:8081", "address of the admin API")
	c.Flags().BoolVar(&opts.AllowPlain, "allow-plain", false,
		"serve HTTP without TLS on non-loopback addresses, for example in a container")
	c.Flags().BoolVar(&opts.Demo, "demo", false,
		"run a simulated company with weeks of usage, statements, alerts and live traffic (default --data: ./.bulkhead-demo)")
	c.Flags().BoolVar(&ignoreProviderKeys, "ignore-provider-keys", false, "do not set up providers from API keys in the environment")
	c.Flags().IntVar(&opts.Nodes, "nodes", 1, "number of nodes: 1, or 3 for a local cluster whose first node uses the listen addresses")
	return c
}

func (a *app) doctorCommand() *cobra.Command {
	var path string
	var launch launchCheckOptions
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Check this host's isolation features or, with --launch, a project's production readiness",
		Args:  noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if launch.enabled {
				return a.runLaunchCheck(cmd, launch)
			}
			out, err := a.outputFormat(output.FormatTable, output.FormatJSON)
			if err != nil {
				return err
			}
			opts := DoctorOptions{Config: configs.Defaults(), Output: string(out), Out: a.streams.Out}
			if path != "" {
				if opts.Config, err = loadConfig(path); err != nil {
					return err
				}
			}
			return a.daemonEntryPoints.Doctor(cmd.Context(), opts)
		},
	}
	c.Flags().StringVarP(&path, "config", "c", "", "check against this node configuration")
	launch.addFlags(c)
	return c
}

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version", Args: noArgs,
		RunE: func(*cobra.Command, []string) error {
			v := struct {
				Version  string `json:"version"`
				Go       string `json:"go"`
				Platform string `json:"platform"`
			}{a.daemonEntryPoints.Version, runtime.Version(), runtime.GOOS + "/" + runtime.GOARCH}
			t := output.NewTable("version", "go", "platform")
			t.Add(v.Version, v.Go, v.Platform)
			return a.print(t, v)
		},
	}
}

func (a *app) workerSpawnerCommand() *cobra.Command {
	return &cobra.Command{
		Use: "spawner", Hidden: true, DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error {
			a.exitStatus = a.daemonEntryPoints.Spawner()
			return nil
		},
	}
}
