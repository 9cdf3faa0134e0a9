package call

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/bulkhead-ai/bulkhead/plugins/sse"
	"github.com/bulkhead-ai/bulkhead/worker/internal/convert"
)

// sink receives the body of a provider's response.
type sink interface {
	// data receives the next bytes. It returns errComplete when the answer needs no
	// more.
	data(ctx context.Context, b []byte) error
	// finish is called after the last byte. It settles the entry and completes the
	// client's response. broke is the error that ended the transfer before its end; an
	// answer that is complete all the same is served.
	finish(ctx context.Context, broke error) error
	// end is called when the attempt has failed; afterwards the sink writes nothing to
	// the client. It reports whether the client has received a part of the answer, and
	// the usage so far; nil = unknown.
	end() (began bool, usage *metered)
}

// errComplete is returned by a sink that has a complete answer.
var errComplete = errors.New("answer is complete")

// incoming passes the provider's response to the sink for its form. The first byte
// tells an event stream from JSON; neither the request nor the content type does,
// because servers answer in the form that they know.
type incoming struct {
	*attempts
	target *target
	watch  *watchdog
	status int
	header http.Header // of the response
	sink
}

// blanks are the bytes that may precede both forms, with those of a byte order mark.
const blanks = " \t\r\n\xef\xbb\xbf"

func (in *incoming) data(ctx context.Context, b []byte) error {
	if in.sink == nil && in.raw() {
		in.sink = in.plain()
	}
	if in.sink == nil {
		for len(b) > 0 && strings.IndexByte(blanks, b[0]) >= 0 {
			b = b[1:]
		}
		if len(b) == 0 {
			return nil
		}
		if err := in.choose(b[0]); err != nil {
			return err
		}
	}
	return in.sink.data(ctx, b)
}

// raw reports whether the response is neither JSON nor the events of a text: sound, subtitles,
// events of a transcript or of pictures.
func (in *incoming) raw() bool {
	kind := in.header.Get("Content-Type")
	return in.spec.Unit != 0 && in.status == http.StatusOK && kind != "" && !strings.Contains(kind, "json") && !strings.Contains(kind, "html")
}

// choose makes the sink for a body that begins with first.
func (in *incoming) choose(first byte) error {
	if in.status != 200 || bytes.IndexByte([]byte("deir:"), first) < 0 { // data, event, id, retry, a comment
		in.sink = in.plain()
		return nil
	}
	s, err := newStream(in)
	if err != nil {
		return adapterError(err)
	}
	in.sink = s
	return nil
}

func (in *incoming) plain() *plain {
	p := &plain{attempts: in.attempts, target: in.target, status: in.status, answered: in.header}
	if in.encoded && p.good() {
		p.vectors = new(convert.Base64Encoder)
	}
	if !in.raw() {
		return p
	}
	if p.kind = in.header.Get("Content-Type"); strings.HasPrefix(p.kind, "text/event-stream") {
		p.events = new(sse.Splitter)
	}
	if in.kept != nil {
		in.kept.forget() // answers are kept as JSON or as the events of a text
	}
	return p
}

func (in *incoming) finish(ctx context.Context, broke error) error {
	if in.sink == nil {
		if broke != nil {
			return broke
		}
		in.sink = in.plain()
	}
	return in.sink.finish(ctx, broke)
}

func (in *incoming) end() (bool, *metered) {
	if in.sink == nil {
		return false, nil
	}
	return in.sink.end()
}

func (in *incoming) close() {
	if s, ok := in.sink.(*stream); ok {
		s.tr.Close()
	}
}
