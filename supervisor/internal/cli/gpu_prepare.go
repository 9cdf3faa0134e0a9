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
		Use: "prepare", Short: "Load the NVIDIA driver, set MIG mode and create device files (run as root at each boot)", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if os.Geteuid() != 0 {
				return errors.New("only root can prepare GPUs")
			}
			cfg, err := loadConfig(path)
			if err != nil {
				return err
			}
			g, err := user.LookupGroup(group)
			if err != nil {
				return usageErrorf("--group: %w", err)
			}
			gid, err := strconv.Atoi(g.Gid)
			if err != nil {
				return fmt.Errorf("group %s: %w", group, err)
			}
			return a.daemonEntryPoints.PrepareGPUs(gid, cfg, a.streams.Out)
		},
	}
	c.Flags().StringVarP(&path, "config", "c", "/etc/bulkhead/server.yaml", "configuration file of the node")
	c.Flags().StringVar(&group, "group", "bulkhead", "group of the service, which is allowed to create and destroy MIG instances")
	return c
}
