//go:build unix

package sim

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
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
	dir      string // of the files, which all nodes share

	history   *history
	monitor   *monitor
	callers   []*caller
	operators sync.WaitGroup // goroutines that send an operator's commands

	lullUntil atomic.Int64 // the callers send nothing before this time of the history
	disturbed atomic.Bool  // a fault has held or delayed traffic to a caller or a sidecar

	raised  int64 // what has been added to the limits of the file
	removed harness.Group
	moving  []string // the command that has begun to move slots, or nil
}

func prefix(shard int) string { return string(rune('a' + shard)) }

func deploy(c *harness.Cluster, p *plan) *system {
	s := &system{Cluster: c, plan: p, dir: testnet.TempDir(c.T)}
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
	s.writeFiles()
	for i, g := range s.shards {
		for _, n := range g {
			s.serve(n, p.fail)
			n.Config.PoliciesFile, n.Config.ClusterAddr = filepath.Join(s.dir, "policies.yaml"), c.Addr()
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
	for i, mode := range p.sidecars {
		n := c.AddSidecar(fmt.Sprint("sidecar", i+1), s.shards[0])
		s.serve(n, mode)
		n.Config.Upstream.Sidecars = 2
		s.sidecars = append(s.sidecars, n)
	}
	if len(p.shards) > 0 {
		for _, g := range s.shards {
			g.AwaitServing()
		}
	}
	for _, g := range s.shards[1:] {
		s.shards[0].AddShard(g)
	}
	if p.sharded() && p.rebalance {
		c.Eventually("the slots are spread", func() bool { return done(s.shards[0][0].Do("SHARDS", "REBALANCE", "TOKEN", "sim")) })
	}
	s.sidecars.Start()
	for _, n := range c.Nodes {
		c.Eventually(n.Name+" is healthy", func() bool { return len(problems(n)) == 0 })
	}
	s.history = newHistory(p)
	s.monitor = &monitor{system: s, seen: map[sighting]time.Time{}}
	return s
}

// serve gives a node all front ends.
func (s *system) serve(n *harness.Node, fail string) {
	c := &n.Config
	c.HTTPAddr, c.GRPCAddr, c.AdminAddr = s.Addr(), s.Addr(), s.Addr()
	c.RulesFile, c.EnvoyRulesPath = filepath.Join(s.dir, "rules.yaml"), filepath.Join(s.dir, "envoy.yaml")
	c.HTTPHeaders, c.Fail = []string{"x-ratelimit"}, embedded.FailMode(fail)
}

// members returns the nodes that have state.
func (s *system) members() harness.Group { return slices.Concat(s.shards...) }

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

func (s *system) writeFiles() {
	var policies, rules, envoy strings.Builder
	for _, p := range s.plan.policies {
		if p.keepsCount() {
			p.limit += s.raised
		}
		fmt.Fprintf(&policies, "  %s:\n    %s: "+algorithms[p.algorithm]+"\n", p.name, p.algorithm, p.limit)
		if p.fail != "" {
			fmt.Fprintf(&policies, "    fail: %s\n", p.fail)
		}
		if p.algorithm != "concurrency" {
			fmt.Fprintf(&rules, "- {name: %s, match: {host: %[1]s}, key: 'header:X-User', cost: 'header:X-Cost', policy: %[1]s}\n", p.name)
			fmt.Fprintf(&envoy, "- {key: %s, policy: %[1]s}\n", p.name)
		}
	}
	s.write("policies.yaml", "policies:\n"+policies.String())
	s.write("rules.yaml", "rules:\n"+rules.String())
	s.write("envoy.yaml", "domain: "+domain+"\ndescriptors:\n"+envoy.String())
}

func (s *system) write(name, content string) (path string) {
	path = filepath.Join(s.dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		s.T.Fatal(err)
	}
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
	harness.Group(s.Nodes).Start()
	s.operators.Wait()
	for _, n := range s.removed {
		s.readmit(n)
	}
	s.operators.Wait()
}
