//go:build unix

package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// actions are the faults and operator actions. Each adds its steps to a schedule, or returns false if the topology has
// no place for it. Their steps interleave, so a step must not rely on the state that the one before has left.
var actions = []func(*scheduler) bool{
	crash, crash, crashAll, restart, powerLoss, isolate, isolate, breakLink, breakLink, slowNetwork, depose, stepClock,
	override, block, block, transfer, snapshot, replaceNode, removeNode, removeRunningNode, moveSlots, moveSlots, moveSlots, flood,
}

// harmless are the actions in which nothing fails. Until a node is removed, every request can be decided.
var harmless = []func(*scheduler) bool{flood, flood, stepClock, override, block, transfer, snapshot, removeRunningNode}

// target is a node that is chosen when it is first needed, so that a plan can name a leader.
type target struct {
	shard, index int
	leader       bool // whoever leads the shard; index if nobody does
	node         *harness.Node
}

const sidecars = -1 // in place of a shard

// member returns a node that has state.
func (s *scheduler) member() *target {
	if len(s.shards) == 0 {
		return &target{}
	}
	shard := s.IntN(len(s.shards))
	return &target{shard: shard, index: s.IntN(s.shards[shard]), leader: s.oneIn(2)}
}

// replica returns a node of a group that survives its loss, or nil.
func (s *scheduler) replica() *target {
	if t := s.member(); len(s.shards) > 0 && s.shards[t.shard] >= 3 {
		return t
	}
	return nil
}

func (s *scheduler) anyNode() *target {
	if len(s.sidecars) > 0 && s.oneIn(4) {
		return &target{shard: sidecars, index: s.IntN(len(s.sidecars))}
	}
	return s.member()
}

func (t *target) String() string {
	switch {
	case t.shard == sidecars:
		return fmt.Sprint("sidecar", t.index+1)
	case t.leader:
		return fmt.Sprint("the leader of ", prefix(t.shard))
	}
	return fmt.Sprint(prefix(t.shard), t.index+1)
}

func (t *target) group(s *system) harness.Group {
	if t.shard == sidecars {
		return s.sidecars
	}
	return s.shards[t.shard]
}

func (t *target) in(s *system) *harness.Node {
	if t.node == nil && t.leader {
		t.node = t.group(s).Leader()
	}
	if t.node == nil {
		t.node = t.group(s)[t.index]
	}
	return t.node
}

func (t *target) start(s *system) { s.start(t.in(s)) }

func crash(s *scheduler) bool {
	t := s.anyNode()
	s.then(0, func(s *system) { t.in(s).Kill() }, "kill %v", t)
	s.then(s.outage(), t.start, "start it (%v)", t)
	return true
}

func crashAll(s *scheduler) bool {
	t := s.member()
	s.then(0, func(s *system) {
		for _, n := range t.group(s) {
			n.Kill()
		}
	}, "kill all of %s", prefix(t.shard))
	s.then(s.outage(), func(s *system) { s.start(t.group(s)...) }, "start all of %s", prefix(t.shard))
	return true
}

func restart(s *scheduler) bool {
	t := s.anyNode()
	s.then(0, func(s *system) { t.in(s).Stop() }, "stop %v", t)
	s.then(s.outage(), t.start, "start it (%v)", t)
	return true
}

// setFaults applies a fault in both directions between a node and other machines.
func (s *system) setFaults(n *harness.Node, others []string, f testnet.Fault) {
	for _, other := range others {
		if other != n.Name {
			s.SetFault(n.Name, other, f)
			s.SetFault(other, n.Name, f)
		}
	}
}

// powerLoss is a crash that closes no connection. The disk keeps what was written, as if it had all been synced.
func powerLoss(s *scheduler) bool {
	t := s.anyNode()
	s.then(0, func(s *system) { s.setFaults(t.in(s), s.machines(), testnet.Fault{Drop: true}); t.in(s).Kill() }, "%v disappears", t)
	s.then(s.outage(), func(s *system) { s.setFaults(t.in(s), s.machines(), testnet.Fault{}); t.start(s) }, "it is back (%v)", t)
	return true
}

func isolate(s *scheduler) bool {
	t, f := s.anyNode(), pick(s.dice, testnet.Fault{Drop: true}, testnet.Fault{Hold: true}, testnet.Fault{Refuse: true})
	from := pick(s.dice, "its group", "all nodes", "all machines")
	others := func(s *system) []string {
		return map[string][]string{"its group": t.group(s).Names(), "all nodes": harness.Group(s.Nodes).Names(), "all machines": s.machines()}[from]
	}
	s.then(0, func(s *system) { s.setFaults(t.in(s), others(s), f) }, "cut %v off from %s: %+v", t, from, f)
	s.then(s.outage(), func(s *system) { s.setFaults(t.in(s), others(s), testnet.Fault{}) }, "reconnect it (%v)", t)
	return true
}

