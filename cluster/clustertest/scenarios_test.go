package clustertest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestClusterSurvivesFaultScenarios(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) < 8 {
		t.Fatalf("%d scenarios, %v", len(files), err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) { runInVirtualTime(t, string(text)) })
	}
}

func runInVirtualTime(t *testing.T, text string) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := New(dir)
		if testing.Short() {
			c.LoadInterval = 250 * time.Millisecond
		}
		if err := c.RunScenario(t.Context(), text, t.Logf); err != nil {
			t.Error(err)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}
