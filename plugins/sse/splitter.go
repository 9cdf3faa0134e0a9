// Package sse splits and parses streams of server-sent events, and ends such a stream with an error
// in the client's API format.
//
// The gateway forwards most events byte for byte, so this package works on slices of the original
// stream and copies only an event that is split across reads. Common SSE libraries decode each event
// into a new value and cannot reproduce its original bytes.
package sse

import (
	"bytes"
	"errors"
	"strings"

	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// MaxEventSize is the maximum size in bytes of an event, including its blank line. It is large enough
// for a base64 image and equals the limit of openai-go. It keeps a provider that sends an endless
// line from exhausting the worker's memory.
const MaxEventSize = 32 << 20

// maxRetainedBufferBytes is the largest buffer capacity in bytes that a Splitter keeps between events.
const maxRetainedBufferBytes = 256 << 10

// ErrEventTooLong is returned for an event of more than MaxEventSize bytes.
var ErrEventTooLong = errors.New("server-sent event longer than 32 MiB")

const (
	byteOrderMark = "\xef\xbb\xbf"
	doneMarker    = "[DONE]"
)

// Splitter splits a byte stream into complete server-sent events whose lines end in LF or CRLF. It
// changes no bytes, except that it removes a leading byte order mark, which some SDKs would read as
// part of the first field. The result does not depend on how the input is chunked. The zero value is
// ready for use. A Splitter is not safe for concurrent use.
type Splitter struct {
	buf           []byte // buf[eventStart:] is the incomplete event
	eventStart    int    // offset in buf of the incomplete event; Feed has returned the bytes before it
	lineStart     int    // offset in buf[eventStart:] of the current line
	searchedBytes int    // bytes of buf[eventStart:] already searched, so that small reads do not take quadratic time
	bomChecked    bool   // the check for a byte order mark is done
	err           error
}

// Feed consumes the next bytes of the stream and returns the events that they complete, concatenated,
// or nil if there are none. The result may share memory with p and is valid until the next call.
// ErrEventTooLong is returned together with the preceding events, and again by every later call.
func (s *Splitter) Feed(p []byte) ([]byte, error) {
	if s.err != nil {
		return nil, s.err
	}
	if !s.bomChecked {
		var more bool
		if p, more = s.stripByteOrderMark(p); more {
			return nil, nil
		}
	}
	if s.eventStart > 0 {
		rest := s.buf[s.eventStart:]
		if cap(s.buf) > maxRetainedBufferBytes && len(rest) < maxRetainedBufferBytes {
			s.buf = nil // release the memory of a large event
		}
		s.buf = append(s.buf[:0], rest...)
		s.eventStart = 0
	}
	src := p
	if len(s.buf) > 0 {
		s.buf = append(s.buf, p...)
		src = s.buf
	}
	end, line := s.findEventsEnd(src)
	s.lineStart = line
	if len(s.buf) > 0 {
		s.eventStart = end
	} else {
		s.buf = append(s.buf[:0], src[end:]...)
	}
	if end == 0 {
		return nil, s.err
	}
	return src[:end:end], s.err
}

// stripByteOrderMark removes a byte order mark from the start of the stream. more is true if too few
// bytes have arrived to decide.
func (s *Splitter) stripByteOrderMark(p []byte) (rest []byte, more bool) {
	if len(s.buf) > 0 {
		p = append(s.buf, p...)
		s.buf = nil
	}
	if len(p) < len(byteOrderMark) && strings.HasPrefix(byteOrderMark, string(p)) {
		s.buf = append(s.buf, p...)
		return nil, true
	}
	s.bomChecked = true
	return bytes.TrimPrefix(p, []byte(byteOrderMark)), false
}

// findEventsEnd returns the offset in src after the last complete event, and the offset of the
// unfinished line relative to that.
func (s *Splitter) findEventsEnd(src []byte) (end, line int) {
	line = s.lineStart
	for from := s.searchedBytes; ; from = line {
		n := bytes.IndexByte(src[from:], '\n')
		if n < 0 {
			break
		}
		next := from + n + 1
		if isBlankLine(src[line:next]) {
			if next-end > MaxEventSize {
				break
			}
			end = next
		}
		line = next
	}
	s.searchedBytes = len(src) - end
	if len(src)-end > MaxEventSize {
		s.err = ErrEventTooLong
	}
	return end, line - end
}

// isBlankLine reports whether line consists only of its terminator. line must end in LF.
func isBlankLine(line []byte) bool {
	return len(line) == 1 || string(line) == "\r\n"
}

// Buffered returns the size in bytes of the incomplete event.
func (s *Splitter) Buffered() int { return len(s.buf) - s.eventStart }

// Flush returns the last event of a stream that ended without a final blank line, with that line
// added. It returns nil if the event was truncated, that is, if its data is neither a complete JSON
// object nor [DONE]. Call it only after the provider has closed the stream normally.
func (s *Splitter) Flush() []byte {
	tail := bytes.TrimRight(s.buf[s.eventStart:], "\r\n")
	*s = Splitter{bomChecked: s.bomChecked, err: s.err}
	last := ParseEvent(tail)
	if !last.IsDone() && rawjson.EachMember(last.Data, func([]byte, int, int) bool { return true }) != nil {
		return nil
	}
	return append(tail, "\n\n"...)
}

// CutEvent returns the first event in p and the remaining events. p must hold only complete events.
func CutEvent(p []byte) (event, rest []byte) {
	for line := 0; ; {
		n := bytes.IndexByte(p[line:], '\n')
		if n < 0 {
			return p, nil
		}
		next := line + n + 1
		if isBlankLine(p[line:next]) {
			return p[:next:next], p[next:]
		}
		line = next
	}
}

// Event is a parsed server-sent event. Its slices share memory with the raw event, except for Data
// that spans several lines.
type Event struct {
	Name      []byte // value of the last "event:" line
	Data      []byte // values of the "data:" lines, joined by LF
	HasData   bool   // there was a "data:" line
	HasFields bool   // there was a line that is neither a comment nor blank
}

// IsDone reports whether the event is OpenAI's end marker.
func (e *Event) IsDone() bool { return string(e.Data) == doneMarker }

// ParseEvent parses one raw event.
func ParseEvent(event []byte) (e Event) {
	for len(event) > 0 {
		line := event
		if n := bytes.IndexByte(event, '\n'); n >= 0 {
			line, event = event[:n], event[n+1:]
		} else {
			event = nil
		}
		line = bytes.TrimSuffix(line, []byte("\r"))
		if len(line) > 0 && line[0] != ':' {
			e.addField(line)
		}
	}
	return e
}

func (e *Event) addField(line []byte) {
	e.HasFields = true
	name, value, _ := bytes.Cut(line, []byte(":"))
	value = bytes.TrimPrefix(value, []byte(" "))
	switch string(name) {
	case "event":
		e.Name = value
	case "data":
		if e.HasData {
			value = bytes.Join([][]byte{e.Data, value}, []byte("\n"))
		}
		e.Data, e.HasData = value, true
	}
}
