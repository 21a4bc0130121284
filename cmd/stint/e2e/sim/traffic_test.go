//go:build unix

package sim

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// family is the form of a key, which decides the front ends that can reach it.
type family int

const (
	byHeader     family = iota // as /check forms it
	byDescriptor               // as Envoy's service forms it
	byAddress                  // subject to the overrides of its network
	families
)

// key is one counter. The pseudo-policies throttle and incr stand for commands that need none.
type key struct {
	policy
	family family
	number int
}

var (
	throttle = policy{name: "throttle", algorithm: "token-bucket", limit: 40}
	incr     = policy{name: "incr", limit: 1 << 40}
)

// name returns the key as LIMIT takes it.
func (k key) name() string {
	switch k.family {
	case byHeader:
		return fmt.Sprint("header:X-User=", k.number)
	case byDescriptor:
		return fmt.Sprintf("%s,%s=%d", domain, k.rule(), k.number)
	}
	return fmt.Sprintf("10.%d.%d.7", k.number/256, k.number%256)
}

// String returns the stored key.
func (k key) String() string { return k.policy.name + ":" + k.name() }

// generation is how long a key is in use. That is enough to exhaust about half of them.
const generation = 3 * time.Second

// keyAt returns a key of a policy that is in use at a time.
func (p *plan) keyAt(d dice, of policy, at time.Duration) key {
	number := int(at / generation)
	if of == site { // only rules lead to it
		return key{of, pick(d, byHeader, byDescriptor), number}
	}
	if of.name == hot { // one at a time, or it would not be hot
		return key{of, family((p.seed + uint64(number)) % uint64(families)), number}
	}
	if number > 0 && d.oneIn(6) {
		number = d.IntN(number)
	}
	return key{of, family((p.seed + uint64(number+d.IntN(2))) % uint64(families)), number}
}

// startTraffic starts the callers: two that stay with one node, one for each sidecar, and the Go clients.
func (s *system) startTraffic() (stop func()) {
	d := newDice(s.plan.seed, 1)
	for i := range 2 {
		s.addCaller(fmt.Sprint("app", i+1), pick(d, s.members()...))
	}
	s.addCaller("roamer", s.members()...)
	for _, n := range s.sidecars {
		s.addCaller("beside-"+n.Name, n).hot = true
	}
	for i, g := range s.plan.goClients {
		c := s.addCaller(fmt.Sprint("go", i+1), s.shards[0]...)
		c.useGoClient(g)
		c.hot = g.borrow
	}
	stopped := make(chan struct{})
	var running sync.WaitGroup
	for i, c := range s.callers {
		running.Go(func() {
			d := newDice(s.plan.seed, uint64(10+i))
			for {
				select {
				case <-stopped:
					return
				case <-time.After(d.between(0, 100*time.Millisecond)):
					if s.history.now() >= time.Duration(s.lullUntil.Load()) {
						c.send(c.randomRequest(d))
					}
				}
			}
		})
	}
	return sync.OnceFunc(func() { close(stopped); running.Wait() })
}

func (c *caller) randomRequest(d dice) *request {
	p, now := c.system.plan, c.system.history.now()
	for {
		of := pick(d, slices.Concat(p.policies, []policy{throttle, incr, site})...)
		if c.hot && !d.oneIn(3) {
			of = p.policies[len(p.policies)-1]
		}
		r := &request{via: pick(d, c.frontEnds()...), node: pick(d, c.nodes...), cost: 1 + d.Int64N(3), keys: []key{p.keyAt(d, of, now)}}
		if of == site && c.goClient == nil {
			r.via = viaRule[r.keys[0].family]
		}
		if r.via.several {
			r.keys = append(r.keys, p.keyAt(d, pick(d, p.policies...), now))
		}
		if r.via.peeks {
			r.cost = 0
		}
		if (len(r.keys) == 1 || r.keys[0] != r.keys[1]) && !slices.ContainsFunc(r.keys, func(k key) bool { return !r.via.reaches(k, r.node) }) {
			return r
		}
	}
}

// hammer charges a few keys in turn, without a pause to speak of. The limit of their policy does not matter.
func (s *system) hammer(via *harness.Node, d time.Duration) {
	var callers sync.WaitGroup
	for i := range 4 {
		callers.Go(func() {
			c := s.newCaller(harness.Operator, via)
			defer c.close()
			for n, end := 0, time.Now().Add(d); time.Now().Before(end); n++ {
				c.send(&request{via: viaLimit, node: via, cost: 1, keys: []key{{s.plan.policies[0], byHeader, 100 + i + n/16*4}}})
				<-time.After(4 * time.Millisecond)
			}
		})
	}
	callers.Wait()
}

// flood sends pipelines on many connections at once. Their keys are not in the history.
func (s *system) flood(n *harness.Node) {
	conns := 160
	if isSidecar(n) { // its one connection commits 64 KiB at a time
		conns = 16
	}
	var clients sync.WaitGroup
	for i := range conns {
		clients.Go(func() {
			conn := s.Conn(harness.Operator, n.Addr())
			defer conn.Close()
			var pipeline [][]string
			for j := range 15 {
				pipeline = append(pipeline, []string{"THROTTLE", fmt.Sprint(i, ":", j, strings.Repeat("k", 4000)), "5", "1/s"})
			}
			var replies []any
			err := conn.Send(4*timeout, pipeline...)
			if err == nil {
				replies, err = conn.Receive(len(pipeline))
			}
			if got := fmt.Sprint(replies); s.plan.calm && strings.Count(got, "[1 5 4 ") != len(pipeline) {
				s.history.violate(needless, "the flood of %s gets %s, %v", n.Name, got, err)
			}
		})
	}
	clients.Wait()
}

