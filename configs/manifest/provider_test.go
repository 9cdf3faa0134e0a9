package manifest_test

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

func TestPrivateAddressDoesNotMakeProviderSelfHosted(t *testing.T) {
	for _, tt := range []struct {
		provider manifest.Provider
		want     bool
	}{
		{manifest.Provider{Adapter: "openai"}, false},
		{manifest.Provider{Adapter: "openai", AllowPrivate: true}, false},
		{manifest.Provider{Adapter: "openai", Hosting: manifest.HostingOwn}, true},
		{manifest.Provider{Adapter: "echo"}, true},
	} {
		if got := tt.provider.SelfHosted(); got != tt.want {
			t.Errorf("%+v: SelfHosted() = %v, want %v", tt.provider, got, tt.want)
		}
	}
}
