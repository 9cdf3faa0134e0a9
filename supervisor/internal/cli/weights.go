package cli

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/weights"
	"github.com/spf13/cobra"
)

func (a *app) weightsCommand() *cobra.Command {
	return newCommandGroup("weights", "Manage the weight files of hosted models",
		a.weightsAddCommand(), a.weightsListCommand(), a.weightsRemoveCommand())
}

func (a *app) weightsListCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "list", Short: "List the registered weights", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			list, err := api.ListObjects(cmd.Context(), wire.ObjectsQuery{Kind: string(manifest.KindWeights), Tenant: tenant})
			if err != nil {
				return err
			}
			return a.printObjects(list.Objects, false)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "show only this tenant")
	return c
}

func (a *app) weightsRemoveCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "remove NAME", Short: "Remove weights that no Model uses", Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			ref := manifest.Ref{Kind: manifest.KindWeights, Tenant: bulkhead.TenantID(tenant), Name: args[0]}
			_, err = api.DeleteObject(cmd.Context(), ref, wire.PlanOptions{})
			return err
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "tenant that owns the weights (default: shared weights)")
	return c
}

func (a *app) weightsAddCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "add NAME PATH...", Short: "Upload and register a model's files or directory; files that already exist are skipped",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 || !manifest.ValidWeights(args[0]) {
				return commandErrorf(cmd, "expected NAME PATH...; NAME consists of letters and digits, with . _ - in between")
			}
			return requireFlags(cmd, "reason")
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			paths, err := findWeightFiles(args[1:])
			if err != nil {
				return err
			}
			return a.addWeights(cmd.Context(), tenant, args[0], paths)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "restrict the weights to this tenant (default: all tenants)")
	return c
}

// addWeights uploads the files at paths and registers them as a Weights object.
func (a *app) addWeights(ctx context.Context, tenant, name string, paths []string) error {
	api, err := a.newClient()
	if err != nil {
		return err
	}
	spec := &manifest.Weights{}
	for _, path := range paths {
		file, err := a.hashWeightFile(path)
		if err != nil {
			return err
		}
		spec.Files = append(spec.Files, file)
	}
	uploadAll := func() error {
		for i, file := range spec.Files {
			upload := client.Upload{Size: file.Size, Open: func() (io.ReadCloser, error) { return a.openWeightFile("send", paths[i]) }}
			if err := api.UploadWeights(ctx, tenant, name, file.SHA256, upload); err != nil {
				return err
			}
		}
		return nil
	}
	if err := uploadAll(); err != nil {
		return err
	}

	a.streams.Progress = false
	o := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindWeights, Tenant: bulkhead.TenantID(tenant), Name: name}, Spec: spec}
	if _, err := api.Apply(ctx, wire.Apply{Objects: []manifest.Object{o}}); err != nil {
		return err
	}
	// Upload again: a file that was skipped because the node already had it may have been deleted before the new
	// model was registered.
	if err := uploadAll(); err != nil {
		return err
	}
	return a.printObjects([]manifest.Object{o}, true)
}

// findWeightFiles expands directories in paths to the files in them. The error lists every file that the
// server would reject, with the reason.
func findWeightFiles(paths []string) (files []string, err error) {
	for _, path := range paths {
		entries, notDirErr := os.ReadDir(path)
		if notDirErr != nil {
			files = append(files, path)
		}
		for _, e := range entries {
			files = append(files, filepath.Join(path, e.Name()))
		}
	}
	if len(files) == 0 {
		return nil, errors.New("the directory is empty")
	}
	for _, path := range files {
		if problem := checkWeightFile(path); problem != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", path, problem))
		}
	}
	return files, err
}

func checkWeightFile(path string) error {
	info, err := os.Lstat(path)
	switch {
	case err != nil:
		return err
	case info.IsDir():
		return errors.New("subdirectories are not supported: list the model's files explicitly")
	case !info.Mode().IsRegular():
		return errors.New("symbolic links are not supported: copy the directory with cp -rL")
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return weights.Check(info.Name(), f, info.Size())
}

// openWeightFile opens a file for reading with a progress bar, which it labels with verb and the path.
func (a *app) openWeightFile(verb, path string) (io.ReadCloser, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if a.streams.Progress {
		fmt.Fprintln(a.streams.Err, verb, path)
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return a.withProgress(f, info.Size()), nil
}

// hashWeightFile returns the name, size and SHA-256 of the file at path.
func (a *app) hashWeightFile(path string) (manifest.WeightFile, error) {
	f, err := a.openWeightFile("read", path)
	if err != nil {
		return manifest.WeightFile{}, err
	}
	defer f.Close()
	sum := sha256.New()
	size, err := io.Copy(sum, f)
	return manifest.WeightFile{Name: filepath.Base(path), SHA256: hex.EncodeToString(sum.Sum(nil)), Size: size}, err
}
