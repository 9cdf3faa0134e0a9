package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
	"github.com/spf13/cobra"
)

func (a *app) snapshotCommand() *cobra.Command {
	return newCommandGroup("snapshot", "Back up, test and restore the replicated state",
		a.snapshotSaveCommand(), a.snapshotRestoreDryRunCommand(), a.snapshotRestoreCommand(), a.snapshotInspectCommand())
}

func (a *app) snapshotSaveCommand() *cobra.Command {
	return &cobra.Command{
		Use: "save FILE", Short: "Save a snapshot; it excludes the cluster key and the key shares (see cluster shares save)",
		Args: exactArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := os.Lstat(args[0]); !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("save snapshot: %s exists; choose another file name", args[0])
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			info, err := a.saveSnapshot(cmd.Context(), api, args[0])
			if err != nil {
				return err
			}
			return a.print(snapshotTable(info), info)
		},
	}
}

// saveSnapshot downloads a snapshot to path. The file appears only once it is complete, verified and
// synced, so that a partial download cannot be mistaken for a backup.
func (a *app) saveSnapshot(ctx context.Context, api *client.Client, path string) (info wire.SnapshotInfo, err error) {
	f, err := durable.New(path)
	if err != nil {
		return info, fmt.Errorf("create snapshot: %w", err)
	}
	defer f.Discard()
	save := func(r io.Reader) error {
		if err := a.copyWithProgress(f, r); err != nil {
			return fmt.Errorf("save snapshot: %w", err)
		}
		return nil
	}
	if err := api.SaveSnapshot(ctx, save); err != nil {
		return info, err
	}
	if err := rewind(f.File); err != nil {
		return info, fmt.Errorf("write snapshot: %w", err)
	}
	if info, err = a.inspectSnapshot(f); err != nil {
		return info, err
	}
	if err := f.Commit(); err != nil {
		return info, fmt.Errorf("write snapshot: %w", err)
	}
	return info, nil
}

func rewind(f *os.File) error {
	_, err := f.Seek(0, io.SeekStart)
	return err
}

func (a *app) inspectSnapshot(r io.Reader) (wire.SnapshotInfo, error) {
	if a.daemonEntryPoints.Cluster == nil {
		return wire.SnapshotInfo{}, errors.New("this build has no cluster support")
	}
	info, err := a.daemonEntryPoints.Cluster.InspectSnapshot(r)
	if err != nil {
		return info, fmt.Errorf("inspect snapshot: %w", err)
	}
	return info, nil
}

func (a *app) snapshotInspectCommand() *cobra.Command {
	return &cobra.Command{
		Use: "inspect FILE", Short: "Verify a snapshot and show a summary of its content", Args: exactArgs("FILE"),
		RunE: func(_ *cobra.Command, args []string) error {
			f, err := os.Open(args[0])
			if err != nil {
				return fmt.Errorf("open snapshot: %w", err)
			}
			defer f.Close()
			info, err := a.inspectSnapshot(f)
			if err != nil {
				return err
			}
			return a.print(snapshotTable(info), info)
		},
	}
}

func (a *app) snapshotRestoreCommand() *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "restore FILE", Short: "Restore the whole cluster from a snapshot, after showing the losses and asking for confirmation",
		Args: exactArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := a.dryRunSnapshotRestore(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			if d.KeyError != "" {
				return fmt.Errorf(
					"nothing was restored: %s Configure the nodes with the snapshot's cluster key and name", d.KeyError)
			}
			var confirmedDigest string
			if !yes {
				a.printRestoreDryRun(a.streams.Err, &d)
				confirmedDigest = d.PlanDigest
			}
			if err := a.confirm(cmd.Context(), yes); err != nil {
				return err
			}
			api, upload, err := a.prepareSnapshotUpload(args[0])
			if err != nil {
				return err
			}
			done, err := api.RestoreSnapshot(cmd.Context(), upload, confirmedDigest)
			if err != nil {
				return err
			}
			t := output.NewTable("restored_to", "index")
			t.Add(formatTime(d.TakenAt), strconv.FormatUint(done.Index, 10))
			return a.print(t, done)
		},
	}
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return c
}