// breakLink disturbs one direction between a node and one other machine, or all others.
func breakLink(s *scheduler) bool {
	t, outgoing, all, other := s.anyNode(), s.oneIn(2), s.oneIn(2), s.IntN(1000)
	f := pick(s.dice, testnet.Fault{Drop: true}, testnet.Fault{Hold: true}, testnet.Fault{Hold: true, RequestsOnly: true},
		testnet.Fault{Refuse: true}, testnet.Fault{Delay: s.between(time.Millisecond, 700*time.Millisecond)})
	set := func(f testnet.Fault) func(*system) {
		return func(s *system) {
			machines := s.machines()
			for i, m := range machines {
				switch {
				case !all && i != other%len(machines):
				case outgoing:
					s.SetFault(t.in(s).Name, m, f)
				default:
					s.SetFault(m, t.in(s).Name, f)
				}
			}
		}
	}
	s.then(0, set(f), "break links of %v (outgoing %t, all %t): %+v", t, outgoing, all, f)
	s.then(s.outage(), set(testnet.Fault{}), "mend them (%v)", t)
	return true
}

func slowNetwork(s *scheduler) bool {
	delay := s.between(time.Millisecond, 80*time.Millisecond)
	s.then(0, func(s *system) {
		for _, n := range s.Nodes {
			s.setFaults(n, harness.Group(s.Nodes).Names(), testnet.Fault{Delay: delay})
		}
	}, "delay traffic between nodes by %v", delay)
	s.then(s.outage(), func(s *system) { s.Heal() }, "heal the network")
	return true
}

// flood sends a node more than its shard can commit within the time for a decision. Virtual time stands still while a
// node computes, so it takes a slow network and long keys.
func flood(s *scheduler) bool {
	if (s.calm && s.once["transfer"]) || !s.first("flood") {
		return false
	}
	s.flooded = true
	t := s.anyNode()
	s.then(0, func(s *system) {
		for _, g := range s.shards {
			for _, n := range g {
				s.setFaults(n, g.Names(), testnet.Fault{Delay: 30 * time.Millisecond})
			}
		}
		s.operators.Go(func() { s.flood(t.in(s)) })
	}, "flood %v, on a slow network", t)
	return true
}

// depose has the followers replace a leader that still believes that it leads, and then lets it hear their old
// responses while it has a read to answer.
func depose(s *scheduler) bool {
	t := s.replica()
	if t == nil {
		return false
	}
	t.leader = true
	set := func(to, from testnet.Fault) func(*system) {
		return func(s *system) {
			for _, n := range t.group(s).Without(t.in(s)) {
				s.SetFault(t.in(s).Name, n.Name, to)
				s.SetFault(n.Name, t.in(s).Name, from)
			}
		}
	}
	held := testnet.Fault{Hold: true}
	if s.oneIn(2) { // otherwise the read waits behind a write that cannot commit
		s.then(0, func(s *system) { s.lullUntil.Store(int64(s.history.now() + 500*time.Millisecond)) }, "the callers pause")
	}
	s.then(10*time.Millisecond, set(testnet.Fault{}, held), "hold back responses to %v", t)
	s.then(s.between(100*time.Millisecond, 250*time.Millisecond), set(held, testnet.Fault{Hold: true, Refuse: true}), "its port seems closed")
	s.then(s.between(20*time.Millisecond, 100*time.Millisecond), func(s *system) { s.writeThenRead(t.group(s).Without(t.in(s))[0], t.in(s)) }, "write at another node, then read at that one")
	s.then(50*time.Millisecond, set(held, testnet.Fault{Refuse: true}), "the old responses arrive")
	s.then(s.outage(), set(testnet.Fault{}, testnet.Fault{}), "reconnect it (%v)", t)
	return true
}

// stepClock is for runs without moves: they rightly stall while the clocks of two shards differ.
func stepClock(s *scheduler) bool {
	if s.once["move"] {
		return false
	}
	s.once["clock"] = true
	t, by := s.anyNode(), pick(s.dice, -time.Hour, -2*time.Second, 2*time.Second, 10*time.Minute)
	all := s.oneIn(3) // as after a wrong answer of the time server that they share
	step := func(by time.Duration) func(*system) {
		return func(s *system) {
			for _, n := range t.group(s) {
				if all || n == t.in(s) {
					n.Clock.Step(by)
				}
			}
		}
	}
	s.then(0, step(by), "step the clock of %v by %v (its whole group: %t)", t, by, all)
	s.then(s.outage(), step(-by), "step it back (%v)", t)
	return true
}

