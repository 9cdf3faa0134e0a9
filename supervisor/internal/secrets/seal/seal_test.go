package seal

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

func testKey(seed byte) []byte {
	key := make([]byte, KeySize)
	for i := range key {
		key[i] = seed + byte(i)
	}
	return key
}

func testBox(t *testing.T, cluster string, seed byte) *Box {
	t.Helper()
	b, err := New(cluster, testKey(seed))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestCredentialDecryptsOnlyForItsTenantProviderAndCluster(t *testing.T) {
	box1 := testBox(t, "one", 1)
	sealed, err := Seal(box1.PublicKey(), CredentialContext("acme", "main"), []byte("sk-secret"))
	if err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(sealed, []byte("sk-secret")) {
		t.Fatal("the sealed credential contains the plaintext")
	}
	if got, err := testBox(t, "one", 1).OpenCredential("acme", "main", sealed); err != nil || string(got) != "sk-secret" {
		t.Fatalf("after a restart: %q, %v", got, err)
	}
	changed := bytes.Clone(sealed)
	changed[len(changed)-1] ^= 1
	for name, c := range map[string]struct {
		box      *Box
		tenant   bulkhead.TenantID
		provider string
		sealed   []byte
	}{
		"another tenant":   {box1, "globex", "main", sealed},
		"the platform":     {box1, "", "main", sealed},
		"another provider": {box1, "acme", "other", sealed},
		"another cluster":  {testBox(t, "two", 1), "acme", "main", sealed},
		"another key":      {testBox(t, "one", 2), "acme", "main", sealed},
		"changed":          {box1, "acme", "main", changed},
		"empty":            {box1, "acme", "main", nil},
		"cut":              {box1, "acme", "main", sealed[:100]},
		"unknown version":  {box1, "acme", "main", append([]byte{9}, sealed[1:]...)},
	} {
		if _, err := c.box.OpenCredential(c.tenant, c.provider, c.sealed); !errors.Is(err, ErrOpen) {
			t.Errorf("%s: got %v, want ErrOpen", name, err)
		}
	}
}

func TestEncryptionRejectsInvalidPublicKeyAndOversizedValue(t *testing.T) {
	box1 := testBox(t, "one", 1)
	if _, err := Seal([]byte("short"), "credential/acme/main", nil); err == nil {
		t.Error("sealed to an invalid public key")
	}
	if _, err := Seal(box1.PublicKey(), "credential/acme/main", make([]byte, maxEncryptedCredentialBytes)); err == nil {
		t.Error("sealed a value that is too large for Open")
	}
}

func TestClusterKeyOfWrongLengthOrOneRepeatedByteIsRejected(t *testing.T) {
	for name, key := range map[string][]byte{
		"none": nil, "empty": {}, "short": testKey(1)[:31], "long": append(testKey(1), 1),
		"zero": make([]byte, KeySize), "repeated": bytes.Repeat([]byte{'x'}, KeySize),
	} {
		if _, err := New("one", key); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
	if _, err := New("", testKey(1)); err == nil {
		t.Error("accepted a cluster without a name")
	}
}

func TestKeyFileEncodingAndPermissionsAreChecked(t *testing.T) {
	want := testKey(1)
	for name, c := range map[string]struct {
		content []byte
		mode    os.FileMode
		ok      bool
	}{
		"raw":             {want, 0o600, true},
		"hex":             {[]byte(hex.EncodeToString(want) + "\n"), 0o600, true},
		"base64":          {[]byte(base64.StdEncoding.EncodeToString(want)), 0o400, true},
		"group can read":  {want, 0o440, true},
		"group can write": {want, 0o660, false},
		"others can read": {want, 0o604, false},
		"empty":           {nil, 0o600, false},
		"short hex":       {[]byte("abcd"), 0o600, false},
		// 32 hex digits encode only 16 bytes and must not be taken for a raw 32-byte key.
		"half a key":  {[]byte(hex.EncodeToString(want[:16]) + "\n"), 0o600, false},
		"zero":        {make([]byte, KeySize), 0o600, false},
		"zero in hex": {[]byte(hex.EncodeToString(make([]byte, KeySize))), 0o600, false},
		"something":   {[]byte("not a key at all, really not one"), 0o600, true}, // any 32 bytes are a raw key
		"prose":       {[]byte("this is no key, it is prose"), 0o600, false},
	} {
		path := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(path, c.content, 0o600); err != nil {
			t.Fatal(err)
		}
		os.Chmod(path, c.mode)
		key, err := Source{File: path}.Load()
		if (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
		if c.ok && name != "something" && !bytes.Equal(key, want) {
			t.Errorf("%s: another key", name)
		}
	}
}

// Kubernetes mounts secrets as symbolic links.
func TestKeyFileMayBeSymlinkToRegularFile(t *testing.T) {
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, "key"), testKey(1), 0o600)
	os.Symlink("key", filepath.Join(dir, "link"))
	os.Mkdir(filepath.Join(dir, "dir"), 0o700)
	os.Symlink("dir", filepath.Join(dir, "linked-dir"))
	if _, err := (Source{File: filepath.Join(dir, "link")}).Load(); err != nil {
		t.Error(err)
	}
	for _, name := range []string{"linked-dir", "dir", "none"} {
		if _, err := (Source{File: filepath.Join(dir, name)}).Load(); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestConcurrentLoadsOfMissingKeyFileCreateOnlyOneKey(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	source := Source{File: path, Create: true}
	keys := make([][]byte, 8)
	var loading sync.WaitGroup
	for i := range keys {
		loading.Go(func() { keys[i], _ = source.Load() })
	}
	loading.Wait()
	for i, key := range keys {
		if len(key) != KeySize || !bytes.Equal(key, keys[0]) {
			t.Fatalf("caller %d got another key", i)
		}
	}
	if st, err := os.Stat(path); err != nil || st.Mode().Perm() != 0o600 {
		t.Fatalf("mode %v, %v", st.Mode(), err)
	}
	if entries, _ := os.ReadDir(filepath.Dir(path)); len(entries) != 1 {
		t.Fatalf("left over: %v", entries)
	}
	if _, err := (Source{File: filepath.Join(t.TempDir(), "key")}).Load(); !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("without Create: %v", err)
	}
}

func TestKeyIsLoadedFromSystemdCredential(t *testing.T) {
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, "cluster-key"), testKey(1), 0o440)
	t.Setenv("CREDENTIALS_DIRECTORY", dir)
	if key, err := (Source{Credential: "cluster-key"}).Load(); err != nil || !bytes.Equal(key, testKey(1)) {
		t.Fatal(err)
	}
	for _, s := range []Source{{Credential: "../cluster-key"}, {Credential: "other"}, {}, {File: "x", Credential: "y"}} {
		if _, err := s.Load(); err == nil {
			t.Errorf("%+v: accepted", s)
		}
	}
	t.Setenv("CREDENTIALS_DIRECTORY", "")
	if _, err := (Source{Credential: "cluster-key"}).Load(); err == nil {
		t.Error("accepted without systemd")
	}
}

