package main

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	errorBody = `{"error":{"message":"mock error","type":"server_error","param":null,"code":null}}`

	completionPrefix = `{"id":"chatcmpl-mock","object":"chat.completion","created":1,"model":"mock",` +
		`"choices":[{"index":0,"message":{"role":"assistant","content":"`

	streamHeaders = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n"
	eventPrefix   = `data: {"id":"chatcmpl-mock","object":"chat.completion.chunk","created":1,"model":"mock","choices":[`
)

// responseWriter writes successive HTTP/1.1 responses to a connection and reuses one buffer.
type responseWriter struct {
	conn io.Writer
	buf  []byte
}

// write writes the response that d describes.
func (w *responseWriter) write(d responseDirective, stream bool) error {
	switch {
	case d.status != http.StatusOK:
		return w.writeJSON(d.status, []byte(errorBody))
	case stream:
		return w.writeStream(d)
	default:
		return w.writeJSON(http.StatusOK, completionBody(d))
	}
}

// writeJSON writes the headers and the body in a single write.
func (w *responseWriter) writeJSON(status int, body []byte) error {
	w.buf = fmt.Appendf(w.buf[:0], "HTTP/1.1 %d X\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n", status, len(body))
	w.buf = append(w.buf, body...)
	_, err := w.conn.Write(w.buf)
	return err
}

func completionBody(d responseDirective) []byte {
	body := make([]byte, 0, d.contentBytes+400)
	body = append(body, completionPrefix...)
	body = append(body, bytes.Repeat([]byte("x"), d.contentBytes)...)
	body = append(body, `"},"finish_reason":"stop"}]`...)
	if !d.omitUsage {
		body = append(body, ',')
		body = append(body, usageField(d)...)
	}
	return append(body, '}')
}

func usageField(d responseDirective) string {
	return fmt.Sprintf(`"usage":{"prompt_tokens":%d,"completion_tokens":%d,"total_tokens":%d}`,
		d.inputTokens, d.outputTokens, d.inputTokens+d.outputTokens)
}

// writeStream writes a chunked event stream with one write per event, as real providers do, so
// that the gateway pays for one wake-up per event.
func (w *responseWriter) writeStream(d responseDirective) error {
	if _, err := io.WriteString(w.conn, streamHeaders); err != nil {
		return err
	}

	text := strings.Repeat("y", d.chunkBytes)
	event := appendEventChunk(nil, eventPrefix+`{"index":0,"delta":{"role":"assistant","content":"`+text+`"},"finish_reason":null}]}`)
	laterEvent := appendEventChunk(nil, eventPrefix+`{"index":0,"delta":{"content":"`+text+`"},"finish_reason":null}]}`)
	for range d.chunkCount {
		if _, err := w.conn.Write(event); err != nil {
			return err
		}
		event = laterEvent
		time.Sleep(d.chunkDelay)
	}

	finalEvents := []string{eventPrefix + `{"index":0,"delta":{},"finish_reason":"stop"}]}`}
	if !d.omitUsage {
		finalEvents = append(finalEvents, eventPrefix+`],`+usageField(d)+`}`)
	}
	for _, final := range append(finalEvents, "data: [DONE]") {
		w.buf = appendEventChunk(w.buf[:0], final)
		if _, err := w.conn.Write(w.buf); err != nil {
			return err
		}
	}
	_, err := io.WriteString(w.conn, "0\r\n\r\n")
	return err
}

// appendEventChunk appends event and its terminating blank line to out as one HTTP chunk.
func appendEventChunk(out []byte, event string) []byte {
	out = strconv.AppendInt(out, int64(len(event)+2), 16)
	out = append(out, "\r\n"...)
	out = append(out, event...)
	return append(out, "\n\n\r\n"...)
}
