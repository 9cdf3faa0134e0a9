package egress

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"golang.org/x/sys/unix"
)

// connect returns a socket that is connected to t, the upstream address or hosted model of the named provider.
func (c *Config) connect(ctx context.Context, provider string, t Target) (*os.File, error) {
	if t.Hosted {
		if c.Hosted == nil {
			return nil, bulkhead.CodeModelFailed.Errorf("This node runs no model servers.")
		}
		return c.Hosted(ctx, provider)
	}
	conn, err := c.Dial(ctx, t)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	file, err := conn.File()
	if err != nil {
		return nil, fmt.Errorf("duplicate connection: %w", err)
	}
	return file, nil
}

// Dial resolves and connects to a target, either directly or through the target's proxy.
func (c Config) Dial(ctx context.Context, t Target) (*net.TCPConn, error) {
	c = c.withDefaults()
	ctx, cancel := context.WithTimeout(ctx, c.DialTimeout)
	defer cancel()
	p, err := c.proxyOf(t)
	if err != nil {
		return nil, err
	}
	if p != nil {
		return c.dialViaProxy(ctx, p, t)
	}
	resolver := c.Resolver
	if resolver == nil {
		resolver = net.DefaultResolver
	}
	addrs, err := resolver.LookupNetIP(ctx, "ip", t.Host)
	if dns, ok := errors.AsType[*net.DNSError](err); ok && !dns.IsNotFound {
		return nil, &control.BrokerError{Op: control.OpDial, Code: errorCode(err), Detail: "the name server did not respond"}
	}
	if err != nil {
		return nil, err
	}
	return c.dialFirstReachable(ctx, t, addrs[:min(len(addrs), maxAddressesTriedPerHost)])
}

func (c *Config) addressPolicy(t Target) addressPolicy {
	return addressPolicy{allowPrivate: t.AllowPrivate, allowlist: c.Allow, denyOwnHost: c.DenyOwnHost && !t.AllowPrivate}
}

func (c *Config) localAddr() net.Addr {
	if !c.Source.IsValid() {
		return nil
	}
	return &net.TCPAddr{IP: c.Source.AsSlice()}
}

// maxAddressesTriedPerHost is the number of a host's addresses that are tried. connectionAttemptDelay is how
// long an attempt may take before the next one starts in parallel (RFC 8305, section 5).
const (
	maxAddressesTriedPerHost = 8
	connectionAttemptDelay   = 250 * time.Millisecond
)

// dialFirstReachable connects to the first of addrs that accepts a connection. Each address is checked
// immediately before its connect call, so DNS rebinding cannot bypass the address policy.
func (c *Config) dialFirstReachable(ctx context.Context, t Target, addrs []netip.Addr) (*net.TCPConn, error) {
	checkBeforeConnect := func(ctx context.Context, network, address string, conn syscall.RawConn) error {
		if err := checkDialAddress(c.addressPolicy(t), network, address); err != nil {
			return err
		}
		return setUserTimeout(ctx, network, address, conn)
	}
	d := net.Dialer{LocalAddr: c.localAddr(), ControlContext: checkBeforeConnect}
	d.SetMultipathTCP(false) // An MPTCP socket could open paths to unchecked addresses.
	type result struct {
		conn net.Conn
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result)
	started := 0
	next := time.NewTimer(0)
	defer next.Stop()
	var errs []error
	for len(errs) < len(addrs) {
		select {
		case <-next.C:
			if started == len(addrs) {
				continue
			}
			to := netip.AddrPortFrom(addrs[started].Unmap(), t.Port).String()
			go func() {
				conn, err := d.DialContext(ctx, "tcp", to)
				results <- result{conn, err}
			}()
			started++
			next.Reset(connectionAttemptDelay)
		case r := <-results:
			if r.err != nil {
				errs = append(errs, r.err)
				next.Reset(0)
				continue
			}
			go func() { // Canceling ctx ends the other attempts. Close any that still succeed.
				for range started - len(errs) - 1 {
					if late := <-results; late.conn != nil {
						late.conn.Close()
					}
				}
			}()
			return r.conn.(*net.TCPConn), nil
		}
	}
	return nil, errors.Join(errs...)
}

// tcpUserTimeout is how long sent data may stay unacknowledged before the kernel closes the
// connection. Without it, a host that has lost power or a firewall that has dropped the connection
// would be noticed only after minutes, when the response times out.
const tcpUserTimeout = 15 * time.Second

// setUserTimeout is a net.Dialer control function that sets tcpUserTimeout (RFC 5482).
func setUserTimeout(_ context.Context, _, _ string, conn syscall.RawConn) error {
	var err error
	if cerr := conn.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(tcpUserTimeout.Milliseconds()))
	}); cerr != nil {
		return cerr
	}
	return err
}

func checkDialAddress(r addressPolicy, network, address string) error {
	if network != "tcp4" && network != "tcp6" {
		return fmt.Errorf("internal error: dial over %s", network)
	}
	ap, err := netip.ParseAddrPort(address)
	if err != nil {
		return fmt.Errorf("internal error: dial of %q: %w", address, err)
	}
	return r.check(ap.Addr())
}

// errorCode returns the broker error code for a dial error. The tenant can see the code, so it
// reveals nothing about the operator's network.
func errorCode(err error) string {
	var (
		denied *DeniedError
		dns    *net.DNSError
		timed  interface{ Timeout() bool }
		broker *control.BrokerError
		model  *bulkhead.Error
	)
	switch {
	case errors.As(err, &model):
		return string(model.Code)
	case errors.As(err, &broker):
		return broker.Code
	case errors.As(err, &denied):
		return control.CodeDenied
	case errors.Is(err, syscall.ECONNREFUSED):
		return control.CodeRefused
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return control.CodeTimeout
	case errors.As(err, &dns):
		return control.CodeDNS
	case errors.As(err, &timed) && timed.Timeout():
		return control.CodeTimeout
	}
	return control.CodeFailed
}
