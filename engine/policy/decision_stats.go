package policy

import "github.com/stint-dev/stint/engine/limit"

// Counts counts what a policy has decided: see limit.Counts. Each decision is in one of
// Allowed, Refused, Reduced, Banned and Shadowed.
type Counts struct {
	Allowed  int64 // decisions that allowed
	Refused  int64 // … that refused, for the limit itself
	Reduced  int64 // … because of a scale: the full limit would have allowed
	Banned   int64 // … because the key is banned or blocked
	Shadowed int64 // … that would have, and were answered as allowed
	Units    int64 // that were granted
	Near     int64 // of Allowed, those after which less than a fifth of the limit was left
	Bans     int64 // keys that were banned

	// Of loans. Tokens that were lent and neither spent nor returned are on loan, or were when it expired.
	Borrows  int64 `json:",omitempty"` // reports of borrowers
	Lost     int64 `json:",omitempty"` // … for a loan that had expired or was forgotten
	Local    int64 `json:",omitempty"` // of all decisions, those that borrowers made
	Lent     int64 `json:",omitempty"` // tokens
	Spent    int64 `json:",omitempty"` // … that were reported used, which are a part of Units
	Returned int64 `json:",omitempty"` // … that were given back
}

// Add adds other counts.
func (c *Counts) Add(o *Counts) {
	c.Allowed += o.Allowed
	c.Refused += o.Refused
	c.Reduced += o.Reduced
	c.Banned += o.Banned
	c.Shadowed += o.Shadowed
	c.Units += o.Units
	c.Near += o.Near
	c.Bans += o.Bans
	c.Borrows += o.Borrows
	c.Lost += o.Lost
	c.Local += o.Local
	c.Lent += o.Lent
	c.Spent += o.Spent
	c.Returned += o.Returned
}

// Count counts a decision of p, as it was before Finish.
func (c *Counts) Count(p *Policy, d *Decision, cost int64, m limit.Mode) {
	switch {
	case !d.Reason.Refuses():
		c.Allowed++
		if m == limit.AtMost {
			cost = d.Allowed
		}
		c.Units += cost
		if 5*d.Remaining < d.Limit {
			c.Near++
		}
	case p.Shadow:
		c.Shadowed++
	case d.Reason == ReasonQuota:
		c.Refused++
	case d.Reason == ReasonReduced:
		c.Reduced++
	default:
		c.Banned++
	}
}