// writeThenRead charges some keys at one node, and then reads them at another.
func (s *system) writeThenRead(writer, reader *harness.Node) {
	for i := range 4 { // with shards, one of them is likely to be on that of the nodes
		s.operators.Go(func() {
			c, keys := s.newCaller(harness.Operator, writer, reader), []key{{s.plan.policies[0], byHeader, 50 + i}}
			defer c.close()
			c.send(&request{via: viaLimit, node: writer, cost: 1, keys: keys})
			c.send(&request{via: viaPeek, node: reader, keys: keys})
		})
	}
}

// recovery is how long the system may take to serve again after the last fault.
const recovery = 20 * time.Second

// awaitService checks that all nodes become healthy, and that every caller gets decisions on each of its front ends.
func (s *system) awaitService() (resumed bool) {
	deadline := time.Now().Add(recovery)
	within := func(why func() string) bool {
		var last string
		if !testnet.Await(time.Until(deadline), func() bool { s.CheckAlive(); last = why(); return last == "" }) {
			s.history.violate(stuck, "%v after the last fault, %s", recovery, last)
		}
		return last == ""
	}
	for _, n := range s.Nodes {
		if !within(func() string { return s.unhealthy(n) }) {
			return false
		}
	}
	for i, c := range s.callers {
		for j, via := range c.frontEnds() {
			fresh := []key{{s.plan.policies[0], byHeader, 200 + i}, {s.plan.policies[0], byDescriptor, 200 + i}, {throttle, byHeader, 200 + i}, {incr, byHeader, 200 + i}}
			reached := slices.IndexFunc(fresh, func(k key) bool { return via.reaches(k, c.nodes[0]) })
			if reached < 0 { // a sidecar has no Redis commands
				continue
			}
			if !within(func() string {
				r := &request{via: via, node: c.nodes[j%len(c.nodes)], keys: fresh[reached : reached+1], cost: 1}
				if via.peeks {
					r.cost = 0
				}
				c.send(r)
				if r.decided() {
					return ""
				}
				return fmt.Sprint("there is no decision: ", r)
			}) {
				return false
			}
		}
	}
	return true
}

// unhealthy says what `stint status` holds against a node, apart from what the plan has caused for good.
func (s *system) unhealthy(n *harness.Node) string {
	for _, p := range problems(n) {
		gone := p.Name == "shard_removed" && slices.Contains(s.moving, "REMOVE")
		stepped := p.Name == "clock" && s.plan.stepsClocks()
		// A rule may come before its policy, and the report outlasts recovery. The invariant orphaned judges each such miss.
		missed := p.Name == "unknown_policy" && s.plan.piecemeal
		unrecorded := p.Name == "usage_gap" && (!s.history.isCalm() || s.plan.stepsClocks()) // checkBudgetGaps judges each
		if !gone && !stepped && !missed && !unrecorded {
			return fmt.Sprintf("%s reports: %v", n.Name, p)
		}
	}
	return ""
}

// readAll has the callers return their loans, and then reads every key.
func (s *system) readAll() {
	for _, c := range s.callers {
		c.close()
	}
	for _, n := range s.sidecars {
		n.Stop()
	}
	n := s.shards[0][0]
	c := s.newCaller(harness.Operator, n)
	defer c.close()
	for _, k := range s.history.keys() {
		r := &request{via: viaPeek, node: n, keys: []key{k}, final: true}
		switch k.policy {
		case throttle:
			r.via = viaThrottle
		case incr:
			r.via = viaIncr
		}
		c.send(r)
		if !r.decided() {
			s.history.violate(stuck, "a healthy system makes no decision: %v", r)
		}
	}
}

// checkAbsoluteTimes sets a key through every node that expires in a minute by the wall clock, as limiter scripts do.
func (s *system) checkAbsoluteTimes() {
	for _, n := range s.members() {
		var ttl any
		if !testnet.Await(3*time.Second, func() bool { // clusters compare their clocks once a second
			_, _ = n.Do("SET", n.Name, "1", "PXAT", fmt.Sprint(time.Now().Add(time.Minute).UnixMilli()))
			ttl, _ = n.Do("TTL", n.Name)
			return ttl == int64(60)
		}) {
			s.history.violate(mistimed, "through %s, the key has a TTL of %v instead of 60", n.Name, ttl)
		}
	}
}

// compareStates checks that the nodes of each shard come to one state.
func (s *system) compareStates() {
	for _, g := range s.shards {
		var hashes []string
		if len(g) > 1 && !testnet.Await(recovery, func() bool {
			hashes = nil
			for _, n := range g {
				hashes = append(hashes, n.Info("RAFT", "INFO")["state_hash"])
			}
			return hashes[0] != "" && len(slices.Compact(slices.Clone(hashes))) == 1
		}) {
			s.history.violate(diverged, "%v have the hashes %v", g.Names(), hashes)
		}
	}
}
