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

// connect returns a connected socket of the provider's target.
func (c *Config) connect(ctx context.Context, provider string, t Target) (*os.File, error) {
	if t.Hosted {
		if c.Hosted == nil {
			return nil, bulkhead.NewError(bulkhead.CodeModelFailed, "This node runs no model servers.")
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

// Dial connects to a target by name, or has the target's proxy do so.
func (c Config) Dial(ctx context.Context, t Target) (*net.TCPConn, error) {
	c = c.withDefaults()
	ctx, cancel := context.WithTimeout(ctx, c.DialTimeout)
	defer cancel()
	p, err := c.proxyOf(t)
	if err != nil {
		return nil, err
	}
	if p != nil {
		return c.through(ctx, p, t)
	}
	resolver := c.Resolver
	if resolver == nil {
		resolver = net.DefaultResolver
	}
	addrs, err := resolver.LookupNetIP(ctx, "ip", t.Host)
	if dns := (*net.DNSError)(nil); errors.As(err, &dns) && !dns.IsNotFound {
		return nil, &control.BrokerError{Op: control.OpDial, Code: code(err), Detail: "the name server does not answer"}
	}
	if err != nil {
		return nil, err
	}
	return c.race(ctx, t, addrs[:min(len(addrs), maxAddresses)])
}

func (c *Config) rules(t Target) rules {
	return rules{allowPrivate: t.AllowPrivate, operator: c.Allow, ownHost: c.DenyOwnHost && !t.AllowPrivate}
}

func (c *Config) local() net.Addr {
	if !c.Source.IsValid() {
		return nil
	}
	return &net.TCPAddr{IP: c.Source.AsSlice()}
}

// maxAddresses is how many addresses of a name are tried. stagger is how long one may take before
// the next is tried beside it (RFC 8305, section 5), so that a dead one costs no more.
const (
	maxAddresses = 8
	stagger      = 250 * time.Millisecond
)

// race connects to the first of a target's addresses that answers. The rules see each address
// right before the connect, so a name that resolves to something else the second time gains
// nothing.
func (c *Config) race(ctx context.Context, t Target, addrs []netip.Addr) (*net.TCPConn, error) {
	d := net.Dialer{LocalAddr: c.local(), ControlContext: func(ctx context.Context, network, address string, conn syscall.RawConn) error {
		if err := checkAttempt(c.rules(t), network, address); err != nil {
			return err
		}
		return giveUpUnheard(ctx, network, address, conn)
	}}
	d.SetMultipathTCP(false) // an MPTCP socket may open paths that nobody checked
	type result struct {
		conn net.Conn
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results, next, begun := make(chan result), time.NewTimer(0), 0
	defer next.Stop()
	var errs []error
	for len(errs) < len(addrs) {
		select {
		case <-next.C:
			if begun == len(addrs) {
				continue
			}
			to := netip.AddrPortFrom(addrs[begun].Unmap(), t.Port).String()
			go func() {
				conn, err := d.DialContext(ctx, "tcp", to)
				results <- result{conn, err}
			}()
			begun++
			next.Reset(stagger)
		case r := <-results:
			if r.err != nil {
				errs = append(errs, r.err)
				next.Reset(0)
				continue
			}
			go func() { // the others end with ctx
				for range begun - len(errs) - 1 {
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

// unheard is how long the host of a provider may leave what was sent to it
// unacknowledged. A host that lost its power, or a firewall that forgot the connection,
// would otherwise be noticed only when the answer is overdue, after minutes.
const unheard = 15 * time.Second

// giveUpUnheard makes the kernel end a connection after unheard (RFC 5482).
func giveUpUnheard(_ context.Context, _, _ string, conn syscall.RawConn) error {
	var err error
	if cerr := conn.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(unheard.Milliseconds()))
	}); cerr != nil {
		return cerr
	}
	return err
}

func checkAttempt(r rules, network, address string) error {
	if network != "tcp4" && network != "tcp6" {
		return fmt.Errorf("internal error: dial over %s", network)
	}
	ap, err := netip.ParseAddrPort(address)
	if err != nil {
		return fmt.Errorf("internal error: dial of %q: %w", address, err)
	}
	return r.check(ap.Addr())
}

// code turns a dial error into the word that the worker gets. The worker's
// tenant may see it, so it tells nothing of the network behind the name.
func code(err error) string {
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
