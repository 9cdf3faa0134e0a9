package provider

import (
	"bytes"
	"io"
	"mime"
	"mime/multipart"
	"regexp"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

// FormPart is a part of a multipart form and where its header and content lie in the body.
type FormPart struct {
	Name        string
	IsFile      bool
	HeaderStart int
	Start, End  int
}

// formName finds where a parser may see the name of a part.
var formName = regexp.MustCompile(`(?i)[;\s]name\s*([*=]"?[\w.\[\]-]+"?)`)

var errForm = bulkhead.NewError(bulkhead.CodeInvalidRequest, "The request body is not a valid multipart form.")

// EachFormPart calls f for every part of a multipart form, in order. mediaType is the body's,
// with its boundary. It fails on what parsers read differently: text before the first
// boundary or behind the last one, lines that do not end in CRLF, parts with no name or several.
func EachFormPart(body []byte, mediaType string, f func(FormPart) error) error {
	kind, params, err := mime.ParseMediaType(mediaType)
	if err != nil || kind != "multipart/form-data" || params["boundary"] == "" || strings.Contains(mediaType, "*") {
		return errForm
	}
	boundary, headEnd := []byte("\r\n--"+params["boundary"]), []byte("\r\n\r\n")
	r := multipart.NewReader(bytes.NewReader(body), params["boundary"])
	for at, line := 0, boundary[2:]; ; line = boundary {
		rest, whole := bytes.CutPrefix(body[at:], line)
		part, err := r.NextRawPart()
		switch {
		case err == io.EOF && whole && len(bytes.TrimSpace(rest)) == len("--"):
			return nil
		case err != nil || !whole || !bytes.HasPrefix(rest, headEnd[:2]):
			return errForm
		}
		size, err := io.Copy(io.Discard, part)
		head, rest, _ := bytes.Cut(rest, headEnd)
		start, names := len(body)-len(rest), formName.FindAllSubmatch(head, 2)
		if at = start + int(size); err != nil || at > len(body) || bytes.Count(head, headEnd[1:2]) != bytes.Count(head, headEnd[:2]) ||
			len(names) != 1 || string(bytes.ReplaceAll(names[0][1], []byte(`"`), nil)) != "="+part.FormName() {
			return errForm
		}
		if err := f(FormPart{part.FormName(), part.FileName() != "", start - len(headEnd) - len(head), start, at}); err != nil {
			return err
		}
	}
}
