package receipt

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"golang.org/x/mod/sumdb/tlog"
)

// tlogStore is an in-memory tlog.HashReader.
type tlogStore []tlog.Hash

func (l tlogStore) ReadHashes(indexes []int64) ([]tlog.Hash, error) {
	out := make([]tlog.Hash, len(indexes))
	for i, x := range indexes {
		out[i] = l[x]
	}
	return out, nil
}

func TestIncrementalMerkleRootMatchesTlogPackage(t *testing.T) {
	var f Frontier
	var l tlogStore
	for n := int64(0); n < 300; n++ {
		want, err := tlog.TreeHash(n, l)
		if err != nil {
			t.Fatal(err)
		}
		if got := f.Root(); got != want || f.Size() != uint64(n) {
			t.Fatalf("size %d: root %v, want %v", n, got, want)
		}
		raw, _ := f.MarshalBinary()
		var again Frontier
		if err := again.UnmarshalBinary(raw); err != nil || again.Root() != want || again.Size() != uint64(n) {
			t.Fatalf("size %d: %v", n, err)
		}
		line := fmt.Appendf(nil, "receipt %d", n)
		hashes, err := tlog.StoredHashes(n, line, l)
		if err != nil {
			t.Fatal(err)
		}
		l = append(l, hashes...)
		before := f.Clone()
		f.Append(LeafHash(line))
		if before.Root() != want {
			t.Fatalf("size %d: a clone changed", n)
		}
		proof, err := tlog.ProveRecord(n+1, n/2, l)
		if err != nil {
			t.Fatal(err)
		}
		if err := tlog.CheckRecord(proof, n+1, f.Root(), n/2, LeafHash(fmt.Appendf(nil, "receipt %d", n/2))); err != nil {
			t.Fatalf("size %d: %v", n, err)
		}
	}
}

func TestMalformedMerkleTreeStateIsRejected(t *testing.T) {
	var f Frontier
	for i := range 5 {
		f.Append(LeafHash([]byte{byte(i)}))
	}
	raw, _ := f.MarshalBinary()
	for name, bad := range map[string][]byte{
		"empty": nil, "short": raw[:8], "version": append([]byte{2}, raw[1:]...), "cut": raw[:len(raw)-1],
		"long": append(bytes.Clone(raw), 0), "huge": append([]byte{1}, bytes.Repeat([]byte{0xff}, 8)...),
	} {
		g := f.Clone()
		if err := g.UnmarshalBinary(bad); !errors.Is(err, ErrFrontier) || g.Root() != f.Root() {
			t.Errorf("%s: %v", name, err)
		}
	}
}
