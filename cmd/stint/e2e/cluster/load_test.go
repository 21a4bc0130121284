//go:build unix

package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// lasting is the longest a round is under load: short ones keep the search for an
// order fast.
const lasting = 2 * time.Second

// round is one load on keys of its own, with a history.
type round struct {
	c        *cluster
	r        *rand.Rand
	name     string
	pinned   bool // each client stays at its node, whatever that answers
	frozen   bool // the clocks stand still, and so keys can be deleted too
	h        *history
	subjects []*subject
	group    *group
}

// newRound prepares keys; the cluster must be ready. Each begins with something
// stored in it, so that the models know a time.
func newRound(c *cluster, r *rand.Rand, name string, frozen bool) *round {
	c.T.Helper()
	o := &round{c: c, r: r, name: name, frozen: frozen, h: newHistory()}
	if frozen {
		c.clock(time.Now().UnixNano())
	} else {
		c.clock(0)
	}
	v, err := c.nodes[0].Do("DEBUG", "STAMP")
	stamp, ok := v.(int64)
	if !ok {
		c.T.Fatalf("DEBUG STAMP: %v, %v", v, err)
	}
	epoch := stamp - int64(10*time.Second)
	begin := func(s *subject, used int64) {
		w := c.connect(c.nodes[0])
		defer w.Close()
		if !testnet.Await(patience, func() bool { return o.h.do(clients, w, call{s, take, used}) == harness.Decided }) {
			c.T.Fatalf("nothing can be decided in %v", patience)
		}
	}
	add := func(k kind, key string, capacity, count int64, period time.Duration, used int64) {
		s := &subject{
			key: fmt.Sprintf("%s-%s", key, name), kind: k, capacity: capacity, count: count, period: int64(period),
			epoch: epoch,
		}
		o.subjects = append(o.subjects, s)
		begin(s, used)
	}
	// Where the clock runs, the group's bucket refuses nothing: its model says why.
	units, used := subject{capacity: 40, count: 1, period: int64(time.Hour)}, int64(1)
	if !frozen {
		units, used = subject{capacity: 1_000_000, count: 300, period: int64(time.Second)}, 500_000
	}
	var define []string
	o.group, define = newGroup(name, epoch, frozen, units, int64(windowAround(stamp)), int64(time.Hour))
	c.must(define...)
	for _, s := range o.group.members {
		begin(s, used)
		used = 1
	}
	// One never refuses, so that at any moment something is being stored; the
	// others do most of the time.
	add(bucket, "large", 1_000_000, 1, time.Hour, 1)
	if frozen {
		add(bucket, "small", 30, 1, time.Hour, 1)
		add(fixed, "fixed", 100, 0, time.Minute, 1)
		add(sliding, "sliding", 50, 0, time.Minute, 1)
		return o
	}
	// It is never full again: what is unknown has an effect that no time changes.
	add(bucket, "running", 5000, 300, time.Second, 4900)
	long := windowAround(stamp)
	add(fixed, "fixed", 1000, 0, long, 1)
	add(sliding, "sliding", 1000, 0, long, 1)
	return o
}

// windowAround is a length of windows whose border is not near.
func windowAround(ns int64) time.Duration {
	for _, p := range []time.Duration{time.Hour, 7 * time.Hour, 11 * time.Hour} {
		if int64(p)-ns%int64(p) > int64(10*time.Minute) {
			return p
		}
	}
	return 13 * time.Hour
}

// run has clients call until fault returns, lets the cluster recover, has each
// node say how all ends, and tells what is wrong with the answers.
func (o *round) run(fault func()) (wrong []string) {
	o.c.T.Helper()
	stop := spawn(o.c.T, o.r, o.client)
	fault()
	stop()
	o.c.repair()
	o.c.ready()
	for _, n := range o.c.nodes {
		w := o.c.connect(n)
		for _, s := range slices.Concat(o.subjects, o.group.members[:]) {
			if !testnet.Await(patience, func() bool { return o.h.do(clients, w, call{s, peek, 1}) == harness.Decided }) {
				o.c.T.Fatalf("node %s answers no read in %v", n.Name, patience)
			}
		}
		w.Close()
	}
	n := o.h.count
	o.c.T.Logf("%s: %d decided, %d not applied, %d unknown", o.name, n[harness.Decided], n[harness.NotApplied], n[harness.Unknown])
	return append(wrong, o.h.violations(o.name, o.c.keep)...)
}

// client is one client: one call at a time, never one twice.
func (o *round) client(ctx context.Context, id int, r *rand.Rand) {
	conns := map[*node]*harness.Conn{}
	defer func() {
		for _, w := range conns {
			w.Close()
		}
	}()
	at := o.c.nodes[id%len(o.c.nodes)]
	doubts := 0 // calls of unknown outcome
	for think(ctx, r, pace) {
		w := conns[at]
		if w == nil {
			w = o.c.connect(at)
			conns[at] = w
		}
		got := o.h.do(id, w, o.choose(r, id%2 == 0 && doubts < maxDoubts))
		if got == harness.Unknown {
			doubts++
		}
		if !o.pinned && (got != harness.Decided || r.IntN(20) == 0) {
			at = o.c.nodes[r.IntN(len(o.c.nodes))]
		}
	}
}

// maxDoubts is after how many calls of unknown outcome a client leaves the group. Half
// of the clients ask it. Each such call may double the time that the check takes, and
// all members of the group are one history.
const maxDoubts = 2

// choose is a random input, for the group or for a key by itself.
func (o *round) choose(r *rand.Rand, group bool) input {
	if group {
		return o.group.choose(r)
	}
	i := r.IntN(len(o.subjects))
	c := call{o.subjects[i], take, 1 + r.Int64N(9)}
	switch n := r.IntN(20); {
	case n < 4:
		c.verb = peek
	case n < 5 && o.frozen && i > 0:
		c.verb = remove
	case n < 6 && o.frozen:
		c.verb = exists
	}
	return c
}