func (a *app) snapshotRestoreDryRunCommand() *cobra.Command {
	return &cobra.Command{
		Use: "drill FILE", Short: "Test whether a snapshot can be restored on this cluster, without changing anything",
		Args: exactArgs("FILE"),
		Long: "Test whether a snapshot can be restored on this cluster, and show the changes that a restore would undo. Nothing is\n" +
			"changed. The exit status is 1 if the cluster key does not match or a key share is missing.",
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := a.dryRunSnapshotRestore(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			if d.KeyError != "" || len(d.MissingShares) > 0 {
				a.exitStatus = ExitFailure
			}
			if !a.isTableOutput() {
				return a.print(snapshotTable(d.SnapshotInfo), d)
			}
			if err := a.print(snapshotTable(d.SnapshotInfo), d); err != nil {
				return err
			}
			a.printRestoreDryRun(a.streams.Out, &d)
			return nil
		},
	}
}

// dryRunSnapshotRestore has a node simulate a restore of the snapshot at path.
func (a *app) dryRunSnapshotRestore(ctx context.Context, path string) (wire.SnapshotDrill, error) {
	api, upload, err := a.prepareSnapshotUpload(path)
	if err != nil {
		return wire.SnapshotDrill{}, err
	}
	return api.DrillSnapshot(ctx, upload)
}

// prepareSnapshotUpload verifies the snapshot at path locally, and returns a client and an upload for it.
func (a *app) prepareSnapshotUpload(path string) (*client.Client, client.Upload, error) {
	size, err := a.checkSnapshot(path)
	if err != nil {
		return nil, client.Upload{}, err
	}
	api, err := a.newClient()
	return api, a.fileUpload(path, size), err
}

// printRestoreDryRun writes the effects of a restore to w.
func (a *app) printRestoreDryRun(w io.Writer, d *wire.SnapshotDrill) {
	printList := func(what string, list []string) {
		const maxListed = 10
		if len(list) == 0 {
			return
		}
		more := ""
		if len(list) > maxListed {
			more = ", ..."
		}
		fmt.Fprintf(w, "%s: %s%s\n", what, output.Printable(strings.Join(list[:min(len(list), maxListed)], ", ")), more)
	}
	names := func(ids []bulkhead.TenantID) (out []string) {
		for _, id := range ids {
			out = append(out, string(id))
		}
		return out
	}
	fmt.Fprintf(w, "The snapshot was taken at %s.\n", d.TakenAt.Local().Format(time.DateTime))
	switch {
	case d.KeyError != "":
		fmt.Fprintln(w, output.Printable(d.KeyError))
	case len(d.MissingShares) == 0:
		fmt.Fprintln(w, "It can be restored here: the cluster key matches and no key share is missing.")
	}
	printList(fmt.Sprintf("%d objects and keys will be reverted", len(d.Changed)), d.Changed)
	printList("These tenants have no log on these nodes. They will start new logs with their limits reset, "+
		"and their usage since the snapshot will not be billed", names(d.NewLogs))
	printList("These tenants cannot start because their key shares are missing (use `bulkhead cluster shares restore` or `tenant renew`)",
		names(d.MissingShares))
}

// checkSnapshot verifies the snapshot at path and returns its size.
func (a *app) checkSnapshot(path string) (size int64, err error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, fmt.Errorf("open snapshot: %w", err)
	}
	defer f.Close()
	if _, err := a.inspectSnapshot(f); err != nil {
		return 0, err
	}
	st, err := f.Stat()
	if err != nil {
		return 0, fmt.Errorf("open snapshot: %w", err)
	}
	return st.Size(), nil
}

func snapshotTable(i wire.SnapshotInfo) output.Table {
	t := output.NewTable("taken_at", "version", "cluster", "index", "tenants", "keys", "size", "sha256")
	t.Add(i.TakenAt.Format(time.RFC3339), i.Version, i.Cluster, strconv.FormatUint(i.Index, 10),
		strconv.Itoa(i.Tenants), strconv.Itoa(i.Keys),
		strconv.FormatInt(i.Size, 10), i.SHA256)
	return t
}
