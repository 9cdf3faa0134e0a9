package gateway

import "time"

// TenantLimits bounds each tenant's use of the gateway. The same limits apply to every tenant.
// A zero field takes its default.
type TenantLimits struct {
	// Connections limits the client connections whose latest request belonged to the tenant.
	// The default is 1024.
	Connections int
	// InFlight limits the requests between admission and the last byte of the response. The
	// default is 128.
	InFlight int

	// AdmissionSlots limits the requests that are being handed to the worker at the same time
	// while other tenants are active. Further requests wait. The default is 16.
	AdmissionSlots int
	// UncontendedAdmissionSlots replaces AdmissionSlots while no other tenant is active. The
	// default is 64.
	UncontendedAdmissionSlots int
	// AdmissionSlotTimeout is the longest time that a request counts against AdmissionSlots while it waits for
	// the worker's response. The default is 20 ms.
	AdmissionSlotTimeout time.Duration

	BufferedBytes   int64         // limit on request and response bytes buffered in the gateway; default 16 MiB
	MaxBody         int64         // largest request body in bytes; default 32 MiB
	MinBodyRate     int64         // bytes per second that a request body must average after BodyGrace; default 1 KiB/s
	BodyGrace       time.Duration // longest pause within a request body, and time before MinBodyRate applies; default 10 s
	WriteTimeout    time.Duration // longest time a client may take to accept a part of the response; default 30 s
	ResponseTimeout time.Duration // longest time without a byte from the worker; default 15 min

	// RejectionDelay is how long the response to a request over a limit is delayed, to slow down
	// clients that retry immediately. The default is 100 ms.
	RejectionDelay time.Duration
	// MaxDelayedRejections limits the rejections that are being delayed at the same time. Further
	// ones are sent immediately and close the connection. The default is 512.
	MaxDelayedRejections int
}

func (c TenantLimits) withDefaults() TenantLimits {
	setDefault(&c.Connections, 1024)
	setDefault(&c.InFlight, 128)
	setDefault(&c.AdmissionSlots, 16)
	setDefault(&c.UncontendedAdmissionSlots, 64)
	setDefault(&c.AdmissionSlotTimeout, 20*time.Millisecond)
	setDefault(&c.BufferedBytes, 16<<20)
	setDefault(&c.MaxBody, 32<<20)
	setDefault(&c.MinBodyRate, 1<<10)
	setDefault(&c.BodyGrace, 10*time.Second)
	setDefault(&c.WriteTimeout, 30*time.Second)
	setDefault(&c.ResponseTimeout, 15*time.Minute)
	setDefault(&c.RejectionDelay, 100*time.Millisecond)
	setDefault(&c.MaxDelayedRejections, 512)
	return c
}

// ListenerLimits bounds the resources that clients can use before they are authenticated. A zero
// field takes its default.
type ListenerLimits struct {
	HeaderTimeout  time.Duration // time limit for the TLS handshake, and for reading a request's headers; default 5 s
	IdleTimeout    time.Duration // longest pause between requests of a connection; default 120 s
	Connections    int           // limit on the total number of client connections; default 16384
	PerIP          int           // limit on unauthenticated connections per address (IPv6: per /64); default 1024
	FailuresPerMin int           // invalid credentials per address and minute before 401 becomes 429; default 120
	Streams        int           // limit on concurrent HTTP/2 streams per connection; default 128
}

func (d ListenerLimits) withDefaults() ListenerLimits {
	setDefault(&d.HeaderTimeout, 5*time.Second)
	setDefault(&d.IdleTimeout, 120*time.Second)
	setDefault(&d.Connections, 16384)
	setDefault(&d.PerIP, 1024)
	setDefault(&d.FailuresPerMin, 120)
	setDefault(&d.Streams, 128)
	return d
}

func setDefault[T int | int64 | time.Duration](v *T, d T) {
	if *v == 0 {
		*v = d
	}
}
