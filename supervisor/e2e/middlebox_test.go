package e2e_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// middlebox is a running third-party proxy or load balancer.
type middlebox struct {
	dir     string // holds its configuration and logs
	logPath string // path of its standard output and standard error
}

// startMiddlebox runs the program name with args and waits until it listens on ports. It skips the
// test if the program is not installed. config is written to the file "config" in the middlebox's
// directory. In config and args, %[1]s stands for that directory.
func startMiddlebox(t testing.TB, name, config string, ports []int, args ...string) *middlebox {
	t.Helper()
	path, err := exec.LookPath(name)
	for _, dir := range []string{"/usr/sbin", "/sbin"} {
		if err != nil {
			path, err = exec.LookPath(filepath.Join(dir, name))
		}
	}
	if err != nil {
		t.Skipf("%s is not installed: apt-get install %[1]s", name)
	}
	dir, err := os.MkdirTemp("", "e2e-part-")
	requireNoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	p := &middlebox{dir: dir, logPath: filepath.Join(dir, "log")}
	in := func(text string) string { return strings.ReplaceAll(text, "%[1]s", dir) }
	requireNoError(t, os.WriteFile(filepath.Join(dir, "config"), []byte(in(config)), 0o644))
	cmd := exec.Command(path)
	for _, a := range args {
		cmd.Args = append(cmd.Args, in(a))
	}
	if os.Getuid() == 0 { // Squid refuses to run as root.
		const nobody = 65534
		requireNoError(t, os.Chown(dir, nobody, nobody))
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	cmd.Stdout = openForAppend(t, p.logPath)
	cmd.Stderr = cmd.Stdout
	process, err := testbed.Start(cmd)
	requireNoError(t, err)
	t.Cleanup(func() { process.Kill() })

	for _, port := range ports {
		err := process.WaitUntilReady(testbed.Timeout, func() error {
			conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
			if err != nil {
				return err
			}
			return conn.Close()
		})
		if err != nil {
			t.Fatalf("%v: %s", err, p.readFile("log"))
		}
	}
	return p
}

// readFile returns the content of a file in the middlebox's directory.
func (p *middlebox) readFile(name string) string {
	b, _ := os.ReadFile(filepath.Join(p.dir, name))
	return string(b)
}

// startSquid starts a forward proxy that requires the user "bulkhead" with password. It logs each
// connection to the file "access".
func startSquid(t testing.TB, password string) (url string, p *middlebox) {
	t.Helper()
	port := freePort(t)
	p = startMiddlebox(t, "squid", fmt.Sprintf(`http_port 127.0.0.1:%d
auth_param basic program /bin/sh -c "while read u p; do [ $u-$p = bulkhead-%s ] && echo OK || echo ERR; done"
auth_param basic children 1 startup=1
acl known proxy_auth REQUIRED
http_access allow known
http_access deny all
access_log stdio:%%[1]s/access squid
cache_log %%[1]s/cache
pid_filename none
cache deny all
shutdown_lifetime 0 seconds
`, port, password), []int{port}, "-N", "-f", "%[1]s/config")
	return fmt.Sprint("http://127.0.0.1:", port), p
}

// startHAProxy starts HAProxy with the given configuration sections.
func startHAProxy(t testing.TB, sections string, ports ...int) *middlebox {
	t.Helper()
	return startMiddlebox(t, "haproxy", `defaults
  timeout connect 5s
  timeout client 60s
  timeout server 60s
`+sections, ports, "-db", "-f", "%[1]s/config")
}

// startNginx starts nginx with the given directives in its http block and otherwise default settings.
func startNginx(t testing.TB, http string, ports ...int) *middlebox {
	t.Helper()
	return startMiddlebox(t, "nginx", `daemon off; master_process off; pid %[1]s/pid; error_log %[1]s/error;
events {}
http {
  access_log off; client_body_temp_path %[1]s/body; proxy_temp_path %[1]s/proxy;
  fastcgi_temp_path %[1]s/f; uwsgi_temp_path %[1]s/u; scgi_temp_path %[1]s/s;
`+http+"}\n", ports, "-p", "%[1]s", "-e", "%[1]s/error", "-c", "%[1]s/config")
}
