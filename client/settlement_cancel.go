package client

import (
	"slices"

	"github.com/stint-dev/stint/engine/limit"
)

// cancelCheck cancels what a check that was not allowed may have been charged under a random ID. It sends nothing after an
// ordinary denial, or an error that says that nothing was applied.
func (c *Client) cancelCheck(o *outcome) {
	var b bill
	for i := range o.sent {
		q := &o.sent[i].q
		if !q.randomID || q.mode == limit.Peek || q.mode == limit.Force { // Force is for work that is done
			continue
		}
		state := o.stateAfterDenial(i)
		if state == stateAbsent {
			continue
		}
		b.requestIdentity = requestIdentity{id: q.id, randomID: true, expiry: o.expiry, reservedAt: o.sentAt}
		s := newSettlement(q)
		s.state = state
		b.settlements = append(b.settlements, s)
	}
	if b.settlements != nil {
		c.cancelInBackground(b)
	}
}

// stateAfterDenial returns what the server has of request i of a check that was not allowed.
func (o *outcome) stateAfterDenial(i int) settlementState {
	switch {
	case o.unknown && o.sent[i].q.policy == "": // a claim needs a policy
		return stateMaybeCharged
	case o.unknown:
		return stateUncertain
	case o.partial:
		return stateRaced
	case i < len(o.rows):
		row, _ := o.rows[i].([]any)
		if len(row) > 0 && slices.Contains(row[1:], "repeat") { // charged before another shard denied
			return stateMaybeCharged
		}
	}
	return stateAbsent
}

// cancelInBackground cancels in the background what a request that does not run may have been charged. Its caller's time may be
// used up.
func (c *Client) cancelInBackground(b bill) {
	for i := range b.settlements {
		b.settlements[i].cost = 0
	}
	for _, s := range b.pendingSettlements() {
		c.queue.add(s)
	}
}
