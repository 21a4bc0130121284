// Package contract is the conformance suite of policies and leases: commands at given times with their exact
// replies. The tests of a single server and those of a cluster both run it.
package contract

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
)

// Do sends one command, in RESP2, and returns its reply: an int64, a string, nil, or a
// slice of these. An error reply is of a string type of its own.
type Do func(args ...string) any

// Place is a server or a cluster under test. It belongs to one goroutine.
type Place struct {
	Do Do
	// Clock stops the clock of whoever decides at a time, unix ns; nil: DEBUG CLOCK does.
	Clock func(ns int64)

	now int64 // unix ns
}

// Begin is when the first scenario of a Place begins, unix ns: with the year 2100, which
// is later than what a server has seen that began with the true time.
const Begin = 4_102_444_800_000_000_000

// apart is the time between two scenarios. Each begins with an hour, and later than what
// the one before has left: the clock of a server never goes back.
const apart = 24 * time.Hour

// Step is a command, its words split at spaces, and what it is answered, as Text writes
// it.
type Step struct {
	After time.Duration // how much later than the step before it comes
	Line  string
	Want  string
}

// Scenario is a sequence of commands. Its policies and keys are in no other.
type Scenario struct {
	Name  string
	Steps []Step
}

// Now is the time at which the Place stands, unix ns.
func (p *Place) Now() int64 { return p.now }

// Next moves the clock to the beginning of another scenario.
func (p *Place) Next() {
	if p.now == 0 {
		p.set(Begin)
		return
	}
	p.set((p.now/int64(apart) + 1) * int64(apart))
}

// Later moves the clock on.
func (p *Place) Later(d time.Duration) { p.set(p.now + int64(d)) }

func (p *Place) set(ns int64) {
	p.now = ns
	if p.Clock != nil {
		p.Clock(ns)
		return
	}
	p.Do("DEBUG", "CLOCK", fmt.Sprint(ns))
}

// Run runs a scenario.
func (p *Place) Run(t testing.TB, s Scenario) {
	t.Helper()
	p.Next()
	p.Steps(t, s.Steps...)
}

// Steps runs steps at the time at hand, and ends the test at the first wrong answer.
func (p *Place) Steps(t testing.TB, steps ...Step) {
	t.Helper()
	for i, s := range steps {
		if s.After > 0 {
			p.Later(s.After)
		}
		if got := Text(p.Do(strings.Fields(s.Line)...)); got != s.Want {
			t.Fatalf("step %d, %s:\n got %s\nwant %s", i, s.Line, got, s.Want)
		}
	}
}

// Text writes a reply for people: [1 5 2 0 3000 ok], nil, -ERR syntax error.
func Text(reply any) string {
	switch v := reply.(type) {
	case nil:
		return "nil"
	case string:
		return v
	case []any:
		all := make([]string, len(v))
		for i := range v {
			all[i] = Text(v[i])
		}
		return "[" + strings.Join(all, " ") + "]"
	}
	if reflect.TypeOf(reply).Kind() == reflect.String {
		return fmt.Sprintf("-%v", reply)
	}
	return fmt.Sprint(reply)
}
