package limits

import "time"

// gcra enforces a burst limit with the generic cell rate algorithm. It spaces requests evenly at the
// per-minute rate, and lets at most burst requests run ahead of that schedule.
type gcra struct {
	nextArrivalNanos     int64 // theoretical arrival time of the next request, on the limiter's clock
	busyPeriodStartNanos int64 // clock at which nextArrivalNanos was last reset after an idle period
}

// emissionInterval returns the nanoseconds between two requests at the given rate, rounded up.
func emissionInterval(perMinute int64) int64 {
	return max(1, (minuteWindowNanos+perMinute-1)/perMinute)
}

// burstTolerance returns how many nanoseconds gcra.nextArrivalNanos may be ahead of the clock. It does not overflow.
func burstTolerance(limits *limitValues) int64 {
	step := emissionInterval(limits.requestsPerMinute)
	if limits.burst > (1<<62)/step {
		return 1 << 62
	}
	return limits.burst * step
}

// timeUntilAllowed returns the time until the next request is allowed, or 0 if it is allowed now.
func (g *gcra) timeUntilAllowed(clock int64, limits *limitValues) time.Duration {
	if !limits.hasBurst() {
		return 0
	}
	return time.Duration(max(0, g.nextArrivalNanos-burstTolerance(limits)-clock))
}

// take counts a request against the burst limit. It returns the start of the current busy period, which
// refund needs to undo this call.
func (g *gcra) take(clock int64, limits *limitValues) int64 {
	if !limits.hasBurst() {
		return -1
	}
	if g.nextArrivalNanos <= clock {
		g.nextArrivalNanos, g.busyPeriodStartNanos = clock, clock
	}
	g.nextArrivalNanos += emissionInterval(limits.requestsPerMinute)
	return g.busyPeriodStartNanos
}

// refund gives back the burst capacity of a canceled request. base is the value that take returned for it. It has
// no effect if there was an idle period since, because the elapsed time has already restored the capacity.
func (g *gcra) refund(base int64, limits *limitValues) {
	if limits.hasBurst() && base == g.busyPeriodStartNanos && g.nextArrivalNanos > base {
		g.nextArrivalNanos = max(base, g.nextArrivalNanos-emissionInterval(limits.requestsPerMinute))
	}
}

// remaining returns how many requests are allowed immediately.
func (g *gcra) remaining(clock int64, limits *limitValues) int64 {
	ahead := max(0, g.nextArrivalNanos-clock)
	if ahead > burstTolerance(limits) {
		return 0
	}
	return (burstTolerance(limits)-ahead)/emissionInterval(limits.requestsPerMinute) + 1
}
