package configs

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// maxAdvertisedAddressBytes is the maximum length of an advertised address in bytes.
const maxAdvertisedAddressBytes = 300

// CheckAdvertise returns an *InvalidError if c has no address that other nodes could dial.
func (c Cluster) CheckAdvertise() error {
	if c.Advertise == "" {
		return Invalidf("cluster.advertise: is missing, and cluster.listen (%s) is not an address that other nodes can dial", c.Listen)
	}
	if err := checkDialable(c.Advertise); err != nil {
		return Invalidf("cluster.advertise: %w", err)
	}
	return nil
}

func (v *validator) checkCluster(s Server) {
	c := s.withDefaults().Cluster
	if c.Advertise != "" {
		if err := checkDialable(c.Advertise); err != nil {
			v.add("cluster.advertise", err.Error())
		}
	}
	v.checkInt("cluster.raft_multiplier", c.RaftMultiplier, 1, 10)

	if len(c.Join) > 0 && c.Advertise == "" {
		v.add("cluster.advertise", "is missing: a node that joins a cluster needs an address that the other nodes can dial")
	}
	for n, addr := range c.Join {
		v.checkJoinURL(fmt.Sprintf("cluster.join[%d]", n), addr, s.AllowPlain)
	}
}

// checkJoinURL validates the URL of another node's admin port, to which the admin token will be sent.
func (v *validator) checkJoinURL(field, addr string, allowPlain bool) {
	u, err := url.Parse(addr)
	switch {
	case err != nil || !IsHTTPURL(addr) || addr != u.Scheme+"://"+u.Host:
		v.add(field, fmt.Sprintf("%.80q is not the URL of an admin port, such as https://n1.example.com:8081", addr))
	case u.Scheme == "http" && !allowPlain && !isLoopback(u.Hostname()):
		v.add(field, "would send the admin token unencrypted: use https, or set allow_plain: true")
	}
}

func (v *validator) checkLabelsAndCapacity(n Node) {
	if err := manifest.CheckLabels(n.Labels); err != nil {
		v.add("node.labels", err.Error())
	}
	v.checkSize("node.capacity.memory", n.Capacity.Memory, 0, 1<<50)
	if n.Capacity.CPU < 0 || n.Capacity.CPU > maxMillicores {
		v.add("node.capacity.cpu", fmt.Sprintf("must be between 0 and %s cores", maxMillicores))
	}
}

// checkDialable returns an error unless addr is a host:port with a specific host and a nonzero port.
func checkDialable(addr string) error {
	host, port, addrErr := net.SplitHostPort(addr)
	n, portErr := strconv.ParseUint(port, 10, 16)
	switch {
	case addrErr != nil || portErr != nil || len(addr) > maxAdvertisedAddressBytes || strings.ContainsFunc(addr, isUnprintable):
		return fmt.Errorf("%.80q is not an address such as node-1.bank.example:8082", addr)
	case isWildcard(host):
		return errors.New("has no specific host: use an address at which the other nodes can reach this node")
	case n == 0:
		return errors.New("has port 0: use the port of cluster.listen")
	}
	return nil
}

func isUnprintable(r rune) bool { return r <= ' ' || r >= 0x7f }
