package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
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
	return group("snapshot", "Save, try and restore backups of the replicated state",
		a.snapshotSaveCommand(), a.snapshotDrillCommand(), a.snapshotRestoreCommand(), a.snapshotInspectCommand())
}

func (a *app) snapshotSaveCommand() *cobra.Command {
	return &cobra.Command{
		Use: "save FILE", Short: "Write a backup: everything but the cluster key and the key shares (see cluster shares save)", Args: exactArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := os.Lstat(args[0]); !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("save snapshot: %s exists: name another file", args[0])
			}
			cl, err := a.client()
			if err != nil {
				return err
			}
			info, err := a.saveSnapshot(cmd.Context(), cl, args[0])
			if err != nil {
				return err
			}
			return a.print(snapshotTable(info), info)
		},
	}
}

// saveSnapshot gives the file its name only when it is whole, verified and on
// disk: a backup that is found missing in an emergency is none.
func (a *app) saveSnapshot(ctx context.Context, cl *client.Client, path string) (info wire.SnapshotInfo, err error) {
	f, err := durable.New(path)
	if err != nil {
		return info, fmt.Errorf("create snapshot: %w", err)
	}
	defer f.Discard()
	take := func(r io.Reader) error {
		if err := a.receive(f, r); err != nil {
			return fmt.Errorf("save snapshot: %w", err)
		}
		return nil
	}
	if err := cl.Do(ctx, client.Call{Method: http.MethodGet, Path: "/cluster/snapshot", Stream: take}, nil); err != nil {
		return info, err
	}
	if err := rewind(f.File); err != nil {
		return info, fmt.Errorf("write snapshot: %w", err)
	}
	if info, err = a.inspect(f); err != nil {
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

func (a *app) inspect(r io.Reader) (wire.SnapshotInfo, error) {
	if a.programs.Cluster == nil {
		return wire.SnapshotInfo{}, errors.New("this program was built without clusters")
	}
	info, err := a.programs.Cluster.InspectSnapshot(r)
	if err != nil {
		return info, fmt.Errorf("inspect snapshot: %w", err)
	}
	return info, nil
}

func (a *app) snapshotInspectCommand() *cobra.Command {
	return &cobra.Command{
		Use: "inspect FILE", Short: "Verify a backup and show what it holds", Args: exactArgs("FILE"),
		RunE: func(_ *cobra.Command, args []string) error {
			f, err := os.Open(args[0])
			if err != nil {
				return fmt.Errorf("open snapshot: %w", err)
			}
			defer f.Close()
			info, err := a.inspect(f)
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
		Use: "restore FILE", Short: "Put the whole cluster back to a backup; says first what will be lost, and asks", Args: exactArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := a.drill(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			if d.KeyError != "" {
				return fmt.Errorf("nothing was restored: %s Give the nodes the cluster key and name of the time of the backup", d.KeyError)
			}
			if !yes {
				a.tellDrill(a.streams.Err, &d)
			}
			if err := a.confirm(cmd.Context(), yes); err != nil {
				return err
			}
			var done struct {
				Index uint64 `json:"index"`
			}
			if err := a.sendSnapshot(cmd.Context(), http.MethodPut, "/cluster/snapshot", args[0], &done); err != nil {
				return err
			}
			t := output.NewTable("restored_to", "index")
			t.Add(stamp(d.TakenAt), strconv.FormatUint(done.Index, 10))
			return a.print(t, done)
		},
	}
	c.Flags().BoolVar(&yes, "yes", false, "do not ask")
	return c
}

func (a *app) snapshotDrillCommand() *cobra.Command {
	return &cobra.Command{
		Use: "drill FILE", Short: "Prove that a backup can be restored here: a node opens it beside its state, and changes nothing", Args: exactArgs("FILE"),
		Long: "Prove that a backup can be restored here: a node opens it beside its state, and changes nothing.\n" +
			"It says what the restore would lose. The exit status is 1 if the cluster key does not fit, or a key share is missing.",
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := a.drill(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			if d.KeyError != "" || len(d.MissingShares) > 0 {
				a.status = ExitFailure
			}
			if !a.isTableOutput() {
				return a.print(snapshotTable(d.SnapshotInfo), d)
			}
			if err := a.print(snapshotTable(d.SnapshotInfo), d); err != nil {
				return err
			}
			a.tellDrill(a.streams.Out, &d)
			return nil
		},
	}
}

// drill verifies a file here, and lets a node say what its restore would do.
func (a *app) drill(ctx context.Context, path string) (d wire.SnapshotDrill, err error) {
	return d, a.sendSnapshot(ctx, http.MethodPost, "/cluster/snapshot/drill", path, &d)
}

func (a *app) sendSnapshot(ctx context.Context, method, to, path string, out any) error {
	size, err := a.checkSnapshot(path)
	if err != nil {
		return err
	}
	return a.do(ctx, client.Call{Method: method, Path: to, Size: size, Once: true, Upload: func() (io.ReadCloser, error) {
		f, err := os.Open(path)
		if err != nil {
			return nil, fmt.Errorf("open snapshot: %w", err)
		}
		return a.progress(f, size), nil
	}}, out)
}

// tellDrill writes what a restore would do, in sentences.
func (a *app) tellDrill(w io.Writer, d *wire.SnapshotDrill) {
	names := func(what string, list []string) {
		const most = 10
		if len(list) == 0 {
			return
		}
		more := ""
		if len(list) > most {
			more = ", ..."
		}
		fmt.Fprintf(w, "%s: %s%s\n", what, output.Printable(strings.Join(list[:min(len(list), most)], ", ")), more)
	}
	text := func(ids []bulkhead.TenantID) (out []string) {
		for _, id := range ids {
			out = append(out, string(id))
		}
		return out
	}
	fmt.Fprintf(w, "The backup is of %s.\n", d.TakenAt.Local().Format(time.DateTime))
	switch {
	case d.KeyError != "":
		fmt.Fprintln(w, output.Printable(d.KeyError))
	case len(d.MissingShares) == 0:
		fmt.Fprintln(w, "It can be restored here: the cluster key fits, and no key share is missing.")
	}
	names(fmt.Sprintf("%d objects and keys go back to what they were then", len(d.Changed)), d.Changed)
	names("The logs of these tenants are not on these machines. They begin new ones and their limits count from zero; what they used after the backup is on no bill", text(d.NewLogs))
	names("The key shares of these tenants are missing, so they cannot start (`bulkhead cluster shares restore`, or `tenant renew`)", text(d.MissingShares))
}

// checkSnapshot verifies a file before anything is sent.
func (a *app) checkSnapshot(path string) (size int64, err error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, fmt.Errorf("open snapshot: %w", err)
	}
	defer f.Close()
	if _, err := a.inspect(f); err != nil {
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
	t.Add(i.TakenAt.Format(stampFormat), i.Version, i.Cluster, strconv.FormatUint(i.Index, 10), strconv.Itoa(i.Tenants), strconv.Itoa(i.Keys),
		strconv.FormatInt(i.Size, 10), i.SHA256)
	return t
}
