package configs

import "time"

// Server is the configuration of one node.
type Server struct {
	NodeID     string    `yaml:"node_id"`     // permanent name of the node in the cluster; required
	DataDir    string    `yaml:"data_dir"`    // absolute path of the directory with the node's persistent data
	Listen     string    `yaml:"listen"`      // host:port of the inference API
	AllowPlain bool      `yaml:"allow_plain"` // allow plain HTTP on addresses other than loopback, such as behind a load balancer
	TLS        TLS       `yaml:"tls"`         // certificate for the inference and admin ports
	Admin      Admin     `yaml:"admin"`
	Access     Access    `yaml:"access"`
	Cluster    Cluster   `yaml:"cluster"`
	Node       Node      `yaml:"node"`
	Slices     Slices    `yaml:"slices"`
	Isolation  Isolation `yaml:"isolation"`
	Worker     Worker    `yaml:"worker"`
	// absolute directories of model server programs, in addition to /usr and PATH; model servers can read everything in them
	Engines   []string  `yaml:"engines"`
	Gateway   Gateway   `yaml:"gateway"`
	Balancer  Balancer  `yaml:"balancer"`
	Egress    Egress    `yaml:"egress"`
	Journal   Journal   `yaml:"journal"`
	Telemetry Telemetry `yaml:"telemetry"`
	Log       Log       `yaml:"log"`
}

// TLS configures the server certificate. Set both cert_file and key_file, or neither.
type TLS struct {
	CertFile string `yaml:"cert_file"` // PEM file with the certificate and its chain
	KeyFile  string `yaml:"key_file"`  // PEM file with the private key
	// PEM file with the CAs that issued the certificates of this node and of the nodes in cluster.join; default: the system's roots
	CAFile string `yaml:"ca_file"`
	// host names and IP addresses for which the certificate must be valid; default: the host of cluster.advertise
	Names []string `yaml:"names"`
	// PEM file with the CAs that must have signed the certificates of inference clients; default: no client certificates
	ClientCAFile string `yaml:"client_ca_file"`
}

// Enabled reports whether a certificate is configured.
func (t TLS) Enabled() bool { return t.CertFile != "" }

// Admin configures the admin port.
type Admin struct {
	Listen    string `yaml:"listen"`     // host:port of the admin API, console and metrics
	TokenFile string `yaml:"token_file"` // file with the admin bearer token; default: DATA_DIR/admin.token, created on first start
}

// Cluster configures the cluster port and the cluster key. The key is never stored in Raft.
type Cluster struct {
	// cluster name, used in encrypting stored secrets; must be the same on every node and never change
	Name   string `yaml:"name"`
	Listen string `yaml:"listen"` // host:port for traffic between nodes
	// host:port at which other nodes reach this node; default: listen, if that has a specific host
	Advertise string `yaml:"advertise"`
	// admin URLs of members, such as https://n1.example.com:8081; a node with an empty data directory joins their cluster
	// with its admin token instead of creating a cluster
	Join    []string `yaml:"join"`
	KeyFile string   `yaml:"key_file"` // file with the 32-byte cluster key in hex or base64, mode 0600
	// instead of key_file: name of a systemd credential with the key; default: cluster-key
	KeyCredential string `yaml:"key_credential"`

	// factor from 1 to 10 for Raft's election timeouts; increase it only if machines stall
	RaftMultiplier int `yaml:"raft_multiplier"`
}

// Node describes this machine to the placement of tenants.
type Node struct {
	Labels   map[string]string `yaml:"labels"`   // labels that a tenant's placement can require
	Capacity Capacity          `yaml:"capacity"` // total resources for the node's workers; 0 means unlimited
}

// Capacity is an amount of memory and CPU.
type Capacity struct {
	Memory Size  `yaml:"memory"` // memory, such as 64GiB
	CPU    Cores `yaml:"cpu"`    // number of cores, such as 16
}

// Isolation configures which sandbox layers are required.
type Isolation struct {
	// strict (all layers; requires root), standard (all layers available without root) or best-effort
	Mode    Mode     `yaml:"mode"`
	Require []string `yaml:"require"` // layers that are required regardless of the mode
}

// Worker sets the resource limits and timeouts of each tenant's worker process.
type Worker struct {
	IdleTimeout     time.Duration `yaml:"idle_timeout"`     // idle time after which a worker is stopped; 0 means never
	MemoryMax       Size          `yaml:"memory_max"`       // hard memory limit
	CPUWeight       int           `yaml:"cpu_weight"`       // CPU share relative to other workers, from 1 to 10000
	CPUQuota        int           `yaml:"cpu_quota"`        // CPU limit in percent of one core; 0 means unlimited
	PidsMax         int           `yaml:"pids_max"`         // maximum number of threads and plugin processes
	NoFile          int           `yaml:"nofile"`           // maximum number of open files
	QueueLen        int           `yaml:"queue_len"`        // maximum number of queued requests
	QueueTimeout    time.Duration `yaml:"queue_timeout"`    // maximum time that a request waits in the queue
	KeepAlive       time.Duration `yaml:"keep_alive"`       // interval of keep-alive comments on idle streams
	ReceiptInterval time.Duration `yaml:"receipt_interval"` // maximum delay before usage is recorded for billing
}

