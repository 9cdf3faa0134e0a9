package limits

import (
	"math/bits"
)

// counter128 is a non-negative 128-bit count of tokens or money. A month's cost may exceed the range
// of bulkhead.Money.
type counter128 struct{ hi, lo uint64 }

func (c *counter128) add(n int64) {
	var carry uint64
	c.lo, carry = bits.Add64(c.lo, uint64(n), 0)
	c.hi += carry
}

// sub subtracts n, which must have been added before.
func (c *counter128) sub(n int64) {
	var borrow uint64
	c.lo, borrow = bits.Sub64(c.lo, uint64(n), 0)
	if c.hi < borrow {
		panic("internal error: limit counter below zero")
	}
	c.hi -= borrow
}

func (c counter128) plus(other counter128) counter128 {
	lo, carry := bits.Add64(c.lo, other.lo, 0)
	return counter128{c.hi + other.hi + carry, lo}
}

// subCounter subtracts other, which must not exceed c.
func (c *counter128) subCounter(other counter128) {
	var borrow uint64
	c.lo, borrow = bits.Sub64(c.lo, other.lo, 0)
	c.hi, borrow = bits.Sub64(c.hi, other.hi, borrow)
	if borrow != 0 {
		panic("internal error: limit counter below zero")
	}
}

// remaining returns limit minus c, or -1 if c exceeds limit.
func (c counter128) remaining(limit int64) int64 {
	if c.hi > 0 || c.lo > uint64(limit) {
		return -1
	}
	return limit - int64(c.lo)
}

// windowUsage is the amount of tokens or money in one time window of a limit: used by finished requests, and
// reserved by running ones.
type windowUsage struct{ used, reserved counter128 }

// settle releases a reserved amount and adds the amount that was used.
func (u *windowUsage) settle(reserved, used int64) {
	u.reserved.sub(reserved)
	u.used.add(used)
}
