//go:build (integration || packages) && unix && !race

package conformance

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// cell is a row of the table for one algorithm and one front end.
type cell struct {
	frontEnd
	d          *deployment
	id         string // of its own policy, rule and domain
	algorithm  string
	limit      limit
	serverFail string // --fail
	row        *row
	next       int // of the row's steps
	leases     int
	err        error    // ends the cell
	transcript []string // the responses to checks without a body
}

// policy is the name of the cell's limit in commands.
func (c *cell) policy() string {
	if c.source == inPolicy {
		return c.id
	}
	return "@" + c.id
}

func (c *cell) check(key string) check {
	k := check{Policy: c.policy(), Key: key}
	if c.algorithm == "concurrency" {
		c.leases++
		k.Lease = fmt.Sprint(c.leases)
	}
	return k
}

func isAddress(caller string) bool { return strings.ContainsAny(caller, ".:") }

// key returns what commands call a user, an address or a network.
func (c *cell) key(caller string) string {
	switch {
	case isAddress(caller) || !c.gateway:
		return caller
	case c.protocol == overGRPC:
		return c.id + ",user=" + caller
	}
	return "header:X-User=" + caller
}

// undecidable: a gateway does not tell when a request ends, so it cannot hold a lease.
func (c *cell) undecidable() bool { return c.gateway && c.algorithm == "concurrency" }

// response returns what the front end must send for a word of the table. An undecidable limit always follows its
// failure mode instead.
func (c *cell) response(word string) string {
	if c.undecidable() && word != "down" {
		word = map[string]string{"error": "invalid", "open": "open", "closed": "closed", "local": "closed"}[cmp.Or(c.limit.fail, c.serverFail)]
		if c.limit.shadow {
			word = "open"
		}
	}
	return responses[word][c.protocol]
}

// step is an action of one cell, or an event that all cells of a section wait for.
type step struct {
	action func(*cell) error
	event  func(*deployment, files)
}

var (
	reload     = &step{event: (*deployment).reload}
	restart    = &step{event: (*deployment).restart}
	fillMemory = &step{event: func(d *deployment, _ files) { d.fillMemory() }}
	freeMemory = &step{event: func(d *deployment, _ files) { d.setMaxMemory("0") }}
	loseQuorum = &step{event: func(d *deployment, _ files) { d.loseQuorum() }}

	// afterFresh holds back steps that move a record, because a fresh key could take the page that it leaves empty.
	afterFresh = &step{event: func(*deployment, files) {}}

	// timeline is the order of events, which rows must follow.
	timeline = steps{reload, restart, fillMemory, afterFresh, freeMemory, loseQuorum}
)

// gets sends a request for each word. The caller is a user, an address, or user@address.
func gets(caller, words string) *step {
	user, from, _ := strings.Cut(caller, "@")
	if isAddress(user) {
		user, from = "", user
	}
	return &step{action: func(c *cell) error {
		var got, want []string
		for word := range strings.FieldsSeq(words) {
			got, want = append(got, c.send(c, user, from)), append(want, c.response(word))
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("%.30s gets %q, want %q", caller, got, want)
		}
		return nil
	}}
}

func command(words func(*cell) []any) *step {
	return &step{action: func(c *cell) error { _, err := c.d.do(words(c)...); return err }}
}

// edit runs POLICY SET, or changes a file for the next reload or restart, or what Envoy sends.
func edit(l limit) *step {
	return &step{action: func(c *cell) (err error) {
		c.limit = l
		if c.source == inPolicy && !l.file {
			parameters, _ := l.parameters(c.algorithm)
			options, _ := l.options()
			_, err = c.d.do("POLICY SET", c.id, c.algorithm, parameters, options)
		}
		return err
	}}
}

// override sets "OPEN", "BLOCK" or a number of requests a day.
func override(caller string, to any) *step {
	return command(func(c *cell) []any {
		words := to
		if n, ok := to.(int); ok {
			words, _ = limit{n: n}.parameters(c.algorithm)
		}
		return []any{"OVERRIDE SET", c.policy(), c.key(caller), words}
	})
}

func unblock(caller string) *step {
	return command(func(c *cell) []any { return []any{"OVERRIDE DEL", c.policy(), c.key(caller), "BLOCK"} })
}

func deleteOverride(caller string) *step {
	return command(func(c *cell) []any { return []any{"OVERRIDE DEL", c.policy(), c.key(caller)} })
}

func deleteKey(user string) *step {
	return command(func(c *cell) []any { return []any{"DEL", c.policy() + ":" + c.key(user)} })
}

// either is for documented differences.
func either(is func(*cell) bool, then, otherwise *step) *step {
	return &step{action: func(c *cell) error {
		if is(c) {
			return then.action(c)
		}
		return otherwise.action(c)
	}}
}

func bucket(c *cell) bool         { return strings.HasSuffix(c.algorithm, "-bucket") }
func onRESP(c *cell) bool         { return c.protocol == overRESP }
func sendsAddress(c *cell) bool   { return c.from }
func limitInRequest(c *cell) bool { return c.source == inRequest }
