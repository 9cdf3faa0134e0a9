package receipt

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/bulkhead-ai/bulkhead"
)

// AppendLeaf appends one leaf of the receipts' Merkle tree to dst, for a reader that builds the inclusion proof of
// request. It appends the encoded receipt canonical if it belongs to that request, and otherwise only its LeafHash,
// so that other requests stay private. The length precedes the data as a uvarint.
func AppendLeaf(dst, canonical []byte, request bulkhead.RequestID) []byte {
	// The pattern cannot match inside a JSON string, because quotes are escaped there.
	if !bytes.Contains(canonical, []byte(`"request_id":"`+string(request)+`"`)) {
		h := LeafHash(canonical)
		canonical = h[:]
	}
	return append(binary.AppendUvarint(dst, uint64(len(canonical))), canonical...)
}

// ReadLeaf reads a leaf written by AppendLeaf and returns its hash. If the leaf is a receipt, it also
// returns the receipt's bytes, which it does not validate. It returns io.EOF at the end of the input.
func ReadLeaf(in *bufio.Reader) (h Hash, canonical []byte, err error) {
	n, err := binary.ReadUvarint(in)
	switch {
	case err != nil:
		return h, nil, err
	case n > MaxReceipt:
		return h, nil, fmt.Errorf("%w: %d bytes", ErrNotCanonical, n)
	case n == uint64(len(h)):
		_, err = io.ReadFull(in, h[:])
		return h, nil, err
	}
	canonical = make([]byte, n)
	_, err = io.ReadFull(in, canonical)
	return LeafHash(canonical), canonical, err
}
