package limits

import "time"

// calendar tracks the current day and month in a tenant's time zone. They never move backwards.
type calendar struct {
	loc             *time.Location
	latestUnixNanos int64 // latest wall clock time seen, in Unix nanoseconds
	dayYYYYMMDD     int64 // current day as the number YYYYMMDD
	monthYYYYMM     int64 // current month as the number YYYYMM
	dayEndNanos     int64 // Unix nanoseconds at which the day must be recomputed
	started         bool
}

// advance moves the calendar forward to wall, in Unix nanoseconds. It ignores earlier times.
func (c *calendar) advance(wall int64) {
	if wall > c.latestUnixNanos {
		c.latestUnixNanos = wall
	}
	if c.started && c.latestUnixNanos < c.dayEndNanos {
		return
	}
	t := time.Unix(0, c.latestUnixNanos).In(c.loc)
	y, m, d := t.Date()
	c.dayYYYYMMDD = max(c.dayYYYYMMDD, int64(y)*10000+int64(m)*100+int64(d))
	c.monthYYYYMM = max(c.monthYYYYMM, int64(y)*100+int64(m))
	// If a daylight saving change skips midnight, Date may return a time one hour before the new
	// day. During that hour every call recomputes the day, with the same result.
	c.dayEndNanos = time.Date(y, m, d+1, 0, 0, 0, 0, c.loc).UnixNano()
	c.started = true
}

// setLocation changes the time zone. The current day and month do not move backwards.
func (c *calendar) setLocation(loc *time.Location) {
	c.loc = loc
	if c.started {
		c.dayEndNanos = 0
		c.advance(c.latestUnixNanos)
	}
}

// untilReset returns the time until the window of a daily or monthly limit ends, at least one second.
func (c *calendar) untilReset(kind Kind) time.Duration {
	month, day := c.dayYYYYMMDD/100, c.dayYYYYMMDD%100+1
	if kind >= monthlyRequests {
		month, day = c.monthYYYYMM+1, 1
	}
	end := time.Date(int(month/100), time.Month(month%100), int(day), 0, 0, 0, 0, c.loc)
	return max(time.Second, end.Sub(time.Unix(0, c.latestUnixNanos)))
}

// untilNextDay returns the time until the current day ends, at least one second.
func (c *calendar) untilNextDay() time.Duration {
	return time.Duration(max(int64(time.Second), c.dayEndNanos-c.latestUnixNanos))
}

// calendarWindow holds a bucket's usage in one day or month. A reservation keeps pointers to the
// windows in which it was made.
type calendarWindow struct {
	dayOrMonthNumber int64 // the day (YYYYMMDD) or month (YYYYMM)
	requests         int64
	tokens           windowUsage
	cost             windowUsage
}

func (w *calendarWindow) reserve(requests, tokens, cost int64) {
	w.requests += requests
	w.tokens.reserved.add(tokens)
	w.cost.reserved.add(cost)
}