// Re-encrypted values must open with only the new key, and the audit signing key must not change.
func TestKeyRotationKeepsSecretsReadableAndAuditKeyUnchanged(t *testing.T) {
	box, share := testBox(t, "one", 1), NewShare()
	secret, err := Seal(box.PublicKey(), "x", []byte("secret"))
	if err != nil {
		t.Fatal(err)
	}
	key, wrapped, err := box.NewDataKey(t.Context(), "acme", share)
	if err != nil {
		t.Fatal(err)
	}
	signer, _ := box.AuditVerifier("audit")
	current := testKey(1)
	for range 2 { // rotate twice
		next, err := box.NextKeyFile(current)
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(t.TempDir(), "key")
		if err := WriteKey(path, bytes.TrimSpace(next)); err != nil {
			t.Fatal(err)
		}
		both, err := Source{File: path}.Load()
		if err != nil {
			t.Fatal(err)
		}
		if err := box.Load(both); err != nil {
			t.Fatal(err)
		}
		if got, err := box.Open("x", secret); err != nil || string(got) != "secret" {
			t.Fatalf("during the rotation: %q, %v", got, err)
		}
		if secret, err = box.Reseal("x", secret); err != nil || secret == nil {
			t.Fatalf("Reseal: %v", err)
		}
		if wrapped, err = box.RewrapDataKey(t.Context(), "acme", wrapped, ShareID(share)); err != nil || wrapped == nil {
			t.Fatalf("RewrapDataKey: %v", err)
		}
		if again, err := box.Reseal("x", secret); err != nil || again != nil {
			t.Errorf("sealed twice: %v", err)
		}
		current, _, _ = bytes.Cut(both, []byte("\n"))
		newOnly, err := New("one", current)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := newOnly.Open("x", secret); err != nil || string(got) != "secret" {
			t.Errorf("with only the new key: %q, %v", got, err)
		}
		if got, err := newOnly.UnwrapDataKey(t.Context(), "acme", wrapped, share); err != nil || !bytes.Equal(got, key) {
			t.Errorf("data key with only the new key: %v", err)
		}
		if got, _ := newOnly.AuditVerifier("audit"); got != signer {
			t.Error("the audit signing key has changed")
		}
		if _, err := testBox(t, "one", 1).Open("x", secret); err == nil {
			t.Error("the first key opens a re-encrypted value")
		}
	}
	if err := box.Load(testKey(9)); err == nil {
		t.Error("loaded a key that is not a successor")
	}
}
