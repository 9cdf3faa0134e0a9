package seal

import (
	"bytes"
	"errors"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

func TestDataKeyDecryptsOnlyWithMatchingTenantClusterKeyAndKeyShare(t *testing.T) {
	box1, share := testBox(t, "one", 1), NewShare()
	key, wrapped, err := box1.NewDataKey(t.Context(), "acme", share)
	if err != nil {
		t.Fatal(err)
	}
	if len(key) != KeySize || bytes.Contains(wrapped, key) || bytes.Contains(wrapped, share) || bytes.Equal(share, NewShare()) {
		t.Fatalf("key of %d bytes, or in clear, or two equal shares", len(key))
	}
	if got, err := testBox(t, "one", 1).UnwrapDataKey(t.Context(), "acme", wrapped, share); err != nil || !bytes.Equal(got, key) {
		t.Fatalf("after a restart: %v", err)
	}
	changed := bytes.Clone(wrapped)
	changed[len(changed)-1] ^= 1
	for name, c := range map[string]struct {
		box            *Box
		tenant         bulkhead.TenantID
		wrapped, share []byte
	}{
		"another tenant":  {box1, "globex", wrapped, share},
		"another cluster": {testBox(t, "two", 1), "acme", wrapped, share},
		"another key":     {testBox(t, "one", 2), "acme", wrapped, share},
		"another share":   {box1, "acme", wrapped, NewShare()},
		"zero share":      {box1, "acme", wrapped, make([]byte, ShareSize)},
		"changed":         {box1, "acme", changed, share},
		"empty":           {box1, "acme", nil, share},
		"cut":             {box1, "acme", wrapped[:10], share},
		"unknown version": {box1, "acme", append([]byte{9}, wrapped[1:]...), share},
	} {
		if _, err := c.box.UnwrapDataKey(t.Context(), c.tenant, c.wrapped, c.share); !errors.Is(err, ErrOpen) {
			t.Errorf("%s: got %v, want ErrOpen", name, err)
		}
	}
	for name, share := range map[string][]byte{"none": nil, "short": share[:31], "its id and more": append(ShareID(share), 1)} {
		if _, _, err := box1.NewDataKey(t.Context(), "acme", share); err == nil {
			t.Errorf("share %s: accepted", name)
		}
		if _, err := box1.UnwrapDataKey(t.Context(), "acme", wrapped, share); err == nil {
			t.Errorf("share %s: opens", name)
		}
	}
	if _, _, err := box1.NewDataKey(t.Context(), "a\x00b", share); err == nil {
		t.Error("created a data key for an invalid tenant name")
	}
}

// A tenant's data key is encrypted twice: with the tenant's key share and then with the cluster key. An attacker
// with a Raft snapshot and the cluster key can remove only the outer encryption.
func TestClusterKeyAloneCannotDecryptTenantDataKey(t *testing.T) {
	box1, share := testBox(t, "one", 1), NewShare()
	key, wrapped, err := box1.NewDataKey(t.Context(), "acme", share)
	if err != nil {
		t.Fatal(err)
	}
	_, aad, err := box1.cipherFromKeyShare("acme", share)
	if err != nil {
		t.Fatal(err)
	}
	inner, err := box1.keys.Load().dataKeyWrappingKeys[0].Decrypt(t.Context(), wrapped, aad)
	if err != nil {
		t.Fatalf("remove the outer encryption: %v", err)
	}
	if bytes.Contains(inner, key) || bytes.Contains(inner, share) {
		t.Fatal("the data key or the share is protected only by the cluster key")
	}
	if _, err := box1.keys.Load().dataKeyWrappingKeys[0].Decrypt(t.Context(), inner, aad); !errors.Is(err, ErrOpen) {
		t.Fatalf("the cluster key decrypts the inner layer: %v", err)
	}
}
