package daemon

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/console"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/signin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"
)

// callWorker is the call that asks a node about the worker of a tenant.
const callWorker = "worker/status"

// consoleLine is the format in which a demo node prints the link to its console.
const consoleLine = "  console: %s (works once; `bulkhead console` prints another)\n"

// newConsole returns the web console, which is a client of api.
func (n *Node) newConsole(api http.Handler) (http.Handler, error) {
	cfg := console.Config{API: api, Sessions: &n.sessions, Node: n.cfg.NodeID, Launch: n.launchCheck, OnAuthFailure: n.refused("admin"), Log: n.log.Named("console")}
	for _, p := range signIn(n.cfg.Access).Providers {
		cfg.Providers = append(cfg.Providers, signin.Provider{
			Issuer: p.Issuer, ClientID: p.ClientID, Scopes: p.Scopes, Audience: p.Audience, UseIDToken: p.UseIDToken, HTTP: n.people.Client(p.Issuer),
		})
	}
	return console.New(cfg)
}

// launchCheck runs the launch check of a team against this node's own data plane.
func (n *Node) launchCheck(ctx context.Context, api *client.Client, team, model string) (any, error) {
	scheme, transport := "http://", &http.Transport{DisableKeepAlives: true}
	if own := n.tls.config(); own != nil {
		// The node's certificate need not name the address that is dialled, so it is compared instead.
		scheme, transport.TLSClientConfig = "https://", &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(s tls.ConnectionState) error {
			cert, err := own.GetCertificate(&tls.ClientHelloInfo{})
			if err == nil && !bytes.Equal(cert.Certificate[0], s.PeerCertificates[0].Raw) {
				err = errors.New("the data plane does not show this node's certificate")
			}
			return err
		}}
	}
	return cli.Launch(ctx, api, &http.Client{Transport: transport}, scheme+fromHere(n.gateway.Addr().String()), team, model)
}

// workerOf asks the node that runs the tenant about its worker.
func (n *Node) workerOf(ctx context.Context, id bulkhead.TenantID) (w wire.Worker, err error) {
	t, _ := n.view().Tenant(id)
	if n.member == nil || t.Assigned == n.cfg.NodeID || t.Assigned == "" {
		w = n.workerHere(id)
	} else if err := n.member.transport.Call(ctx, t.Assigned, callWorker, id, &w); err != nil {
		return w, bulkhead.NewError(bulkhead.CodeWorkerUnavailable, "The tenant's node does not answer.").WithCause(err)
	}
	if t.Suspended {
		w.State = string(tenants.Suspended)
	}
	return w, nil
}

// serveWorker answers callWorker.
func (n *Node) serveWorker(_ context.Context, _ string, in json.RawMessage) (any, error) {
	var id bulkhead.TenantID
	if err := json.Unmarshal(in, &id); err != nil {
		return nil, fmt.Errorf("read the query for a worker: %w", err)
	}
	return n.workerHere(id), nil
}

func (n *Node) workerHere(id bulkhead.TenantID) wire.Worker {
	for _, s := range n.manager.Statuses() {
		if s.Tenant == id {
			return wire.Worker{
				Node: n.cfg.NodeID, State: string(s.State), Since: s.Since.UTC(), MemoryBytes: residentBytes(s.PID),
				Starts: s.Counts.Starts, Crashes: s.Counts.Crashes, Layers: s.Layers, Targets: s.Targets,
			}
		}
	}
	return wire.Worker{Node: n.cfg.NodeID, State: string(tenants.Hibernating)}
}

// residentBytes returns the resident set size of a process, or 0 if there is no such process.
func residentBytes(pid int) int64 {
	var size, resident int64
	if statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid)); err == nil {
		fmt.Sscan(string(statm), &size, &resident)
	}
	return resident * int64(os.Getpagesize())
}
