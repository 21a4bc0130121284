//go:build unix

package cluster

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/slot"
)

// sharded is several clusters in one network. Shard 1 has the nodes a1, a2, …, shard 2 has b1, b2, and so on.
type sharded struct {
	*testbed
	shards []*cluster // by ID − 1
	nodes  harness.Group
}

// startShards starts empty clusters of these sizes, and adds all others to the first. No slot has moved yet.
func (b *testbed) startShards(sizes []int, edit func(shard int, n *node)) *sharded {
	b.T.Helper()
	s := &sharded{testbed: b}
	for i, size := range sizes {
		c := b.newCluster(string(rune('a'+i)), size, func(_ int, n *node) {
			n.Config.ClusterAddr = b.Addr()
			if edit != nil {
				edit(i+1, n)
			}
		})
		s.shards, s.nodes = append(s.shards, c), append(s.nodes, c.nodes...)
	}
	s.repair()
	s.nodes.AwaitReady() // without a key, which would make a cluster not empty
	for _, c := range s.shards[1:] {
		s.shard(1).nodes.AddShard(c.nodes)
	}
	return s
}

func (s *sharded) shard(id int) *cluster { return s.shards[id-1] }

// plan is a subcommand of SHARDS that moves slots.
type plan []string

var rebalance = plan{"REBALANCE"}

func removal(id int, options ...string) plan {
	return append(plan{"REMOVE", strconv.Itoa(id)}, options...)
}

func (p plan) command() []string {
	return slices.Concat([]string{"SHARDS"}, p, []string{"TOKEN", "test"})
}

// finish starts or resumes a plan and waits until it is done.
func (s *sharded) finish(via *node, p plan) {
	s.T.Helper()
	s.poll(via, p, func(progress any) bool { return harness.Fields(progress)["done"] == int64(1) })
}

// poll asks for a plan until its progress is enough.
func (s *sharded) poll(via *node, p plan, enough func(progress any) bool) {
	s.T.Helper()
	var reply any
	var err error
	if !testnet.Await(patience, func() bool {
		s.CheckAlive()
		during(100 * time.Millisecond)
		reply, err = via.Do(p.command()...)
		return enough(reply)
	}) {
		s.T.Fatalf("SHARDS %v has not come far enough after %v: %v, %v", p, patience, reply, err)
	}
}

// owners returns the shard of each slot as a node tells Cluster clients; 0 where it names none.
func (s *sharded) owners(via *node) (owner [slot.Count]int) {
	w := s.Conn(harness.Operator, via.Config.ClusterAddr)
	defer w.Close()
	replies, _, err := exchange(w, patience, []string{"CLUSTER", "SLOTS"})
	if err != nil {
		return owner
	}
	ranges, _ := replies[0].([]any)
	for _, r := range ranges {
		r := r.([]any)
		primary := r[2].([]any)
		addr := fmt.Sprint(primary[0], ":", primary[1])
		id := 1 + slices.IndexFunc(s.shards, func(c *cluster) bool {
			return slices.ContainsFunc(c.nodes, func(n *node) bool { return n.Config.ClusterAddr == addr })
		})
		for i := r[0].(int64); i <= r[1].(int64); i++ {
			owner[i] = id
		}
	}
	return owner
}

// tagOn returns a hash tag, with its braces, whose slot a node believes to be on a shard.
func (s *sharded) tagOn(via *node, id int) (tag string) {
	s.T.Helper()
	s.Eventually(fmt.Sprintf("node %s knows a slot of shard %d", via.Name, id), func() bool {
		owner := s.owners(via)
		for i := range 100 {
			tag = fmt.Sprintf("{%d}", i)
			if owner[slot.Of([]byte(tag))] == id {
				return true
			}
		}
		return false
	})
	return tag
}

// tagOf returns a hash tag of a slot, with its braces.
func tagOf(want uint16) string {
	for i := 0; ; i++ {
		if tag := fmt.Sprintf("{%d}", i); slot.Of([]byte(tag)) == want {
			return tag
		}
	}
}

// longWindow is a period of windows that does not end during a test.
func longWindow() string { return windowAround(time.Now().UnixNano()).String() }
