package journal

import (
	"fmt"
	"io"

	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// recordGroupScanner reads and decrypts one segment file in order, one group at a time. A group holds the records of
// one disk write.
type recordGroupScanner struct {
	*segment.Reader
	sealer    *sealer
	plaintext []byte // decrypted records of the current group
	err       error
}

func (k *keyring) newScanner(f io.ReaderAt, h *segment.Header) (*recordGroupScanner, error) {
	seal, err := k.newSealer(h)
	if err != nil {
		return nil, err
	}
	return &recordGroupScanner{Reader: segment.NewReader(f, *h), sealer: seal}, nil
}

// next reads and decrypts the next group. It returns false at the end of the segment and at the first
// incomplete group. It sets s.err only after an I/O error or a forged group.
func (s *recordGroupScanner) next() bool {
	if s.err != nil {
		return false
	}
	before := s.Chain()
	if !s.Next() {
		s.err = s.Err()
		return false
	}
	g := s.Group()
	plain, ok := s.sealer.open(g, s.Ciphertext(), &before)
	if !ok {
		s.err = fmt.Errorf("group of record %d: %w", g.First, segment.ErrForged)
		return false
	}
	s.plaintext = plain
	return true
}

// forEachRecord calls fn for the records of the current group, starting at sequence number from.
func (s *recordGroupScanner) forEachRecord(from uint64, fn func(Record) error) error {
	rest, g := s.plaintext, s.Group()
	var details []byte // details of the next record
	for seq := g.First; seq <= g.Last; seq++ {
		r, more, err := parseRecord(rest)
		if err != nil {
			return fmt.Errorf("record %d: %w", seq, err)
		}
		rest = more
		if r.Kind == kindDetails {
			details = r.Data
			continue
		}
		r.Seq = seq
		r.Epoch = g.Epoch
		r.Details = details
		details = nil
		if seq < from {
			continue
		}
		if err := fn(r); err != nil {
			return err
		}
	}
	if len(rest) != 0 {
		return fmt.Errorf("group of record %d: %w", g.First, errMalformedRecord)
	}
	return nil
}
