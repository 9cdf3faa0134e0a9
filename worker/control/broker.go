//go:build linux

package control

// The broker protocol runs over a seqpacket socket with one JSON message per packet. Every request
// gets exactly one response, in any order. Descriptors are attached to responses with SCM_RIGHTS.

// MaxPacket is the maximum size of a broker packet in bytes.
const MaxPacket = 64 << 10

// Operations that a worker requests from the supervisor.
const (
	OpDial          = "dial"           // connect to a provider or hosted model; returns one socket
	OpPluginStart   = "plugin_start"   // start a plugin; returns its stdout and stderr pipes
	OpPluginConnect = "plugin_connect" // connect to a plugin's Unix socket; returns one socket
	OpPluginKill    = "plugin_kill"    // terminate a plugin
)

// Operations that the supervisor requests from the init process of a model server's sandbox.
const (
	OpServerStart   = "server_start"   // build the sandbox and start the server; sent first and once
	OpServerConnect = "server_connect" // connect to the server; returns one socket
	OpServerStop    = "server_stop"    // send SIGTERM to the server
)

// BrokerRequest is a request on a broker socket. Op determines which of the other fields are set.
type BrokerRequest struct {
	ID       uint64   `json:"id"`
	Op       string   `json:"op"`
	Provider string   `json:"provider,omitempty"` // OpDial, OpPluginStart: name in TenantConfig.Providers
	Plugin   uint64   `json:"plugin,omitempty"`   // OpPluginConnect, OpPluginKill: ID of the plugin process
	Path     string   `json:"path,omitempty"`     // OpPluginConnect: socket name inside the plugin's directory
	Env      []string `json:"env,omitempty"`      // OpPluginStart: go-plugin's handshake variables

	Server *ServerStart `json:"server,omitempty"` // OpServerStart: the sandbox and server to start
}

// BrokerResponse is the response to the BrokerRequest with the same ID.
type BrokerResponse struct {
	ID uint64 `json:"id"`
	// Code is empty on success. Otherwise it is a Code constant of this package or, if a hosted
	// model is unavailable, a bulkhead.Code.
	Code   string `json:"code,omitempty"`
	Detail string `json:"detail,omitempty"` // description of the failure
	Plugin uint64 `json:"plugin,omitempty"` // OpPluginStart: ID of the new plugin process
}

// Failure codes of a BrokerResponse.
const (
	CodeDenied   = "denied"    // the egress rules do not allow the address
	CodeRefused  = "refused"   // the peer refused the connection
	CodeTimeout  = "timeout"   // the deadline passed
	CodeDNS      = "dns"       // the host name does not resolve
	CodeBusy     = "busy"      // the tenant has reached its limit of dials or descriptors
	CodeFailed   = "failed"    // any other failure
	CodeNotFound = "not_found" // the provider or plugin does not exist
)
