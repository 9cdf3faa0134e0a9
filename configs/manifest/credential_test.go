package manifest_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

func TestCredentialInPlainTextCanBeNeitherEncodedNorPrinted(t *testing.T) {
	var object manifest.Object
	const text = `{"kind":"Provider","metadata":{"name":"p"},"spec":{"credential":{"value":"canary"}}}`
	if err := json.Unmarshal([]byte(text), &object); err != nil {
		t.Fatal(err)
	}
	credential := object.Spec.(*manifest.Provider).Credential
	if credential.Value != "canary" {
		t.Fatal("the value was not decoded")
	}

	encoded, err := json.Marshal(object)
	if err == nil {
		t.Errorf("the object was encoded as %s", encoded)
	}
	if printed := fmt.Sprintf("%v %+v %#v %q", err, credential, credential, credential.Value); strings.Contains(printed, "canary") {
		t.Errorf("the secret was printed: %s", printed)
	}
}
