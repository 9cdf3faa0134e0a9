package cli

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/weights"
	"github.com/spf13/cobra"
)

func (a *app) weightsCommand() *cobra.Command {
	return group("weights", "Store the files of hosted language models", a.weightsAddCommand(), a.weightsListCommand(), a.weightsRemoveCommand())
}

func (a *app) weightsListCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "list", Short: "List them, as get weights does", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var list wire.Objects
			q := query("kind", string(manifest.KindWeights), "tenant", tenant)
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/objects", Query: q}, &list); err != nil {
				return err
			}
			return a.printObjects(list.Objects, false)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "only those of this tenant")
	return c
}

func (a *app) weightsRemoveCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "remove NAME", Short: "Remove those that no Model uses", Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			q := query("kind", string(manifest.KindWeights), "tenant", tenant, "name", args[0])
			return a.do(cmd.Context(), client.Call{Method: http.MethodDelete, Path: "/objects", Query: q}, nil)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "the tenant whose they are (default: those for all)")
	return c
}

func (a *app) weightsAddCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "add NAME PATH...", Short: "Upload a model's files, or a folder of them, and register them; repeated, it sends only what is missing",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 || !manifest.ValidWeights(args[0]) {
				return usagef("%s: want NAME PATH..., the name of letters, digits and inner . _ -", cmd.CommandPath())
			}
			return required(cmd, "reason")
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			paths, err := findWeights(args[1:])
			if err != nil {
				return err
			}
			cl, err := a.client()
			if err != nil {
				return err
			}
			spec := &manifest.Weights{}
			var uploads []client.Call
			for _, path := range paths {
				f, upload, err := a.readWeights(path)
				if err != nil {
					return err
				}
				upload.Path, upload.Query = "/weights/"+args[0]+"/files/"+f.SHA256, query("tenant", tenant, "size", strconv.FormatInt(f.Size, 10))
				spec.Files, uploads = append(spec.Files, f), append(uploads, upload)
			}
			o := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindWeights, Tenant: bulkhead.TenantID(tenant), Name: args[0]}, Spec: spec}
			register := client.Call{Method: http.MethodPost, Path: "/apply", Body: wire.Apply{Objects: []manifest.Object{o}}}
			// Then all files once more: one that an older model had may have been deleted meanwhile.
			for i, call := range slices.Concat(uploads, []client.Call{register}, uploads) {
				a.streams.Progress = a.streams.Progress && i < len(uploads)
				if err := cl.Do(cmd.Context(), call, nil); err != nil {
					return err
				}
			}
			return a.printObjects([]manifest.Object{o}, true)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "only this tenant may use them (default: all)")
	return c
}

// findWeights returns the files that paths name, those of folders among them. The error says of
// each file that the server would not take why.
func findWeights(paths []string) (files []string, err error) {
	for _, path := range paths {
		entries, notFolder := os.ReadDir(path)
		if notFolder != nil {
			files = append(files, path)
		}
		for _, e := range entries {
			files = append(files, filepath.Join(path, e.Name()))
		}
	}
	if len(files) == 0 {
		return nil, errors.New("the folder is empty")
	}
	for _, path := range files {
		if wrong := checkWeights(path); wrong != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", path, wrong))
		}
	}
	return files, err
}

func checkWeights(path string) error {
	info, err := os.Lstat(path)
	switch {
	case err != nil:
		return err
	case info.IsDir():
		return errors.New("folders inside are not taken: name the files that belong to the model")
	case !info.Mode().IsRegular():
		return errors.New("symbolic links are not taken: copy the folder with cp -rL")
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return weights.Check(info.Name(), f, info.Size())
}

// readWeights reads a file and returns the call that sends it, without its address.
func (a *app) readWeights(path string) (w manifest.WeightFile, upload client.Call, err error) {
	open := func(verb string) (io.ReadCloser, error) {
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
		return a.progress(f, info.Size()), nil
	}
	f, err := open("read")
	if err != nil {
		return w, upload, err
	}
	defer f.Close()
	sum := sha256.New()
	size, err := io.Copy(sum, f)
	w = manifest.WeightFile{Name: filepath.Base(path), SHA256: hex.EncodeToString(sum.Sum(nil)), Size: size}
	return w, client.Call{Method: http.MethodPut, Size: size, Upload: func() (io.ReadCloser, error) { return open("send") }}, err
}
