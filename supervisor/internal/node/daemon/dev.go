package daemon

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/apikey"
	"github.com/bulkhead-ai/bulkhead/worker/durable"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

//go:embed demo.yaml
var demoYAML string

// DevOptions are the options of 'bulkhead dev'.
type DevOptions struct {
	Data        string // directory; made if missing
	Listen      string // data plane
	AdminListen string
	AllowPlain  bool // the addresses may be other than loopback ones
	Demo        bool // add a third tenant and play the demo
	Version     string
	Out         io.Writer // where the greeting goes
}

// demoKeys lists the keys in dev.env.
var demoKeys = []struct{ variable, tenant, env string }{
	{"ACME_PROD_KEY", "acme", "prod"},
	{"ACME_TEST_KEY", "acme", "test"},
	{"GLOBEX_PROD_KEY", "globex", "prod"},
	{"INITECH_PROD_KEY", "initech", "prod"},
}

// Dev runs one node with two demo tenants until ctx is done. Its data, keys included,
// is still there at the next start.
func Dev(ctx context.Context, o DevOptions) error {
	data, err := filepath.Abs(o.Data)
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	cfg := configs.Defaults()
	cfg.NodeID, cfg.DataDir, cfg.Listen, cfg.Admin.Listen, cfg.AllowPlain = "dev", data, o.Listen, o.AdminListen, o.AllowPlain
	cfg.Cluster.KeyFile, cfg.Isolation.Mode, cfg.Log.Level = filepath.Join(data, "cluster.key"), configs.BestEffort, "warn"
	if err := cfg.Validate(); err != nil {
		return err
	}
	log, err := NewLogger(cfg.Log.Level)
	if err != nil {
		return err
	}
	open, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	n, err := Open(open, cfg, Options{CreateKey: true, Version: o.Version, Log: log})
	if errors.Is(err, syscall.EADDRINUSE) {
		err = fmt.Errorf("%w; choose other ports with --listen and --admin-listen", err)
	}
	if err != nil {
		return err
	}
	if err := n.seed(open, o.Demo); err != nil {
		n.Close()
		return fmt.Errorf("set up the demo tenants: %w", err)
	}
	keys := map[string]string{}
	if err := n.writeDevEnv(open, filepath.Join(data, "dev.env"), keys); err != nil {
		n.Close()
		return fmt.Errorf("write dev.env: %w", err)
	}
	fmt.Fprintf(o.Out, "bulkhead dev: data plane http://%s/v1, admin http://%s, data in %s\n", fromHere(n.gateway.Addr().String()), fromHere(n.admin.Addr().String()), data)
	if token, err := n.adminToken(); err == nil { // else Run fails with the same error
		fmt.Fprintf(o.Out, consoleLine, "http://"+fromHere(n.admin.Addr().String())+n.sessions.NewLink("dev", token).Link)
	}
	greet(o.Out, n.spawner.Layers(), data)
	var demo sync.WaitGroup
	defer demo.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	if o.Demo {
		demo.Go(func() { n.playDemo(ctx, o.Out, keys) })
	}
	return n.Run(ctx)
}

// seed creates the demo tenants if the node has no tenants and, for a demo, the third if it is missing.
func (n *Node) seed(ctx context.Context, demo bool) error {
	var missing []string
	view := n.cluster.State().View()
	if len(view.Tenants()) == 0 {
		missing = append(missing, demoYAML)
	}
	if _, ok := view.Tenant("initech"); demo && !ok {
		missing = append(missing, demoBudgetYAML)
	}
	if len(missing) == 0 {
		return nil
	}
	objects, err := documents.Objects("demo.yaml", strings.NewReader(strings.Join(missing, "---\n")))
	if err != nil {
		return err
	}
	_, err = n.cluster.Propose(ctx, &command.Apply{Upsert: objects})
	return err
}

