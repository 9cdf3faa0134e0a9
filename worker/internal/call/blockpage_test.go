package call

import (
	"net/http"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

func TestWebFilterPageCountsAsUnreachableProvider(t *testing.T) {
	for _, tc := range []struct {
		status      int
		contentType string
		blocked     bool
	}{
		{403, "text/html; charset=utf-8", true},
		{401, "Text/HTML", true},
		{407, "text/html", true},
		{403, "application/json", false},
		{403, "", false},
		{404, "text/html", false},
		{502, "text/html", false},
		{200, "text/html", false},
	} {
		f := failureIfWebFilterPage(tc.status, http.Header{"Content-Type": {tc.contentType}})
		if (f != nil) != tc.blocked {
			t.Errorf("%d %s: failure %+v, want blocked = %v", tc.status, tc.contentType, f, tc.blocked)
		}
		if f != nil && (f.Code != bulkhead.CodeUpstreamUnreachable || !f.NotCharged) {
			t.Errorf("%d %s: failure %+v, want an uncharged upstream_unreachable", tc.status, tc.contentType, f)
		}
	}
}
