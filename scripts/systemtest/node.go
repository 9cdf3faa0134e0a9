package main

import (
	"context"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/machine"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// requestTimeout bounds a single request that the test process sends itself.
const requestTimeout = 20 * time.Second

// node is a gateway node under test. It has fixed ports, runs on a chosen simulated host or CPU, and may
// have a simulated disk.
type node struct {
	*testbed.Node
	placement machine.Placement // simulated host, CPU and clock offset for the node's next start
	disk      *machine.Disk     // nil unless the data directory is on a simulated disk
	shouldRun bool              // the test has started the node and not stopped it since
}

// newNode returns an unconfigured node whose files are in the subdirectory name of the run.
func (h *harness) newNode(name string, placement machine.Placement) (*node, error) {
	base, err := testbed.NewNode(filepath.Join(h.binDir, "bulkhead"), filepath.Join(h.dir, name))
	if err != nil {
		return nil, err
	}
	n := &node{Node: base, placement: placement}
	n.Command = func(program string, args ...string) *exec.Cmd { return n.placement.Command(program, args...) }

	if placement.Host != "" {
		n.SetAddresses(machine.HostIP(placement.Host), 8080, 8081, 8082)
		return n, nil
	}
	var ports [3]int
	for i := range ports {
		if ports[i], err = testbed.FreePort(); err != nil {
			return nil, err
		}
	}
	n.SetAddresses(loopbackIP, ports[0], ports[1], ports[2])
	return n, nil
}

// startDevNode starts `bulkhead dev` with the CPU pinning meant for the gateway and waits until it is ready.
func (h *harness) startDevNode(name string) (*node, error) {
	n, err := h.newNode(name, h.layout.Gateway)
	if err != nil {
		return nil, err
	}
	n.ConfigureDev()
	return n, n.startAndWait()
}

// attachDisk moves the data directory of an unconfigured node to a new simulated disk. The log
// stays outside, so that it survives disk faults.
func (n *node) attachDisk(size int64) error {
	disk, err := machine.NewDisk(filepath.Join(n.Dir, "disk"), size)
	if err != nil {
		return err
	}
	n.disk = disk
	n.DataDir = filepath.Join(disk.Dir, "data")
	return nil
}

// start starts the node without waiting for it to become ready.
func (n *node) start() error {
	n.shouldRun = true
	return n.Start()
}

// startAndWait starts the node and waits until it is ready.
func (n *node) startAndWait() error {
	n.shouldRun = true
	return n.Serve()
}

// shutDown stops the node gracefully, and kills it if it does not exit in time.
func (n *node) shutDown() {
	n.shouldRun = false
	n.Stop(syscall.SIGTERM, testbed.Timeout)
}

// killAll kills the supervisor and all its descendants simultaneously.
func (n *node) killAll() error {
	n.shouldRun = false
	return n.Kill()
}

// killSupervisor kills only the supervisor. Its descendants must then exit by themselves.
func (n *node) killSupervisor() {
	n.Process.Kill()
	<-n.Exited
}

// cutPower kills all processes of the node and reverts its disk to the data that had been synced
// at that instant. It does not simulate torn sectors or a disk that ignores flushes.
func (n *node) cutPower() error {
	if _, err := n.Freeze(); err != nil {
		return err
	}
	snapshot := filepath.Join(n.Dir, "powercut.img")
	if err := n.disk.Snapshot(snapshot); err != nil {
		return err
	}
	if err := n.killAll(); err != nil {
		return err
	}
	return n.disk.Restore(snapshot)
}

// chatTarget returns the node's chat endpoint for the given API key.
func (n *node) chatTarget(key string) loadTarget {
	return loadTarget{url: n.URL + chatPath, apiKey: key}
}

// loadTargetWithCPUMeasurement is like chatTarget, and also measures the CPU time of the node's processes.
func (n *node) loadTargetWithCPUMeasurement(key string) loadTarget {
	return loadTarget{url: n.URL + chatPath, apiKey: key, measuredPIDs: fmt.Sprint(n.Process.Pid)}
}

// startWorker makes the key's tenant start its worker, with a request that counts against no limit.
// A burst needs a running worker, because only a few requests may wait for one to start.
func (n *node) startWorker(key string) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	resp, err := n.Send(ctx, key, "models", "")
	if err != nil {
		return fmt.Errorf("start worker: %w", err)
	}
	if resp.Status != http.StatusOK {
		return fmt.Errorf("start worker: %s", resp)
	}
	return nil
}

// callAdmin sends a request to an endpoint below /admin/v1 and returns the body of a successful
// response.
func (n *node) callAdmin(endpoint, body string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	resp, err := n.SendAdmin(ctx, endpoint, body)
	if err == nil && resp.Status >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s: %s", endpoint, resp)
	}
	return resp.Body, err
}
