package openai

// eventBuffer collects the server-sent events to forward to the client from one batch, a group of events
// that was read from the provider together. It copies nothing as
// long as they form one contiguous range of the batch, which is the common case.
type eventBuffer struct {
	batch      []byte
	start, end int    // range of batch that has been collected; unused once buf is set
	buf        []byte // copy of the collected events; nil until a copy is needed
}

// reset empties the buffer and prepares it to collect events from src, the provider's next group of events.
func (b *eventBuffer) reset(src []byte) { *b = eventBuffer{batch: src} }

// appendRange appends the unchanged events batch[start:end].
func (b *eventBuffer) appendRange(start, end int) {
	leavesGap := b.start < b.end && b.end != start
	if b.buf != nil || leavesGap {
		b.appendCopy(b.batch[start:end])
		return
	}
	if b.start == b.end {
		b.start = start
	}
	b.end = end
}

// appendCopy appends a copy of event.
func (b *eventBuffer) appendCopy(event []byte) {
	if b.buf == nil {
		b.buf = append(make([]byte, 0, len(b.batch)+len(event)), b.batch[b.start:b.end]...)
	}
	b.buf = append(b.buf, event...)
}

// bytes returns the collected events, or nil if there are none.
func (b *eventBuffer) bytes() []byte {
	if b.buf == nil && b.start < b.end {
		return b.batch[b.start:b.end:b.end]
	}
	return b.buf
}
