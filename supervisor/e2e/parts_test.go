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
)

// part is a program of other makers that stands in the network of companies: a forward
// proxy, a balancer. Its files are in dir.
type part struct {
	dir string
	log string // what it writes to standard output and error
}

// startPart runs the program name with args, and skips the story where it is missing. config is
// written to the file `config` in the part's folder, which %[1]s in args and config stands for; ports
// are those that it must listen on.
func startPart(t testing.TB, name, config string, ports []int, args ...string) *part {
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
	p := &part{dir: dir, log: filepath.Join(dir, "log")}
	in := func(text string) string { return strings.ReplaceAll(text, "%[1]s", dir) }
	requireNoError(t, os.WriteFile(filepath.Join(dir, "config"), []byte(in(config)), 0o644))
	cmd := exec.Command(path)
	for _, a := range args {
		cmd.Args = append(cmd.Args, in(a))
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if os.Getuid() == 0 { // squid refuses to be root
		const nobody = 65534
		requireNoError(t, os.Chown(dir, nobody, nobody))
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
	}
	cmd.Stdout = openForAppend(t, p.log)
	cmd.Stderr = cmd.Stdout
	requireNoError(t, cmd.Start())
	ended := make(chan struct{})
	go func() { cmd.Wait(); close(ended) }()
	t.Cleanup(func() { cmd.Process.Signal(syscall.SIGTERM); cmd.Process.Kill(); <-ended })
	for _, port := range ports {
		eventually(t, name+" listens", func() error {
			select {
			case <-ended:
				t.Fatalf("%s ended: %s", name, p.read("log"))
			default:
			}
			c, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
			if err == nil {
				c.Close()
			}
			return err
		})
	}
	return p
}

// read returns a file of the part.
func (p *part) read(name string) string {
	b, _ := os.ReadFile(filepath.Join(p.dir, name))
	return string(b)
}

// startSquid runs a forward proxy that wants the user bulkhead with password. Its file `access` has a
// line for each connection.
func startSquid(t testing.TB, password string) (url string, p *part) {
	t.Helper()
	port := freePort(t)
	p = startPart(t, "squid", fmt.Sprintf(`http_port 127.0.0.1:%d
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

// startHAProxy runs a balancer with the given sections.
func startHAProxy(t testing.TB, sections string, ports ...int) *part {
	t.Helper()
	return startPart(t, "haproxy", `defaults
  timeout connect 5s
  timeout client 60s
  timeout server 60s
`+sections, ports, "-db", "-f", "%[1]s/config")
}

// startNginx runs nginx with the lines of its section http; all else is as it comes.
func startNginx(t testing.TB, http string, ports ...int) *part {
	t.Helper()
	return startPart(t, "nginx", `daemon off; master_process off; pid %[1]s/pid; error_log %[1]s/error;
events {}
http {
  access_log off; client_body_temp_path %[1]s/body; proxy_temp_path %[1]s/proxy; fastcgi_temp_path %[1]s/f; uwsgi_temp_path %[1]s/u; scgi_temp_path %[1]s/s;
`+http+"}\n", ports, "-p", "%[1]s", "-e", "%[1]s/error", "-c", "%[1]s/config")
}
