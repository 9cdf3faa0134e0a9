package cli

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"strconv"

	"github.com/spf13/cobra"
)

func (a *app) gpuPrepareCommand() *cobra.Command {
	var path, group string
	c := &cobra.Command{
		Use: "prepare", Short: "As root, at each boot: load NVIDIA's driver, set MIG mode, make device nodes and give their rights", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if os.Geteuid() != 0 {
				return errors.New("only root can prepare cards")
			}
			cfg, err := loadConfig(path)
			if err != nil {
				return err
			}
			g, err := user.LookupGroup(group)
			if err != nil {
				return usagef("--group: %w", err)
			}
			gid, err := strconv.Atoi(g.Gid)
			if err != nil {
				return fmt.Errorf("group %s: %w", group, err)
			}
			return a.programs.PrepareGPUs(gid, cfg, a.streams.Out)
		},
	}
	c.Flags().StringVar(&path, "config", "/etc/bulkhead/server.yaml", "configuration file of the node")
	c.Flags().StringVar(&group, "group", "bulkhead", "who may create and destroy MIG instances: the group of the service")
	return c
}
