package client

import (
	"hash/maphash"
	"sync/atomic"
	"time"
)

// clearances are the addresses that the server has found unblocked under a policy in the current second. They may use a
// key's loan while the policy has overrides of addresses, when the server lends nothing for all addresses at once. A loan
// for one address would not do: BORROW FROM applies its exemptions and limits too.
//
// An address that loses its slot to another costs one more request to the server.
type clearances struct {
	seed  maphash.Seed
	epoch time.Time
	slots [1 << 13]atomic.Uint64 // a hash plus the second
}

func newClearances() *clearances { return &clearances{seed: maphash.MakeSeed(), epoch: time.Now()} }

// locate returns the slot of a question's address, and its value if the address is cleared at a time.
func (c *clearances) locate(q *question, at time.Time) (*atomic.Uint64, uint64) {
	hash := maphash.Comparable(c.seed, [2]string{q.policy, q.address})
	return &c.slots[hash%uint64(len(c.slots))], hash + uint64(at.Sub(c.epoch)/time.Second)
}

// note takes the server's result for a question that was sent at asked.
func (c *clearances) note(q *question, asked time.Time, r *Result) {
	slot, value := c.locate(q, asked)
	switch r.Reason {
	case "ok", "quota", "reduced":
		slot.Store(value)
	case "blocked":
		slot.Store(0)
	}
}

// cover reports whether the addresses of all requests are cleared.
func (c *clearances) cover(requests []Request) bool {
	now := time.Now()
	for i := range requests {
		q := &requests[i].q
		if slot, value := c.locate(q, now); q.address != "" && slot.Load() != value {
			return false
		}
	}
	return true
}
