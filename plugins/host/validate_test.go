package host

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

func TestUnsafeUpstreamRequestsAreRejected(t *testing.T) {
	for _, r := range []provider.Request{
		{Path: "/chat/completions"},
		{Path: "/model/arn%3Aaws%3Abedrock%3Aeu-west-1%3A1%3Ax%2Fy.z-v1%3A0/converse", Method: "POST"},
		{Path: "/models/m:streamGenerateContent", Query: "alt=sse"},
		{Path: "/responses/r_1", Method: "DELETE"},
		{Path: "/audio", ContentType: `multipart/form-data; boundary="x"`},
	} {
		if err := validateRequest(&r, &provider.Info{}); err != nil {
			t.Errorf("%+v: %v", r, err)
		}
	}
	for _, r := range []provider.Request{
		{Path: "x"}, {Path: "//h/x"}, {Path: "/x?y"}, {Path: "/x#y"}, {Path: "/x y"}, {Path: "/x%"}, {Path: "/%zz"}, {Path: "/ü"},
		{Path: "/a/../b"}, {Path: "/a/."}, {Path: "/a/%2e%2E/b"}, {Path: "/a%2F..%2Fb"}, {Path: "/a/..%5Cb"}, {Path: "/a/..%3Bx=y/b"},
		{Path: "/a/%252e%252e/b"}, {Path: "/a/.%25252e/b"}, {Path: "/a/..;/b"},
		{Path: "/x", Query: "a#b"}, {Path: "/x", Query: "a b"}, {Path: "/x", Query: "a\r\n"},
		{Path: "/x", Method: "PUT"}, {Path: "/x", Method: "get"}, {Path: "/x", Method: "CONNECT"}, {Path: "/x", ContentType: "a\nb"},
		{Path: "/x", Changed: []string{"seed", "a\r\nX-Evil: 1"}},
	} {
		if validateRequest(&r, &provider.Info{}) == nil {
			t.Errorf("%+v is accepted", r)
		}
	}
}
