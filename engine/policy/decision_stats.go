package policy

import "github.com/stint-dev/stint/engine/limit"

// Counts holds a policy's decision statistics. Each counted decision adds to exactly one of Allowed, Refused,
// Reduced, Banned and Shadowed. The function limit.Counts defines which decisions are counted.
type Counts struct {
	Allowed  int64 // allowed requests
	Refused  int64 // requests denied for exceeding the limit
	Reduced  int64 // requests denied only because the limit was scaled down
	Banned   int64 // requests denied because the key is banned or blocked
	Shadowed int64 // requests that would have been denied, but were allowed in shadow mode
	Units    int64 // total cost of the allowed requests
	Near     int64 // allowed requests that left less than a fifth of the limit
	Bans     int64 // bans imposed

	// Loan statistics. Lent − Spent − Returned is the number of tokens in outstanding or expired loans.
	Borrows  int64 `json:",omitempty"` // reports received from borrowers
	Lost     int64 `json:",omitempty"` // reports for a loan that had expired or was no longer known
	Local    int64 `json:",omitempty"` // decisions that borrowers made locally; included in the counts above
	Lent     int64 `json:",omitempty"` // tokens lent
	Spent    int64 `json:",omitempty"` // lent tokens reported as used; included in Units
	Returned int64 `json:",omitempty"` // lent tokens that were returned
}

// Add adds o to c.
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

// Count records a decision under p. Call it before Policy.Finish modifies d.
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
