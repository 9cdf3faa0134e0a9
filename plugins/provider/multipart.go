package provider

import (
	"bytes"
	"errors"
	"io"
	"mime"
	"mime/multipart"
	"regexp"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

// FormPart locates one part of a multipart form in a request body.
type FormPart struct {
	Name        string
	IsFile      bool // the part has a file name
	HeaderStart int  // offset of the part's header
	Start, End  int  // offsets of the part's content
}

// formPartNamePattern matches everything in a part's header that some parser could read as its name.
var formPartNamePattern = regexp.MustCompile(`(?i)[;\s]name\s*([*=]"?[\w.\[\]-]+"?)`)

var errInvalidForm = bulkhead.NewError(bulkhead.CodeInvalidRequest,
	"The request body is not a valid multipart form. Send multipart/form-data with a boundary in Content-Type.")

const (
	crlf      = "\r\n"
	headerEnd = crlf + crlf
)

// EachFormPart calls f for each part of a multipart form, in order, and returns the first error.
// mediaType is the body's Content-Type, including the boundary.
//
// It rejects forms that the gateway and a provider could parse differently: text before the first
// or after the last boundary, header lines that do not end in CRLF, and parts without exactly one name.
func EachFormPart(body []byte, mediaType string, f func(FormPart) error) error {
	kind, params, err := mime.ParseMediaType(mediaType)
	if err != nil || kind != "multipart/form-data" || params["boundary"] == "" || strings.Contains(mediaType, "*") {
		return errInvalidForm
	}

	// multipart.Reader does not report offsets, so they are tracked beside it.
	reader := multipart.NewReader(bytes.NewReader(body), params["boundary"])
	laterDelimiter := []byte(crlf + "--" + params["boundary"])
	delimiter := laterDelimiter[len(crlf):]
	for at := 0; ; delimiter = laterDelimiter {
		rest, atDelimiter := bytes.CutPrefix(body[at:], delimiter)
		part, err := reader.NextRawPart()
		// The reader returns io.EOF itself after the final boundary, and wraps it for a truncated form.
		atFinalBoundary := errors.Is(err, io.EOF) && errors.Unwrap(err) == nil
		switch {
		case atFinalBoundary && atDelimiter && len(bytes.TrimSpace(rest)) == len("--"):
			return nil
		case err != nil || !atDelimiter || !bytes.HasPrefix(rest, []byte(crlf)):
			return errInvalidForm
		}

		size, err := io.Copy(io.Discard, part)
		header, rest, _ := bytes.Cut(rest, []byte(headerEnd))
		start := len(body) - len(rest)
		at = start + int(size)
		if err != nil || at > len(body) || !isUnambiguousHeader(header, part.FormName()) {
			return errInvalidForm
		}

		err = f(FormPart{
			Name:        part.FormName(),
			IsFile:      part.FileName() != "",
			HeaderStart: start - len(headerEnd) - len(header),
			Start:       start,
			End:         at,
		})
		if err != nil {
			return err
		}
	}
}

// isUnambiguousHeader reports whether all lines of a part's header end in CRLF and name is the only
// name in it.
func isUnambiguousHeader(header []byte, name string) bool {
	if bytes.Count(header, []byte("\n")) != bytes.Count(header, []byte(crlf)) {
		return false
	}
	names := formPartNamePattern.FindAllSubmatch(header, 2)
	return len(names) == 1 && string(bytes.ReplaceAll(names[0][1], []byte(`"`), nil)) == "="+name
}