// Gateway limits each tenant's use of the shared inference port, so that one tenant cannot starve
// the others.
type Gateway struct {
	Connections     int           `yaml:"connections"`      // maximum number of client connections per tenant
	InFlight        int           `yaml:"in_flight"`        // maximum number of concurrent requests per tenant
	BufferedBytes   Size          `yaml:"buffered_bytes"`   // maximum amount of buffered data per tenant
	MaxBody         Size          `yaml:"max_body"`         // maximum size of a request body
	MinBodyRate     Size          `yaml:"min_body_rate"`    // minimum upload rate of a request body, in bytes per second
	HeaderTimeout   time.Duration `yaml:"header_timeout"`   // time limit for reading all request headers
	WriteTimeout    time.Duration `yaml:"write_timeout"`    // time limit for a client to accept one chunk of a response
	ResponseTimeout time.Duration `yaml:"response_timeout"` // maximum time without data from the upstream
	RejectionDelay  time.Duration `yaml:"rejection_delay"`  // delay before a rejection is sent, to slow down retries
	// maximum number of rejections that are delayed at the same time
	MaxDelayedRejections int `yaml:"max_delayed_rejections"`
	// on shutdown, time between failing the readiness check and refusing requests, so that load balancers can react
	DrainNotice  time.Duration `yaml:"drain_notice"`
	DrainTimeout time.Duration `yaml:"drain_timeout"` // on shutdown, time limit for running requests to finish
	Origins      []string      `yaml:"origins"`       // CORS origins that may call the API from a browser; default: none
}

// Journal limits the disk usage of each tenant's journal, the append-only log of its requests and usage.
type Journal struct {
	Segment Size `yaml:"segment"`  // size of one segment file
	Quota   Size `yaml:"quota"`    // total size of a tenant's segment files
	MinFree Size `yaml:"min_free"` // free disk space below which requests are rejected
}

// Telemetry configures the export of traces and metrics. The OpenTelemetry environment variables
// take precedence.
type Telemetry struct {
	Endpoint string `yaml:"endpoint"` // URL of an OTLP/HTTP collector, such as http://collector:4318; default: no export
	CAFile   string `yaml:"ca_file"`  // PEM file with the root certificates for the collector; default: the system's roots
	// trace one in this many requests that have no traceparent; errors are always traced; 0 traces errors only
	TraceOneIn int           `yaml:"trace_one_in"`
	Interval   time.Duration `yaml:"interval"` // interval between metric exports
	// maximum number of tenants with their own metric labels; further tenants are merged as (other)
	Tenants int `yaml:"tenants"`
	// file with the bearer token for /metrics, created if missing; default: no authentication
	TokenFile string `yaml:"token_file"`
}

// Log configures the node's log, which is written to standard error as JSON lines.
type Log struct {
	Level string `yaml:"level"` // debug, info, warn or error
}

// Defaults returns the values of omitted fields. The result is not valid by itself: it has no node
// ID, and it listens on all addresses without a certificate.
func Defaults() Server {
	return Server{
		DataDir:   "/var/lib/bulkhead",
		Listen:    ":8080",
		Admin:     Admin{Listen: ":8081"},
		Cluster:   Cluster{Name: "bulkhead", Listen: ":8082", RaftMultiplier: 1},
		Isolation: Isolation{Mode: Standard},
		Worker: Worker{
			IdleTimeout:     15 * time.Minute,
			MemoryMax:       192 << 20,
			CPUWeight:       100,
			PidsMax:         128,
			NoFile:          8192,
			QueueLen:        1024,
			QueueTimeout:    30 * time.Second,
			KeepAlive:       15 * time.Second,
			ReceiptInterval: time.Second,
		},
		Gateway: Gateway{
			Connections:          1024,
			InFlight:             128,
			BufferedBytes:        16 << 20,
			MaxBody:              32 << 20,
			MinBodyRate:          1 << 10,
			HeaderTimeout:        5 * time.Second,
			WriteTimeout:         30 * time.Second,
			ResponseTimeout:      15 * time.Minute,
			RejectionDelay:       100 * time.Millisecond,
			MaxDelayedRejections: 512,
			DrainTimeout:         30 * time.Second,
		},
		Journal:   Journal{Segment: 4 << 20, Quota: 1 << 30, MinFree: 256 << 20},
		Telemetry: Telemetry{TraceOneIn: 100, Interval: time.Minute, Tenants: 250},
		Log:       Log{Level: "info"},
	}
}
