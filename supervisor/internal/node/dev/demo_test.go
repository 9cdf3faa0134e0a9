package dev

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDemoAndOrdinaryNodeRefuseEachOthersDataDirectory(t *testing.T) {
	demoDir, nodeDir := t.TempDir(), t.TempDir()
	if err := markDemoDataDir(demoDir); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(nodeDir, "cluster"), 0o700); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		opts Options
		want string
	}{
		{Options{Data: nodeDir, Demo: true}, "the demo would add simulated usage"},
		{Options{Data: demoDir}, "holds the simulated data of the demo"},
		{Options{Data: demoDir, Nodes: 3}, "holds the simulated data of the demo"},
	} {
		if err := Run(t.Context(), c.opts); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("Run(%+v) = %v, want %q", c.opts, err, c.want)
		}
	}
}
