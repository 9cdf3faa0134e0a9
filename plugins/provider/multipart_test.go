package provider_test

import (
	"bytes"
	"io"
	"mime/multipart"
	"testing"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

// Forms as common clients send them must still be accepted.
func TestMultipartFormsThatParsersCouldReadDifferentlyAreRejected(t *testing.T) {
	const model, end = "Content-Disposition: form-data; name=\"model\"\r\n\r\ntiny\r\n", "--b--\r\n"
	for name, c := range map[string]struct {
		body, kind string
		want       string // expected part names; empty if the form must be rejected
	}{
		"Go, curl, Python, Node": {"--b\r\n" + model + "--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"my name.mp3\"\r\nContent-Type: audio/mpeg\r\n\r\nx\r\n" + end, "multipart/form-data; boundary=b", "model file "},
		".NET":                   {"--b\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Disposition: form-data; name=model\r\n\r\nx\r\n--b\r\nContent-Disposition: form-data; name=file; filename=a; filename*=utf-8''a\r\n\r\nx\r\n" + end, `multipart/form-data; boundary="b"`, "model file "},
		"a list":                 {"--b\r\nContent-Disposition: form-data; name=\"timestamp_granularities[]\"\r\n\r\nword\r\n" + end, "multipart/form-data; boundary=b", "timestamp_granularities[] "},

		"no name for one of them": {"--b\r\nContent-Disposition: form-data; name=\"model\"; =\r\n\r\nx\r\n" + end, "", ""},
		"another kind":            {"--b\r\nContent-Disposition: attachment; name=\"model\"\r\n\r\nx\r\n" + end, "", ""},
		"two names":               {"--b\r\nContent-Disposition: form-data; name=\"a\"; name*=utf-8''model\r\n\r\nx\r\n" + end, "", ""},
		"encoded name":            {"--b\r\nContent-Disposition: form-data; name*=utf-8''model\r\n\r\nx\r\n" + end, "", ""},
		"name in pieces":          {"--b\r\nContent-Disposition: form-data; name*0=\"model\"\r\n\r\nx\r\n" + end, "", ""},
		"escaped name":            {"--b\r\nContent-Disposition: form-data; name=\"mod\\el\"\r\n\r\nx\r\n" + end, "", ""},
		"two heads":               {"--b\r\nContent-Disposition: form-data; name=\"a\"\r\n" + model + end, "", ""},
		"folded head":             {"--b\r\nContent-Disposition: form-data; name=\"a\"\r\nX: y\r\n " + model + end, "", ""},
		"name within a file's":    {"--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"; name=model\"\r\n\r\nx\r\n" + end, "", ""},
		"behind the end":          {"--b\r\n" + model + end + "--b\r\n" + model + end, "", ""},
		"two boundaries":          {"--b\r\n" + model + end, "multipart/form-data; boundary=a; boundary*=utf-8''b", ""},
	} {
		if c.kind == "" {
			c.kind = "multipart/form-data; boundary=b"
		}
		got := ""
		err := provider.EachFormPart([]byte(c.body), c.kind, func(p provider.FormPart) error { got += p.Name + " "; return nil })
		if (err == nil) != (c.want != "") || err == nil && got != c.want {
			t.Errorf("%s: %q, %v, want %q", name, got, err, c.want)
		}
	}
}

// FuzzEachFormPart compares the parts with those that mime/multipart finds.
func FuzzEachFormPart(f *testing.F) {
	for _, s := range []string{
		"--b\r\nContent-Disposition: form-data; name=\"model\"\r\n\r\nwhisper\r\n--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a\"\r\n\r\n\r\n\r\n--bc\r\n--b--\r\n",
		"--b\r\n\r\n\r\n\r\n--b--", "--b--", "--b  \r\nA: b\r\n\r\nx\r\n--b--", "preamble\r\n--b\r\n\r\nx\r\n--b--",
		"--b\nA: b\n\nx\n--b--", "--b\r\nA: b\r\n\r\nno end", "--b\r\nA: b\n\n\r\n\r\nx\r\n--b--",
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		r := multipart.NewReader(bytes.NewReader(body), "b")
		err := provider.EachFormPart(body, "multipart/form-data; boundary=b", func(p provider.FormPart) error {
			want, err := r.NextRawPart()
			if err != nil {
				t.Fatalf("%q: a part more than there are: %v", body, err)
			}
			content, err := io.ReadAll(want)
			if err != nil || !bytes.Equal(content, body[p.Start:p.End]) || p.Name != want.FormName() || p.IsFile != (want.FileName() != "") {
				t.Fatalf("%q: part %+v is %q, want %q of %q (%v)", body, p, body[p.Start:p.End], content, want.FormName(), err)
			}
			return nil
		})
		if err == nil {
			if _, end := r.NextRawPart(); end != io.EOF {
				t.Fatalf("%q: not all parts", body)
			}
		}
	})
}