// writeDevEnv writes the node's addresses, the admin token and the demo keys to path,
// for shells, and stores the keys in keys. Keys that are in the file already and still valid are kept.
func (n *Node) writeDevEnv(ctx context.Context, path string, keys map[string]string) error {
	old, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	token, err := n.adminToken()
	if err != nil {
		return err
	}
	var b strings.Builder
	fmt.Fprintf(&b, "BULKHEAD_URL=http://%s\nBULKHEAD_ADDR=http://%s\nBULKHEAD_TOKEN=%s\n", fromHere(n.gateway.Addr().String()), fromHere(n.admin.Addr().String()), token)
	names := "BULKHEAD_URL BULKHEAD_ADDR BULKHEAD_TOKEN"
	for _, k := range demoKeys {
		secret, err := n.demoKey(ctx, string(old), k.variable, k.tenant, k.env)
		if err != nil {
			return err
		}
		if keys[k.variable] = secret; secret != "" {
			fmt.Fprintf(&b, "%s=%s\n", k.variable, secret)
			names += " " + k.variable
		}
	}
	// Apart from the values, which scripts read as NAME=VALUE; without it, what
	// the shell starts would not see them.
	fmt.Fprintf(&b, "export %s # each NAME=VALUE above\n", names)
	return durable.Replace(path, []byte(b.String()))
}

// demoKey returns the key of the variable in old, the previous dev.env, if it is still
// valid. Otherwise it creates one. It returns "" if the tenant or project was deleted.
func (n *Node) demoKey(ctx context.Context, old, variable, tenant, env string) (string, error) {
	for line := range strings.Lines(old) {
		name, secret, _ := strings.Cut(strings.TrimSpace(line), "=")
		if name != variable {
			continue
		}
		hash := apikey.HashKey([]byte(secret))
		if e := n.table.Lookup(&hash); e != nil && !e.Revoked {
			return secret, nil
		}
	}
	if _, ok := n.cluster.State().View().Tenant(bulkhead.TenantID(tenant)); !ok {
		return "", nil
	}
	secret, hash := apikey.NewKey()
	_, err := n.cluster.Propose(ctx, &command.CreateKey{Key: command.Key{
		ID: bulkhead.KeyID("key_" + strings.ToLower(variable) + "_" + fmt.Sprint(time.Now().UnixMilli())), Hash: hash[:], Display: apikey.Display(secret),
		Tenant: bulkhead.TenantID(tenant), Project: "chat", Env: env, Account: "web",
	}})
	var refused *bulkhead.Error
	if errors.As(err, &refused) && refused.Kind == bulkhead.NotFound {
		return "", nil // the demo's project was deleted
	}
	return secret, err
}

func (n *Node) adminToken() (string, error) {
	if _, err := admin.OpenToken(n.tokenFile()); err != nil { // makes the token file
		return "", err
	}
	b, err := os.ReadFile(n.tokenFile())
	return strings.TrimSpace(string(b)), err
}

// Serve runs a node with the given configuration until ctx is done.
func Serve(ctx context.Context, cfg configs.Server, version string) error {
	log, err := NewLogger(cfg.Log.Level)
	if err != nil {
		return err
	}
	open, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	n, err := Open(open, cfg, Options{Version: version, Log: log})
	if err != nil {
		return err
	}
	signal.Ignore(syscall.SIGHUP) // hooks of certbot and logrotate send it; changed files are taken up without
	return n.Run(ctx)
}

// NewLogger returns a logger that writes JSON lines to standard error. The default
// level is info.
func NewLogger(level string) (*zap.Logger, error) {
	if level == "" {
		level = "info"
	}
	c := zap.NewProductionConfig()
	if err := c.Level.UnmarshalText([]byte(level)); err != nil {
		return nil, fmt.Errorf("log level %q: %w", level, err)
	}
	c.Sampling = nil // what an operator looks for is never dropped
	c.EncoderConfig.EncodeTime = zapcore.ISO8601TimeEncoder
	return c.Build()
}
