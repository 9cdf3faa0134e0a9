package agent

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/gputest"
)

func TestMalformedOutputOfGPUAgentProcessIsRejected(t *testing.T) {
	for _, c := range []struct{ name, in, want string }{
		{"good", `{"inventory":{"boot":"b"}}`, ""},
		{"none", "", "EOF"},
		{"too large", `{"err":"` + strings.Repeat("x", maxResponseSize) + `"}`, "unexpected EOF"},
		{"cut", "{", "unexpected EOF"},
		{"unknown field", `{"more":1}`, "unknown field"},
		{"lost", `{"err":"it is gone","kind":"` + gpu.ErrLost.Error() + `"}`, "it is gone"},
	} {
		var got response
		err := readResponses(strings.NewReader(c.in), verbInventory, func(a response) { got = a })
		if c.want == "" && (err != nil || got.Inventory.Boot != "b") || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %+v, %v, want %q", c.name, got, err, c.want)
		}
		if errors.Is(err, gpu.ErrLost) != (c.name == "lost") {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

func TestOnlyNVIDIADeviceFilesAreAccepted(t *testing.T) {
	for path, good := range map[string]bool{
		"/dev/nvidia0": true, "/dev/nvidia-caps/nvidia-cap3": true,
		"/dev/sda": false, "/etc/shadow": false, "/dev/nvidia-caps/../sda": false, "dev/nvidia0": false,
	} {
		if err := checkOnlyNVIDIADeviceFiles(gpu.Instance{Devices: []string{"/dev/nvidiactl", path}}); (err == nil) != good {
			t.Errorf("%s: %v", path, err)
		}
	}
}

// FuzzServe checks that Serve responds or returns for any input.
func FuzzServe(f *testing.F) {
	for _, verb := range []string{verbInventory, verbEnsure, verbRemove, verbSample, "other"} {
		f.Add([]byte(`{"verb":"` + verb + `"}`))
		f.Add([]byte(`{"verb":"` + verb + `","uuids":["GPU-1"],"place":{"card":"GPU-1"}}`))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		_ = Serve(bytes.NewReader(in), io.Discard, gputest.New("n1", "A30"))
	})
}

// FuzzReadResponses checks that the supervisor survives any output of a compromised agent.
func FuzzReadResponses(f *testing.F) {
	f.Add([]byte(`{"kind":"lost","err":"x"}`))
	f.Add([]byte(`{"event":{"card":"GPU-1"}}{"inventory":{"boot":"b"}}`))
	f.Fuzz(func(t *testing.T, in []byte) {
		for _, verb := range []string{verbInventory, verbWatch} {
			_ = readResponses(bytes.NewReader(in), verb, func(response) {})
		}
	})
}
