package cli

import (
	"path/filepath"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/provision"
	"github.com/spf13/cobra"
)

func (a *app) configCommand() *cobra.Command {
	return newCommandGroup("config", "Create and validate node configurations", a.configInitCommand(), a.configValidateCommand())
}

// hostCheck returns Programs.CheckHost as a check for loadConfig.
func (a *app) hostCheck(createsKey bool) configs.Check {
	return func(cfg configs.Server) []configs.Problem {
		if a.daemonEntryPoints.CheckHost == nil {
			return nil
		}
		return a.daemonEntryPoints.CheckHost(cfg, createsKey)
	}
}

func (a *app) configValidateCommand() *cobra.Command {
	var path string
	c := &cobra.Command{
		Use: "validate --config FILE", Short: "Report all problems in a node's configuration and the files that it names", Args: noArgs,
		Long: `Report all problems in a node's configuration and the files that it names: certificates, keys, tokens and the data
directory. These are the checks with which bulkhead server starts. Run the command on the node as the user of the service.
It changes nothing, and exits with 2 if there is a problem. bulkhead doctor checks the sandbox.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := requireFlags(cmd, "config"); err != nil {
				return err
			}
			cfg, err := loadConfig(path, a.hostCheck(false))
			if err != nil {
				return err
			}

			result := "valid"
			if a.daemonEntryPoints.CheckHost == nil {
				result = "valid (the files that it names are checked only on Linux)"
			}
			if a.isTableOutput() {
				return a.printf("%s: the configuration of node %s is %s\n", path, cfg.NodeID, result)
			}
			t := output.NewTable("file", "node", "result")
			t.Add(path, cfg.NodeID, result)
			return a.print(t, t.Records()[0])
		},
	}
	c.Flags().StringVarP(&path, "config", "c", "", "configuration file of the node (required)")
	return c
}

func (a *app) configInitCommand() *cobra.Command {
	var cfg provision.Config
	c := &cobra.Command{
		Use:   "init --dir DIR NODE...",
		Short: "Write the configuration, TLS certificates and secrets for a node or a cluster",
		Long: `Write a certificate authority, a cluster key and an admin token to DIR, and a complete configuration with a TLS
certificate to DIR/ID for each node. NODE is a host name, whose first label becomes the node's ID, or ID=HOST.

Copy each node's directory to /etc/bulkhead on that node and start the nodes in any order. The first node creates the
cluster, and the others join it. Nodes with loopback addresses run on this machine and keep their data in DIR.

Existing files are kept. Run the command again to add a node, or to reissue a certificate that you have deleted.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := requireFlags(cmd, "dir"); err != nil {
				return err
			}
			if _, err := a.standardOutputFormat(); err != nil {
				return err
			}
			for _, arg := range args {
				cfg.Nodes = append(cfg.Nodes, provision.ParseNode(arg))
			}
			created, err := provision.Write(cfg)
			if err != nil {
				return err
			}
			return a.printProvisioned(cfg, created)
		},
		Args: cobra.ArbitraryArgs,
	}
	f := c.Flags()
	f.StringVar(&cfg.Dir, "dir", "", "output directory (required)")
	f.StringSliceVar(&cfg.TLSNames, "tls-name", nil,
		"additional host name or IP address for every certificate, such as that of a load balancer; may be repeated")
	f.StringVar(&cfg.ClusterName, "cluster-name", configs.Defaults().Cluster.Name, "name of the cluster, which can never be changed")
	f.IntVar(&cfg.OwnerUID, "owner", -1, "numeric user and group ID to own the nodes' files, such as that of a container; requires root")
	f.Lookup("owner").DefValue = "0" // Keeps "(default -1)" out of the help text.
	return c
}

// printProvisioned prints the files that config init has created, and the next steps.
func (a *app) printProvisioned(cfg provision.Config, created []string) error {
	inDir := func(name string) string { return filepath.Join(cfg.Dir, name) }
	if !a.isTableOutput() {
		t := output.NewTable("file")
		for _, name := range created {
			t.Add(inDir(name))
		}
		return a.print(t, t.Records())
	}
	if len(created) == 0 {
		return a.printf("All files in %s exist and were kept.\n", cfg.Dir)
	}
	return a.printf(`Created %d files in %s.

Start each node with the files in its directory:  bulkhead server -c %s
Point the CLI at the cluster:                     . %s

Back up %s: the cluster's data cannot be decrypted without it.
Keep %s off the nodes: it can issue certificates that your clients trust.
`, len(created), cfg.Dir, inDir(filepath.Join(cfg.Nodes[0].ID, "server.yaml")), inDir(provision.EnvFile),
		inDir(provision.ClusterKeyFile), inDir(provision.CAKeyFile))
}
