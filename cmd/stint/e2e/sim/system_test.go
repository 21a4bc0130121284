//go:build unix

package sim

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/embedded"
)

// system is a plan that has been deployed.
type system struct {
	*harness.Cluster
	plan     *plan
	shards   []harness.Group // a single node is the only one of the first
	sidecars harness.Group
	dir      string                  // of the files
	disks    map[*harness.Node]*disk // of the nodes that have files

	history   *history
	accounts  *accounts // of a run for invoices
	monitor   *monitor
	callers   []*caller
	customers []*customer
	operators sync.WaitGroup // goroutines that send an operator's commands
	adding    sync.WaitGroup // the goroutine that adds a shard, which a move waits for

	lullUntil atomic.Int64 // the callers send nothing before this time of the history
	disturbed atomic.Bool  // a fault has held or delayed traffic to a caller or a sidecar

	seriesCount atomic.Int64 // numbers the keys of mixedPolicies
	recovered   bool         // service has resumed after the schedule

	removed harness.Group
	lost    harness.Group // the nodes of a shard that is gone for good
	moving  []string      // the command that has begun to move slots, or nil
}

func prefix(shard int) string { return string(rune('a' + shard)) }

func deploy(c *harness.Cluster, p *plan) *system {
	s := &system{Cluster: c, plan: p, dir: testnet.TempDir(c.T), disks: map[*harness.Node]*disk{}}
	for i, size := range p.shards {
		s.shards = append(s.shards, c.AddGroup(prefix(i), size))
	}
	switch {
	case len(p.shards) == 0:
		s.shards = []harness.Group{{c.Add("a1")}}
	case slices.Equal(p.shards, []int{1}):
		n := s.shards[0][0]
		n.Config.Raft, n.Config.Durability = embedded.Raft{}, embedded.DurabilityStrict
	}
	for i, g := range s.shards {
		for _, n := range g {
			s.serve(n, p.fail)
			s.giveFiles(n)
			n.Config.ClusterAddr = c.Addr()
			n.Disk.SetSyncTime(p.syncTime)
			n.Config.Raft.StaleDenials = p.staleDenials
			if n.Config.Raft.Addr != "" {
				n.Config.Raft.Log, n.Config.Raft.AwaitShard = p.raftLog, i > 0
				n.Clock.Step(p.skew[i])
			}
		}
	}
	if p.tls {
		s.secureRaft()
	}
	s.members().Start()
	for i, sidecar := range p.sidecars {
		n := c.AddSidecar(fmt.Sprint("sidecar", i+1), s.shards[0])
		s.serve(n, sidecar.fail)
		if !sidecar.follows {
			s.giveFiles(n)
		}
		n.Config.Upstream.Sidecars = 2
		s.sidecars = append(s.sidecars, n)
	}
	if len(p.shards) > 0 {
		for _, g := range s.shards {
			g.AwaitServing()
		}
	}
	joined := s.shards
	if p.addsShard {
		joined = joined[:len(joined)-1]
	}
	for _, g := range joined[1:] {
		s.shards[0].AddShard(g)
	}
	if p.sharded() && p.rebalance {
		s.rebalance()
	}
	for _, n := range s.voters() { // or a sidecar that asks it has no rules for a second
		c.Eventually(n.Name+" has the first revision", func() bool { return n.Info("INFO", "revision").Int("revision") == 1 })
	}
	s.sidecars.Start()
	for _, n := range append(slices.Concat(joined...), s.sidecars...) {
		c.Eventually(n.Name+" is healthy", func() bool { return len(problems(n)) == 0 })
	}
	s.history = newHistory(p)
	s.history.voters = s.voters()
	s.monitor = &monitor{system: s, seen: map[sighting]time.Time{}}
	return s
}

func (s *system) rebalance() {
	s.Eventually("the slots are spread", func() bool { return done(s.shards[0][0].Do("SHARDS", "REBALANCE", "TOKEN", "sim")) })
}

// serve gives a node all front ends.
func (s *system) serve(n *harness.Node, fail string) {
	c := &n.Config
	c.HTTPAddr, c.GRPCAddr, c.AdminAddr = s.Addr(), s.Addr(), s.Addr()
	c.HTTPHeaders, c.Fail = []string{"x-ratelimit"}, embedded.FailMode(fail)
}

// members returns the nodes that have state.
func (s *system) members() harness.Group { return slices.Concat(s.shards...).Without(s.lost...) }

// voters returns the nodes whose files count.
func (s *system) voters() harness.Group { return s.shards[0] }

// SetFault is that of the cluster, and notes if responses can be late.
func (s *system) SetFault(from, to string, f testnet.Fault) {
	if (f.Hold || f.Delay > 0) && !slices.Contains(s.members().Names(), to) {
		s.disturbed.Store(true)
	}
	s.Cluster.SetFault(from, to, f)
}

// machines returns the names of all nodes and callers.
func (s *system) machines() []string {
	names := harness.Group(s.Nodes).Names()
	for _, c := range s.callers {
		names = append(names, c.name)
	}
	return names
}

func (s *system) write(name, content string) (path string) {
	path = filepath.Join(s.dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		s.T.Fatal(err)
	}
	// Nodes notice edits by a file's time and inode, so neither may depend on the machine. An open file's inode is not reused.
	if err := os.Chtimes(path, time.Time{}, time.Now()); err != nil {
		s.T.Fatal(err)
	}
	file, err := os.Open(path)
	if err != nil {
		s.T.Fatal(err)
	}
	s.T.Cleanup(func() { _ = file.Close() })
	return path
}

// follow takes the steps at their times. One that waits, such as a graceful stop, delays the others.
func (s *system) follow(schedule []step) {
	for _, step := range schedule {
		<-time.After(step.at - s.history.now())
		s.CheckAlive()
		step.do(s)
	}
	<-time.After(duration - s.history.now())
}

// repair ends all faults, and lets the operators finish.
func (s *system) repair() {
	s.Heal()
	s.start(s.Nodes...)
	s.operators.Wait()
	for _, n := range s.removed {
		s.readmit(n)
	}
	s.operators.Wait()
}
