package daemon

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs"
	"go.uber.org/zap"
)

// Truncated files are ignored, and a handshake does not wait while the files are being read.
func TestCertificateIsReloadedWhenItsFilesChange(t *testing.T) {
	dir := t.TempDir()
	files := configs.TLS{CertFile: filepath.Join(dir, "crt"), KeyFile: filepath.Join(dir, "key")}
	write := func(serial int64, truncateBy int) { writeCertificate(t, files, serial, truncateBy) }
	write(1, 0)
	c, err := newCertReloader(files, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	check := func(when string, serial int64) {
		t.Helper()
		if got := c.current().Leaf.SerialNumber.Int64(); got != serial {
			t.Errorf("%s: certificate %d, want %d", when, got, serial)
		}
	}
	write(2, 40)
	c.lastCheck = time.Time{}
	check("with truncated files", 1)
	write(3, 0)
	c.lastCheck = time.Time{}
	c.mu.Lock()
	check("while the files are being read", 1)
	c.mu.Unlock()
	check("with complete files", 3)
}

// writeCertificate writes a self-signed certificate and its key, each without its last truncateBy bytes.
func writeCertificate(t *testing.T, files configs.TLS, serial int64, truncateBy int) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(serial), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
	}
	crt, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	pkcs8, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	for name, block := range map[string]*pem.Block{
		files.CertFile: {Type: "CERTIFICATE", Bytes: crt},
		files.KeyFile:  {Type: "PRIVATE KEY", Bytes: pkcs8},
	} {
		text := pem.EncodeToMemory(block)
		if err := os.WriteFile(name, text[:len(text)-truncateBy], 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// The current client CAs also apply to resumed sessions. The admin port needs no client certificate.
func TestInferencePortRequiresClientCertificateFromCurrentCA(t *testing.T) {
	dir := t.TempDir()
	pair := func(name string, serial int64) configs.TLS {
		f := configs.TLS{CertFile: filepath.Join(dir, name+".crt"), KeyFile: filepath.Join(dir, name+".key")}
		writeCertificate(t, f, serial, 0)
		return f
	}
	server := pair("server", 1)
	old, fresh := pair("old", 2), pair("fresh", 3)
	server.ClientCAFile = filepath.Join(dir, "clients.pem")
	trust := func(text []byte) {
		if err := os.WriteFile(server.ClientCAFile, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	read := func(f configs.TLS) []byte {
		text, err := os.ReadFile(f.CertFile)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	trust(nil)
	if _, err := newCertReloader(server, zap.NewNop()); err == nil {
		t.Error("an empty client CA file was accepted")
	}
	trust(read(old))
	c, err := newCertReloader(server, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	clients := map[string]*tls.Config{"anonymous": {InsecureSkipVerify: true}}
	for name, f := range map[string]configs.TLS{"old": old, "fresh": fresh} {
		own, err := tls.LoadX509KeyPair(f.CertFile, f.KeyFile)
		if err != nil {
			t.Fatal(err)
		}
		clients[name] = &tls.Config{
			InsecureSkipVerify: true, Certificates: []tls.Certificate{own}, ClientSessionCache: tls.NewLRUClientSessionCache(1),
		}
	}
	data, admin := c.dataPortConfig(), c.serverConfig()
	check := func(when, client string, port *tls.Config, wantAccepted bool) {
		t.Helper()
		l, err := tls.Listen("tcp", "127.0.0.1:0", port)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		go func() {
			if conn, err := l.Accept(); err == nil {
				conn.Write([]byte("x"))
				conn.Close()
			}
		}()
		conn, err := tls.DialWithDialer(&net.Dialer{Timeout: 10 * time.Second}, "tcp", l.Addr().String(), clients[client])
		if err == nil {
			_, err = conn.Read(make([]byte, 1))
			conn.Close()
		}
		if (err == nil) != wantAccepted {
			t.Errorf("%s, client %s: %v", when, client, err)
		}
	}
	check("at first", "old", data, true)
	check("at first", "fresh", data, false)
	check("at first", "anonymous", data, false)
	check("admin port", "anonymous", admin, true)
	trust(append(read(fresh), '\n'))
	c.lastCheck = time.Time{}
	check("after a change", "old", data, false)
	check("after a change", "fresh", data, true)
}
