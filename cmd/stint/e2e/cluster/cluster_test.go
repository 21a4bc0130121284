//go:build unix

package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// The election timeout is shorter than the default so that many elections fit into a test. Processes on a busy machine
// must still keep it.
const (
	electionTimeout = 400 * time.Millisecond
	decisionTimeout = 500 * time.Millisecond
)

// cluster is one Raft group.
type cluster struct {
	*testbed
	nodes harness.Group
}

// newCluster adds the nodes prefix1, prefix2, … and does not start them. edit, if not nil, changes each.
func (b *testbed) newCluster(prefix string, size int, edit func(i int, n *node)) *cluster {
	c := &cluster{b, b.AddGroup(prefix, size)}
	for i, n := range c.nodes {
		configure(n)
		if edit != nil {
			edit(i, n)
		}
	}
	return c
}

func configure(n *node) {
	n.Config.EnableDebugCommand, n.Config.DecisionTimeout, n.Config.Raft.ElectionTimeout = true, decisionTimeout, electionTimeout
}

// defaultTimeouts is an edit that undoes the short election timeout.
func defaultTimeouts(_ int, n *node) { n.Config.Raft.ElectionTimeout = 0 }

// startCluster starts the nodes n1, n2, … and returns when they are ready.
func (b *testbed) startCluster(size int, edit func(i int, n *node)) *cluster {
	b.T.Helper()
	c := b.newCluster("n", size, edit)
	c.repair()
	c.ready()
	return c
}

// ready waits until every node that runs is ready, and has decided a command.
func (c *cluster) ready() {
	c.T.Helper()
	c.nodes.AwaitReady()
	for _, n := range c.nodes {
		if n.Running() {
			c.Eventually("decisions can be made through node "+n.Name, func() bool {
				_, err := n.Do("THROTTLE", "ready", "1000000", "1000000")
				return err == nil
			})
		}
	}
}

func raftInfo(n *node) harness.Info { return n.Info("RAFT", "INFO") }

// must sends a command to whichever node leads, again until it succeeds.
func (c *cluster) must(args ...string) {
	c.T.Helper()
	var err error
	if !testnet.Await(patience, func() bool {
		if l := c.nodes.Leader(); l != nil {
			_, err = l.Do(args...)
			return err == nil
		}
		return false
	}) {
		c.T.Fatalf("%q is not done after %v: %v", args, patience, err)
	}
}

// reply sends a command once and returns its reply, which may be an error reply.
func (c *cluster) reply(n *node, args ...string) any {
	c.T.Helper()
	v, err := n.Do(args...)
	if reply, ok := errors.AsType[harness.ReplyError](err); ok {
		return reply
	}
	if err != nil {
		c.T.Fatalf("node %s, %q: %v", n.Name, args, err)
	}
	return v
}

// clock stops the clock of all nodes at a unix time in ns, also across restarts; 0 lets it run. All nodes must run.
func (c *cluster) clock(ns int64) {
	c.T.Helper()
	at, frozen := "REAL", (*int64)(nil)
	if ns != 0 {
		at, frozen = strconv.FormatInt(ns, 10), &ns
	}
	for _, n := range c.nodes {
		n.Must("DEBUG", "CLOCK", at)
		n.Config.DebugClock = frozen
	}
}

// converged waits until all nodes have applied the same entries and compares
// their states by the hash.
func (c *cluster) converged() {
	c.T.Helper()
	var seen []string
	same := func() bool {
		seen = seen[:0]
		var hashes []string
		for _, n := range c.nodes {
			f := raftInfo(n)
			if f == nil {
				continue
			}
			seen = append(seen, fmt.Sprintf("%s: %s at %s, applied %s", n.Name, f["state_hash"], f["state_hash_index"], f["applied_index"]))
			if f["state_hash_index"] != f["applied_index"] { // a node keeps a hash for a while
				return false
			}
			hashes = append(hashes, f["state_hash"]+" at "+f["state_hash_index"])
		}
		slices.Sort(hashes)
		return len(slices.Compact(hashes)) == 1 && len(seen) > 0
	}
	if !testnet.Await(patience, same) {
		c.T.Errorf("the nodes do not come to the same state:\n%s", strings.Join(seen, "\n"))
	}
	c.CheckAlive()
}
