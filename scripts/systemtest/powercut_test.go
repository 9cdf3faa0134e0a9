package systemtest

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"
)

// A power cut is a disk that stops taking writes at some instant: the node's
// data is on an ext4 image behind a loop device; every process of the node is
// stopped, the image is copied as the device has it (what only the page cache of
// the mounted file system holds is not in it), everything is killed, and the
// node starts again from the copy.
//
// What it does not show: a disk that lies about its cache, or tears a sector.

// imageSize of the disk; the file is sparse.
const imageSize = 4 << 30

func runPowerCut(bin string, cuts int, seed uint64) error {
	c, err := newChaos(bin, "powercut", seed)
	if err != nil {
		return err
	}
	fmt.Printf("chaos: seed %d, %d power cuts, files in %s\n", seed, cuts, c.b.dir)
	err = c.cuts(cuts)
	c.b.stopPeers()
	if err != nil {
		return fmt.Errorf("%w (kept: %s)", err, c.b.dir)
	}
	c.b.close()
	return nil
}

func (c *chaos) cuts(cuts int) (err error) {
	d, err := makeDisk(filepath.Join(c.b.dir, "disk.img"), filepath.Join(c.b.dir, "disk"), imageSize)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.unmount()) }()
	// The log of the node stays outside the disk: it is for whoever looks for the cause.
	n, err := newNode(c.b.bin, filepath.Join(c.b.dir, "node"))
	if err != nil {
		return err
	}
	n.data = filepath.Join(d.dir, "data")
	c.n = n
	if err := c.setUp(); err != nil {
		return err
	}
	defer func() { c.n.stop() }()
	for i := range cuts {
		if err := c.startLoads(); err != nil {
			return err
		}
		time.Sleep(time.Duration(1000+c.rng.IntN(3000)) * time.Millisecond)
		if err := c.cut(d); err != nil {
			return fmt.Errorf("cut %d: %w", i+1, err)
		}
		c.stopLoads()
		if err := c.n.serve(); err != nil {
			return fmt.Errorf("start after cut %d: %w", i+1, err)
		}
		fmt.Printf("chaos: cut %d of %d\n", i+1, cuts)
		if err := c.verify(); err != nil {
			return fmt.Errorf("after cut %d: %w", i+1, err)
		}
	}
	return nil
}

// cut takes the power away and brings back the disk as it was at that instant.
func (c *chaos) cut(d *disk) error {
	if _, err := c.n.Freeze(); err != nil {
		return err
	}
	after := filepath.Join(c.b.dir, "cut.img")
	if err := errors.Join(d.cut(after), c.n.Kill()); err != nil {
		return err
	}
	return d.put(after, false)
}
