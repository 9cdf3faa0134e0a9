package configs

import (
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// validator collects the problems of a configuration. Each check method validates one section.
type validator struct{ problems []Problem }

// problems validates s, runs the checks and returns all problems found.
func (s Server) problems(checks []Check) []Problem {
	v := new(validator)
	v.checkNodeIdentityAndFilePaths(s)
	v.checkListeners(s)
	v.checkAccess(s.Access)
	v.checkCluster(s)
	v.checkLabelsAndCapacity(s.Node)
	v.checkModelServerResources(s.Slices)
	v.checkIsolation(s.Isolation)
	v.checkWorker(s.Worker)
	v.checkGateway(s.Gateway)
	v.checkNetwork(s)
	v.checkJournalDiskLimits(s.Journal)
	v.checkTelemetry(s.Telemetry)
	if !slices.Contains([]string{"debug", "info", "warn", "error"}, s.Log.Level) {
		v.add("log.level", fmt.Sprintf("%.40q is not a log level; use debug, info, warn or error", s.Log.Level))
	}

	invalid := slices.Clone(v.problems)
	for _, check := range checks {
		for _, p := range check(s.withDefaults()) {
			if !slices.ContainsFunc(invalid, func(known Problem) bool { return known.Field == p.Field }) {
				v.add(p.Field, p.Reason)
			}
		}
	}
	return v.problems
}

func (v *validator) add(field, reason string) {
	v.problems = append(v.problems, Problem{field, reason})
}

func (v *validator) checkNodeIdentityAndFilePaths(s Server) {
	v.checkName("node_id", s.NodeID)
	v.checkName("cluster.name", s.Cluster.Name)
	if !filepath.IsAbs(s.DataDir) || filepath.Clean(s.DataDir) == "/" {
		v.add("data_dir", "must be an absolute path other than /")
	}
	for n, dir := range s.Engines {
		containsData := strings.HasPrefix(filepath.Clean(s.DataDir)+"/", strings.TrimSuffix(filepath.Clean(dir), "/")+"/")
		if !filepath.IsAbs(dir) || containsData {
			v.add(fmt.Sprintf("engines[%d]", n),
				"must be an absolute path that does not contain data_dir, because model servers can read it")
		}
	}
	if (s.TLS.CertFile == "") != (s.TLS.KeyFile == "") {
		v.add("tls", "must have both cert_file and key_file, or neither")
	}
	if s.TLS.ClientCAFile != "" && !s.TLS.Enabled() {
		v.add("tls.client_ca_file", "requires cert_file and key_file, because client certificates need TLS")
	}
	if len(s.TLS.Names) > 0 && !s.TLS.Enabled() {
		v.add("tls.names", "requires cert_file and key_file")
	}
	if s.Cluster.KeyFile != "" && s.Cluster.KeyCredential != "" {
		v.add("cluster", "must have only one of key_file and key_credential")
	}
	if c := s.Cluster.KeyCredential; c != "" && c != filepath.Base(c) {
		v.add("cluster.key_credential", "must be the name of a credential, not a path")
	}
}

func (v *validator) checkName(field, s string) {
	switch {
	case s == "":
		v.add(field, "is missing")
	case !bulkhead.ValidName(s):
		v.add(field, fmt.Sprintf("%.80q is not a valid name: use 1 to 63 characters of a-z, 0-9 and inner hyphens", s))
	}
}

// checkListeners validates the listen addresses. It rejects plain HTTP on addresses other than loopback,
// because API keys and admin tokens are bearer secrets.
func (v *validator) checkListeners(s Server) {
	for _, l := range []struct {
		field, addr string
		plain       bool
	}{
		{"listen", s.Listen, !s.TLS.Enabled()},
		{"admin.listen", s.Admin.Listen, !s.TLS.Enabled()},
		{"cluster.listen", s.Cluster.Listen, false},
	} {
		host, port, addrErr := net.SplitHostPort(l.addr)
		n, portErr := strconv.Atoi(port)
		switch {
		case addrErr != nil || portErr != nil || n < 0 || n > 65535:
			v.add(l.field, fmt.Sprintf("%.80q is not an address such as 127.0.0.1:8080 or :8080", l.addr))
		case l.plain && !s.AllowPlain && !isLoopback(host):
			v.add(l.field, l.addr+" would send keys unencrypted: configure tls, listen on 127.0.0.1, "+
				"or set allow_plain: true (`bulkhead dev --allow-plain`)")
		}
	}

	if listenersOverlap(s.Admin.Listen, s.Listen) {
		v.add("admin.listen", "uses the same port as listen; each listener needs its own")
	}
	opensClusterPort := s.withDefaults().Cluster.Advertise != ""
	clusterPortTaken := listenersOverlap(s.Cluster.Listen, s.Listen) || listenersOverlap(s.Cluster.Listen, s.Admin.Listen)
	if opensClusterPort && clusterPortTaken {
		v.add("cluster.listen", "uses the same port as listen or admin.listen; each listener needs its own")
	}
}

// listenersOverlap reports whether the addresses a and b cannot both be bound.
func listenersOverlap(a, b string) bool {
	hostA, portA, errA := net.SplitHostPort(a)
	hostB, portB, errB := net.SplitHostPort(b)
	if errA != nil || errB != nil || portA != portB || portA == "0" {
		return false
	}
	return hostA == hostB || isWildcard(hostA) || isWildcard(hostB)
}

func isWildcard(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

func isLoopback(host string) bool {
	return host == "localhost" || net.ParseIP(strings.Trim(host, "[]")).IsLoopback()
}

func (v *validator) checkIsolation(i Isolation) {
	switch i.Mode {
	case Strict, Standard, BestEffort:
	default:
		v.add("isolation.mode", fmt.Sprintf("%.40q is not a mode; use strict, standard or best-effort", i.Mode))
	}
	for n, layer := range i.Require {
		if !slices.Contains(Layers(), layer) {
			v.add(fmt.Sprintf("isolation.require[%d]", n),
				fmt.Sprintf("%.40q is not a sandbox layer; use one of %s", layer, strings.Join(Layers(), ", ")))
		}
	}
}

func (v *validator) checkWorker(w Worker) {
	v.checkDuration("worker.idle_timeout", w.IdleTimeout, 0, 30*24*time.Hour)
	v.checkSize("worker.memory_max", w.MemoryMax, 64<<20, 1<<40)
	v.checkInt("worker.cpu_weight", w.CPUWeight, 1, 10_000)
	v.checkInt("worker.cpu_quota", w.CPUQuota, 0, 1_000_000)
	v.checkInt("worker.pids_max", w.PidsMax, 32, 100_000)
	v.checkInt("worker.nofile", w.NoFile, 256, 1<<20)
	v.checkInt("worker.queue_len", w.QueueLen, 1, 1<<20)
	v.checkDuration("worker.queue_timeout", w.QueueTimeout, time.Millisecond, time.Hour)
	v.checkDuration("worker.keep_alive", w.KeepAlive, time.Second, time.Hour)
	v.checkDuration("worker.receipt_interval", w.ReceiptInterval, time.Millisecond, time.Minute)
}

func (v *validator) checkGateway(g Gateway) {
	v.checkInt("gateway.connections", g.Connections, 1, 1<<20)
	v.checkInt("gateway.in_flight", g.InFlight, 1, 1<<20)
	v.checkSize("gateway.buffered_bytes", g.BufferedBytes, 64<<10, 1<<40)
	v.checkSize("gateway.max_body", g.MaxBody, 1<<10, 1<<30)
	v.checkSize("gateway.min_body_rate", g.MinBodyRate, 1, 1<<30)
	v.checkDuration("gateway.header_timeout", g.HeaderTimeout, time.Millisecond, time.Minute)
	v.checkDuration("gateway.write_timeout", g.WriteTimeout, time.Millisecond, time.Hour)
	v.checkDuration("gateway.response_timeout", g.ResponseTimeout, time.Millisecond, 24*time.Hour)
	v.checkDuration("gateway.rejection_delay", g.RejectionDelay, 0, time.Minute)
	v.checkInt("gateway.max_delayed_rejections", g.MaxDelayedRejections, 0, 1<<20)
	v.checkDuration("gateway.drain_notice", g.DrainNotice, 0, 10*time.Minute)
	v.checkDuration("gateway.drain_timeout", g.DrainTimeout, 0, time.Hour)
	for n, origin := range g.Origins {
		if !isOrigin(origin) {
			v.add(fmt.Sprintf("gateway.origins[%d]", n),
				fmt.Sprintf("%.80q is not an origin as browsers send it, such as https://chat.example.com", origin))
		}
	}
}

// isOrigin reports whether s is spelled exactly as browsers send an origin: in lowercase and without
// a path, wildcard or default port. Origins are compared as strings.
func isOrigin(s string) bool {
	u, err := url.Parse(s)
	if err != nil || u.Hostname() == "" || strings.Contains(s, "*") || s != strings.ToLower(u.Scheme+"://"+u.Host) {
		return false
	}
	return (u.Scheme == "https" && u.Port() != "443") || (u.Scheme == "http" && u.Port() != "80")
}

func (v *validator) checkJournalDiskLimits(j Journal) {
	v.checkSize("journal.segment", j.Segment, 64<<10, 1<<30)
	v.checkSize("journal.quota", j.Quota, 1<<20, 1<<50)
	v.checkSize("journal.min_free", j.MinFree, 0, 1<<50)
	if j.Quota < 2*j.Segment {
		v.add("journal.quota", "must be at least twice journal.segment")
	}
}

func (v *validator) checkInt(field string, n, minValue, maxValue int) {
	if n < minValue || n > maxValue {
		v.add(field, fmt.Sprintf("must be between %d and %d", minValue, maxValue))
	}
}

func (v *validator) checkSize(field string, n, minValue, maxValue Size) {
	if n < minValue || n > maxValue {
		v.add(field, fmt.Sprintf("must be between %s and %s", minValue, maxValue))
	}
}

func (v *validator) checkDuration(field string, d, minValue, maxValue time.Duration) {
	if d < minValue || d > maxValue {
		v.add(field, fmt.Sprintf("must be between %s and %s", minValue, maxValue))
	}
}
