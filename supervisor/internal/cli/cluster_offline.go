package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// maxJoinTokenBytes limits the size of a join token.
const maxJoinTokenBytes = 16 << 10

// newStoppedNodeCommand returns a command that works on the data directory of a stopped node, which it finds
// through --config. The configuration must pass the checks.
func (a *app) newStoppedNodeCommand(
	use, short string, run func(cmd *cobra.Command, path string, cfg configs.Server) error, checks ...configs.Check,
) *cobra.Command {
	var path string
	c := &cobra.Command{
		Use: use, Short: short, Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := requireFlags(cmd, "config"); err != nil {
				return err
			}
			if a.daemonEntryPoints.Cluster == nil {
				return errors.New("this build has no cluster support")
			}
			cfg, err := loadConfig(path, checks...)
			if err != nil {
				return err
			}
			return run(cmd, path, cfg)
		},
	}
	c.Flags().StringVarP(&path, "config", "c", "", "configuration file of the node (required)")
	return c
}

func (a *app) clusterInitCommand() *cobra.Command {
	return a.newStoppedNodeCommand("init --config FILE", "Prepare a stopped node as the first member of a multi-node cluster",
		func(cmd *cobra.Command, path string, cfg configs.Server) error {
			out, err := a.outputFormat(output.FormatTable, output.FormatJSON, output.FormatYAML)
			if err != nil {
				return err
			}
			f, err := a.daemonEntryPoints.Cluster.Init(cmd.Context(), cfg)
			if err != nil {
				return err
			}
			if out != output.FormatTable {
				return a.print(output.Table{}, f)
			}
			return output.Write(a.streams.Out, fmt.Appendf(nil, `cluster %s was created with node %s at %s

Start the node:            bulkhead server --config %s
For each new node, here:   bulkhead cluster token
and on the new node:       bulkhead cluster join --config FILE --token TOKEN
                           bulkhead server --config FILE

All nodes need the same cluster.name and cluster key. Each needs its own node_id and a
cluster.advertise address that the other nodes can reach.
`, output.Printable(f.ID), output.Printable(f.Node), output.Printable(f.Addr), path))
		}, a.hostCheck(true))
}

func (a *app) clusterJoinCommand() *cobra.Command {
	var token, file string
	var peers []string
	c := a.newStoppedNodeCommand("join --config FILE --token TOKEN", "Join a stopped, empty node to a cluster",
		func(cmd *cobra.Command, path string, cfg configs.Server) error {
			secret, err := a.readJoinToken(token, file)
			if err != nil {
				return err
			}
			if err := a.daemonEntryPoints.Cluster.Join(cmd.Context(), cfg, secret, peers); err != nil {
				return err
			}
			return output.Write(a.streams.Out,
				fmt.Appendf(nil, "node %s has joined; start it with: bulkhead server --config %s\n", output.Printable(cfg.NodeID), path))
		}, a.hostCheck(true))
	c.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if file != "" {
			return nil
		}
		return requireFlags(cmd, "config", "token")
	}
	f := c.Flags()
	f.StringVar(&token, "token", "", "join token, or - to read it from standard input (required unless --token-from is set)")
	f.StringVar(&file, "token-from", "", "file with the token, which keeps it out of the process list")
	f.StringSliceVar(&peers, "peer", nil, "additional cluster address (host:port) of a member; may be repeated")
	return c
}

// readJoinToken returns the token given by --token or --token-from.
func (a *app) readJoinToken(token, file string) (string, error) {
	var in io.Reader = strings.NewReader(token)
	switch {
	case token != "" && file != "":
		return "", usageErrorf("--token and --token-from cannot be used together")
	case token == "-":
		in = a.streams.In
	case file != "":
		f, err := os.Open(file)
		if err != nil {
			return "", usageErrorf("open token: %w", err)
		}
		defer f.Close()
		in = f
	}
	raw, err := io.ReadAll(io.LimitReader(in, maxJoinTokenBytes))
	if err != nil {
		return "", fmt.Errorf("read token: %w", err)
	}
	secret := strings.TrimSpace(string(raw))
	if secret == "" || strings.ContainsAny(secret, " \t\r\n") {
		return "", usageErrorf("the token is empty or contains whitespace")
	}
	return secret, nil
}

func (a *app) clusterRecoverCommand() *cobra.Command {
	var voters []string
	c := a.newStoppedNodeCommand("recover --config FILE --voter ID", "Recover a cluster that has permanently lost its quorum",
		func(cmd *cobra.Command, _ string, cfg configs.Server) error {
			if len(voters) == 0 {
				voters = []string{cfg.NodeID}
			}
			if err := a.daemonEntryPoints.Cluster.Recover(cmd.Context(), cfg, voters); err != nil {
				return err
			}
			return output.Write(a.streams.Out,
				fmt.Appendf(nil,
					"the voters are now %s; start this node first, then repeat this command on the other voters\n",
					output.Printable(strings.Join(voters, ", "))))
		})
	c.Flags().StringSliceVar(&voters, "voter", nil,
		"a voter of the recovered cluster, as ID or ID=HOST:PORT; may be repeated (default: only this node)")
	return c
}

func (a *app) clusterRekeyCommand() *cobra.Command {
	var config string
	c := &cobra.Command{
		Use: "rekey [--next FILE]", Short: "Rotate the cluster key without downtime", Args: noArgs,
		Long: `Rotate the cluster key without downtime:

  bulkhead cluster rekey --next /etc/bulkhead/server.yaml > next.key     # a new key, followed by the current key
  (replace the cluster key file of every node with next.key)
  bulkhead cluster rekey --reason TEXT                                    # re-encrypt all secrets with the new key
  (remove the second line of each key file, then run the command again to confirm that the old key is unused)

Nodes reread the key file when the command runs. If they use systemd credentials, restart them one by one first.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if config == "" {
				api, err := a.newClient()
				if err != nil {
					return err
				}
				done, err := api.Rekey(cmd.Context())
				if err != nil {
					return err
				}
				t := output.NewTable("secrets")
				t.Add(strconv.Itoa(done.Secrets))
				return a.print(t, done)
			}
			cfg, err := loadConfig(config)
			if err != nil {
				return err
			}
			next, err := a.daemonEntryPoints.Cluster.NextKey(cfg)
			if err != nil {
				return err
			}
			return output.Write(a.streams.Out, next)
		},
	}
	c.Flags().StringVar(&config, "next", "", "print the next key file for this node configuration, without changing anything")
	return c
}
