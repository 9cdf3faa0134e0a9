package shares

import (
	"bytes"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// The key share's file is damaged on two of three nodes, while they are running or stopped.
func TestPeriodicCheckRepairsDamagedKeyShareFiles(t *testing.T) {
	damages := map[string]func(path string, good []byte) error{
		"flipped id":     func(p string, b []byte) error { b[shareIDOffset] ^= 1; return os.WriteFile(p, b, 0o600) },
		"flipped secret": func(p string, b []byte) error { b[secretOffset+7] ^= 4; return os.WriteFile(p, b, 0o600) },
		"flipped filler": func(p string, b []byte) error { b[tenantNameEnd+100] ^= 1; return os.WriteFile(p, b, 0o600) },
		"cut":            func(p string, b []byte) error { return os.WriteFile(p, b[:shareFileBytes/2], 0o600) },
		"empty":          func(p string, _ []byte) error { return os.WriteFile(p, nil, 0o600) },
		"zeros":          func(p string, _ []byte) error { return os.WriteFile(p, make([]byte, shareFileBytes), 0o600) },
		"gone":           func(p string, _ []byte) error { return os.Remove(p) },
	}
	for name, damage := range damages {
		// After a restart, the node has no copy of the key share in memory.
		for _, restart := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := newSimCluster(t, 3)
					key, id := w.nodes["n1"].createDataKey("acme")
					time.Sleep(time.Second)
					k, _ := newTenantShareID("acme", id)
					good, err := os.ReadFile(w.nodes["n1"].dir + "/" + k.shareFile())
					if err != nil {
						t.Fatal(err)
					}
					for _, n := range []string{"n2", "n3"} {
						if restart {
							w.nodes[n].stop()
						}
						if err := damage(w.nodes[n].dir+"/"+k.shareFile(), bytes.Clone(good)); err != nil {
							t.Fatal(err)
						}
						if restart {
							w.start(n, w.nodes[n].dir)
						}
					}
					time.Sleep(11 * time.Minute)
					for _, n := range []string{"n2", "n3"} {
						if now, err := os.ReadFile(w.nodes[n].dir + "/" + k.shareFile()); err != nil || !bytes.Equal(now, good) {
							t.Errorf("%s has not repaired its file: %v", n, err)
						}
						if left := w.nodes[n].Missing(); len(left) != 0 {
							t.Errorf("%s is missing %v", n, left)
						}
					}
					w.partition("n1")
					n2 := w.nodes["n2"]
					n2.stop()
					if got, err := w.start("n2", n2.dir).unwrapDataKey("acme"); err != nil || !bytes.Equal(got, key) {
						t.Errorf("without the good node: %v", err)
					}
				})
			})
		}
	}
}

func TestDamagedKeyShareIsReportedMissingUntilRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimCluster(t, 2)
		_, id := w.nodes["n1"].createDataKey("acme")
		time.Sleep(time.Second)
		n2 := w.nodes["n2"]
		n2.stop()
		k, _ := newTenantShareID("acme", id)
		if err := os.WriteFile(n2.dir+"/"+k.shareFile(), make([]byte, shareFileBytes), 0o600); err != nil {
			t.Fatal(err)
		}
		w.partition("n1")
		n2 = w.start("n2", n2.dir)
		for _, after := range []time.Duration{0, time.Minute, time.Hour} {
			time.Sleep(after)
			if left := n2.Missing(); !slices.Equal(left, w.state.View().Tenants()) {
				t.Errorf("after %s it is missing %v", after, left)
			}
		}
		w.partition()
		time.Sleep(2 * time.Minute)
		if left := n2.Missing(); len(left) != 0 {
			t.Errorf("it is missing %v", left)
		}
	})
}