// override raises the limit of a key that is in use.
func override(s *scheduler) bool {
	k, via := s.keyAt(s.dice, s.policies[0], s.at), s.member()
	s.then(0, func(s *system) { s.raiseLimit(via.in(s), k) }, "raise the limit of %v through %v", k, via)
	return true
}

// block blocks a key that is in use, or the network of one that is an address.
func block(s *scheduler) bool {
	k, via := s.keyAt(s.dice, pick(s.dice, s.policies[1:]...), s.at), s.member()
	if !s.first("block " + k.String()) {
		return false
	}
	lift := time.Duration(0)
	if s.oneIn(2) {
		lift = s.outage()
	}
	s.then(0, func(s *system) { s.block(via.in(s), k, lift) }, "block %v through %v, and unblock it after %v (0: never)", k, via, lift)
	return true
}

func transfer(s *scheduler) bool {
	via := s.replica()
	if via == nil || (s.calm && s.once["flood"]) { // on its slow network, an election may outlast the time for a decision
		return false
	}
	s.once["transfer"] = true
	command := []string{"RAFT", "TRANSFER"}
	if s.oneIn(2) {
		command = append(command, fmt.Sprint(prefix(via.shard), 1+s.IntN(s.shards[via.shard])))
	}
	s.then(0, func(s *system) { s.try(via.in(s), command...) }, "%v through %v", command, via)
	return true
}

func snapshot(s *scheduler) bool {
	if len(s.shards) == 0 {
		return false
	}
	t := s.member()
	s.then(0, func(s *system) { s.try(t.in(s), "RAFT", "SNAPSHOT") }, "snapshot on %v", t)
	return true
}

// replaceNode loses a disk. A group has one change of its members in a run, because a second could lose the quorum.
func replaceNode(s *scheduler) bool {
	t := s.replica()
	if t == nil || !s.first("members of "+prefix(t.shard)) {
		return false
	}
	s.then(0, func(s *system) { s.wipe(t.in(s)) }, "%v loses its disk", t)
	s.then(s.outage(), t.start, "start it empty (%v)", t)
	return true
}

func removeNode(s *scheduler) bool {
	t := s.replica()
	if t == nil || !s.first("members of "+prefix(t.shard)) {
		return false
	}
	s.then(0, func(s *system) {
		n := t.in(s)
		n.Stop()
		s.removed = append(s.removed, n)
		s.history.mayJoin(n)
		s.try(t.group(s).Without(n)[0], "RAFT", "SERVER", "REMOVE", n.Name)
	}, "stop and remove %v", t)
	s.then(s.outage(), func(s *system) { t.start(s); s.readmit(t.in(s)) }, "start it and add it again (%v)", t)
	return true
}

func removeRunningNode(s *scheduler) bool {
	t := s.replica()
	if t == nil || (s.calm && s.once["flood"]) || !s.first("members of "+prefix(t.shard)) {
		return false
	}
	s.once["transfer"] = true // if it leads
	away := s.between(time.Second, 4*time.Second)
	s.then(0, func(s *system) { s.remove(t.in(s), t.group(s).Without(t.in(s))[0], away) }, "remove %v while it runs, and add it again after %v", t, away)
	return true
}

// moveSlots spreads the slots, or removes the last shard if they are spread. A fault often hits in the middle.
func moveSlots(s *scheduler) bool {
	if !s.sharded() || s.once["clock"] || !s.first("move") {
		return false
	}
	command, via := []string{"SHARDS", "REBALANCE"}, &target{index: s.IntN(s.shards[0])}
	if s.rebalance {
		command = []string{"SHARDS", "REMOVE", fmt.Sprint(len(s.shards))}
	}
	s.addsShard = !s.rebalance && s.oneIn(2)
	if s.addsShard {
		s.then(0, (*system).addLastShard, "add the last shard")
	}
	s.then(0, func(s *system) { s.move(via.in(s), slices.Concat(command, []string{"TOKEN", "sim"})) }, "%v through %v", command, via)
	if !s.oneIn(3) {
		s.at += s.between(0, 300*time.Millisecond)
		pick(s.dice, crash, crashAll, powerLoss, isolate, breakLink, slowNetwork)(s)
	}
	return true
}
