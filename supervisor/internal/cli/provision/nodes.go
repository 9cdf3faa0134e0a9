package provision

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

// maxNodes is the maximum size of a cluster.
const maxNodes = 7

// hostNamePattern matches a DNS name in lowercase.
var hostNamePattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$`)

// Node is one node of the cluster.
type Node struct {
	ID   string // value of node_id
	Host string // host name or IP address at which the other nodes and the CLI reach the node
}

// ParseNode parses ID=HOST, or a host name whose first label is the ID. Write validates the result.
func ParseNode(arg string) Node {
	if id, host, ok := strings.Cut(arg, "="); ok {
		return Node{ID: id, Host: host}
	}
	if net.ParseIP(arg) != nil {
		return Node{Host: arg}
	}
	id, _, _ := strings.Cut(arg, ".")
	return Node{ID: id, Host: arg}
}

// isLocal reports whether the node runs on the machine on which its files are written.
func (n Node) isLocal() bool { return n.Host == "localhost" || net.ParseIP(n.Host).IsLoopback() }

func (n Node) url(port string) string { return "https://" + net.JoinHostPort(n.Host, port) }

// validate returns all problems of c as one error, or nil.
func (c Config) validate() error {
	const nameRule = "use 1 to 63 characters of a-z, 0-9 and inner hyphens"
	var errs []error
	if len(c.Nodes) == 0 || len(c.Nodes) > maxNodes {
		errs = append(errs, fmt.Errorf("a cluster has 1 to %d nodes, got %d", maxNodes, len(c.Nodes)))
	}
	if !bulkhead.ValidName(c.ClusterName) {
		errs = append(errs, fmt.Errorf("%q is not a valid cluster name: %s", c.ClusterName, nameRule))
	}
	for _, name := range c.TLSNames {
		errs = append(errs, checkHost(name))
	}

	for i, node := range c.Nodes {
		errs = append(errs, checkHost(node.Host))
		isDuplicate := slices.ContainsFunc(c.Nodes[:i], func(other Node) bool { return other.ID == node.ID || other.Host == node.Host })
		switch {
		case node.ID == "":
			errs = append(errs, fmt.Errorf("node %s needs an ID: write n%d=%s", node.Host, i+1, node.Host))
		case !bulkhead.ValidName(node.ID):
			errs = append(errs, fmt.Errorf("%q is not a valid node ID: %s", node.ID, nameRule))
		case isDuplicate:
			errs = append(errs, fmt.Errorf("node %s has the ID or the host of another node; "+
				"on one machine, use 127.0.0.11, 127.0.0.12 and so on", node.ID))
		case node.isLocal() != c.Nodes[0].isLocal():
			errs = append(errs, fmt.Errorf("nodes %s and %s cannot reach each other: only one has a loopback address",
				c.Nodes[0].ID, node.ID))
		}
	}
	return errors.Join(errs...)
}

func checkHost(host string) error {
	ip := net.ParseIP(host)
	if ip.IsUnspecified() || (ip == nil && !hostNamePattern.MatchString(host)) {
		return fmt.Errorf("%q is not a lowercase host name or a specific IP address, without a scheme or port", host)
	}
	return nil
}
