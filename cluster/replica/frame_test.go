package replica

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"reflect"
	"testing"
)

func sampleFrames() []frame {
	p := Point{7, [32]byte{1, 2}}
	return []frame{
		{typ: typeHello, hello: hello{"acme", 9, "abc"}},
		{typ: typeSeal, epoch: 3},
		{typ: typePosition, position: Position{Epoch: 2, Point: p, Base: Point{}, DiskID: "abc", Damaged: true}},
		{typ: typePosition, position: Position{DiskID: "abc", Incomplete: true}},
		{typ: typeFindPoint, seq: 5},
		{typ: typePoint, seq: 5, point: p},
		{typ: typeFetch, point: p},
		{typ: typeChunk, chunk: chunk{prev: p, segmentFirstSeq: 3, offset: 512, data: []byte{}}},
		{typ: typeAppend, chunk: chunk{prev: p, segmentFirstSeq: 3, offset: 1024, committedSeq: 6, data: make([]byte, 1024)}},
		{typ: typeAcked, seq: 8},
		{typ: typeTruncate, truncate: truncation{from: p, to: Point{}, removeAll: true}},
		{typ: typeMarkComplete, seq: 8},
		{typ: typeError, err: &peerError{code: 1, promisedEpoch: 4, text: "no"}},
	}
}

func TestFramesRoundTrip(t *testing.T) {
	var wire []byte
	for _, f := range sampleFrames() {
		wire = f.appendTo(wire)
	}
	r := bufio.NewReader(bytes.NewReader(wire))
	for _, want := range sampleFrames() {
		got, _, err := readFrame(r, nil)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("frame %d: read %+v, %v; wrote %+v", want.typ, got, err, want)
		}
	}
	if _, _, err := readFrame(r, nil); !errors.Is(err, io.EOF) {
		t.Errorf("at the end: %v", err)
	}
}

func TestMalformedFramesAreRejected(t *testing.T) {
	good := (&frame{typ: typeSeal, epoch: 3}).appendTo(nil)
	version := (&frame{typ: typeHello, hello: hello{"acme", 9, "abc"}}).appendTo(nil)
	version[5]++
	for name, b := range map[string][]byte{
		"empty":            {0, 0, 0, 0},
		"too long":         binary.BigEndian.AppendUint32(nil, maxFrameBytes+1),
		"unknown type":     {0, 0, 0, 1, 99},
		"short body":       {0, 0, 0, 2, byte(typeSeal), 1},
		"more than a body": append(binary.BigEndian.AppendUint32(nil, uint32(len(good)-4+1)), append(good[4:len(good):len(good)], 0)...),
		"another version":  version,
		"part of a sector": (&frame{typ: typeChunk, chunk: chunk{data: make([]byte, 100)}}).appendTo(nil),
		"odd offset":       (&frame{typ: typeChunk, chunk: chunk{offset: 5}}).appendTo(nil),
		"hash of nothing":  (&frame{typ: typeFetch, point: Point{0, [32]byte{1}}}).appendTo(nil),
	} {
		if _, _, err := readFrame(bufio.NewReader(bytes.NewReader(b)), nil); !errors.Is(err, ErrProtocol) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestPeerErrorsRoundTrip(t *testing.T) {
	for code, want := range wireErrors {
		peerErr := newPeerError(want, 5)
		if peerErr.code != code {
			t.Errorf("%v has code %d, want %d", want, peerErr.code, code)
		}
		f := frame{typ: typeError, err: peerErr}
		got, _, err := readFrame(bufio.NewReader(bytes.NewReader(f.appendTo(nil))), nil)
		if err != nil || !errors.Is(got.err, want) {
			t.Errorf("%v became %v, %v", want, got.err, err)
		}
	}
	long := newPeerError(errors.New(string(make([]byte, 5000))), 0)
	if len(long.text) > maxErrorLen || long.code != unknownErrorCode {
		t.Errorf("text of %d bytes, code %d", len(long.text), long.code)
	}
}

func FuzzFrameRoundTrip(f *testing.F) {
	for _, fr := range sampleFrames() {
		f.Add(fr.appendTo(nil)[4:])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) == 0 || len(b) > maxFrameBytes {
			return
		}
		got, err := parseFrame(b)
		if err != nil {
			return
		}
		if again := got.appendTo(nil)[4:]; !bytes.Equal(again, b) {
			t.Errorf("%x became %x", b, again)
		}
	})
}

func FuzzPromiseRoundTrip(f *testing.F) {
	f.Add(epochPromise{7, true, 9}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := parsePromise(b)
		if err == nil && !bytes.Equal(p.encode()[:13], b[:13]) {
			t.Errorf("%x became %x", b, p.encode())
		}
	})
}
