//go:build kubernetes

package main

import (
	"crypto/rand"
	"fmt"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/kubernetes/internal/ledger"
)

// A caller is the only one to use its key, one request at a time, so it knows what each reply must say.
type caller struct {
	to      target
	rec     *recorder
	key     string
	account *ledger.Account
	renew   bool // it connects anew for each round, and so follows the Service's endpoints
	ids     bool // it repeats a request under its ID until it is decided, so no outcome is unknown

	conn         conn
	id           string
	lastDecision time.Time
}

// prove runs until several rounds in a row have been decided.
func (c *caller) prove(when string) {
	deadline := time.Now().Add(proofTime)
	for good := 0; good < proofRounds; {
		if time.Now().After(deadline) {
			c.rec.violated(c.key, fmt.Sprintf("no steady decisions for %v %s", proofTime, when))
			return
		}
		good++
		if !c.round() {
			good = 0
		}
	}
}

// round makes a request that must be counted and one that must be denied, and reports whether both were decided.
func (c *caller) round() bool {
	next := time.After(roundTime)
	counted, denied := c.count(), c.exceed()
	if c.renew {
		c.hangUp()
	}
	<-next
	return counted && denied
}

func (c *caller) count() bool {
	if c.ids && c.id == "" {
		c.id = rand.Text()
	}
	d, result := c.limit("counted", c.id)
	if result == unknown && !c.ids {
		c.account.Max++
	}
	if result != decided {
		return false
	}
	c.id = ""
	if !d.allowed {
		c.rec.violated(c.key, fmt.Sprintf("denied with %d units remaining", d.remaining))
	} else if err := c.account.Acknowledge(ledger.Capacity - d.remaining); err != nil {
		c.rec.violated(c.key, err.Error())
	}
	return true
}

func (c *caller) exceed() bool {
	d, result := c.limit("spent", "")
	if result != decided {
		return false
	}
	if d.allowed && c.account.Spent {
		c.rec.violated(c.key, "allowed above the limit, and not by a failure mode")
	}
	c.account.Spent = true
	return true
}

type outcome int

const (
	decided outcome = iota
	notApplied
	unknown
)

func (c *caller) limit(policy, id string) (decision, outcome) {
	if c.conn == nil {
		conn, err := c.to.dial()
		if err != nil {
			c.rec.failed(classify(err), err.Error())
			return decision{}, notApplied
		}
		c.conn = conn
	}
	d, err := c.conn.limit(policy, c.key, id)
	switch {
	case err != nil:
		class := classify(err)
		c.rec.failed(class, err.Error())
		if class == "CLUSTERDOWN" {
			return d, notApplied
		}
		c.hangUp()
		return d, unknown
	case d.mode != "":
		c.rec.failed(ledger.FailureMode, fmt.Sprintf("%s answered for the policy %s: allowed=%v", d.mode, policy, d.allowed))
		return d, notApplied
	}
	c.rec.decided(time.Since(c.lastDecision))
	c.lastDecision = time.Now()
	return d, decided
}

func (c *caller) hangUp() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}
