package gateway

import "time"

// TenantLimits limits what each tenant may use of the gateway. All tenants have the same caps.
// A zero field takes the default that its comment names.
type TenantLimits struct {
	Connections               int           // client connections whose latest request was the tenant's; default 1024
	InFlight                  int           // requests from admission to the last byte of the response; default 128
	AdmissionSlots            int           // requests entering the worker at a time while other tenants send requests; further ones wait; default 16
	UncontendedAdmissionSlots int           // requests entering the worker at a time while no other tenant sends any; default 64
	AdmissionSlotTimeout      time.Duration // longest time that a request counts as entering; default 20 ms
	BufferedBytes             int64         // bytes of requests and responses buffered in the gateway; default 16 MiB
	MaxBody                   int64         // largest request body in bytes; default 32 MiB
	MinBodyRate               int64         // bytes per second that a request body must average after BodyGrace; default 1 KiB/s
	BodyGrace                 time.Duration // longest pause within a request body, and time before MinBodyRate applies; default 10 s
	WriteTimeout              time.Duration // longest time a client may take to accept a part of the response; default 30 s
	ResponseTimeout           time.Duration // longest time without a byte from the worker; default 15 min
	RejectionDelay            time.Duration // delay before a request over a cap is refused; default 100 ms
	MaxDelayedRejections      int           // refusals delayed at a time; further ones are sent at once and close the connection; default 512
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

// ListenerLimits limits what clients may use before their tenant is known. A zero field takes the
// default that its comment names.
type ListenerLimits struct {
	HeaderTimeout  time.Duration // longest time for the TLS handshake, and from first to last byte of a request head; default 5 s
	IdleTimeout    time.Duration // longest pause between requests of a connection; default 120 s
	Connections    int           // client connections in total; default 16384
	PerIP          int           // connections of one address (IPv6: /64) without an authenticated request; default 1024
	FailuresPerMin int           // wrong credentials per address and minute that are answered 401; further ones get 429; default 120
	Streams        int           // concurrent HTTP/2 streams of a connection; default 128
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
