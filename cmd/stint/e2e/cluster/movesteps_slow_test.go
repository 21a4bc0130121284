//go:build unix && slow && stintbugs

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// moveStep is a point at which a leader can be stopped: see reach in package cluster.
type moveStep struct {
	name     string
	onTarget bool
}

var moveSteps = []moveStep{
	{name: "seal"},
	{name: "copied", onTarget: true}, // the source has no confirmation yet
	{name: "copy"},
	{name: "owned", onTarget: true}, // likewise
	{name: "own"},
	{name: "drop"},
}

// move is two shards of which one is about to give a slot to the other.
type move struct {
	*sharded
	source, target int
	plan           plan
	tag            string // of the slot
}

// startMove prepares a move to shard 2, or back from there. The target's clock is slow by lag.
func (b *testbed) startMove(size int, back bool, lag time.Duration) *move {
	b.T.Helper()
	m := &move{source: 1, target: 2, plan: rebalance, tag: tagOf(movingSlot)}
	if back {
		m.source, m.target, m.plan = 2, 1, removal(2)
	}
	b.T.Setenv(stepsEnv, testnet.TempDir(b.T))
	m.sharded = b.startShards([]int{size, size}, func(shard int, n *node) {
		if err := os.Mkdir(stepFile(n, ""), 0o700); err != nil {
			b.T.Fatal(err)
		}
		if shard == m.target {
			n.Clock.Step(-lag)
		}
	})
	if back {
		m.finish(m.nodes[0], rebalance)
	}
	return m
}

const stepsEnv = "STINT_TEST_STEPS"

func stepFile(n *node, name string) string { return filepath.Join(os.Getenv(stepsEnv), n.Name, name) }

// arm makes the next node of a shard that reaches a step stop there.
func (c *cluster) arm(step string) {
	for _, n := range c.nodes {
		if err := os.WriteFile(stepFile(n, step), nil, 0o600); err != nil {
			c.T.Fatal(err)
		}
	}
}

// stoppedAt returns the node that has stopped at a step, or nil. No other will.
func (c *cluster) stoppedAt(step string) *node {
	for _, n := range c.nodes {
		if _, err := os.Stat(stepFile(n, step+".reached")); err == nil {
			for _, other := range c.nodes {
				_ = os.Remove(stepFile(other, step))
			}
			return n
		}
	}
	return nil
}

func (c *cluster) awaitStop(step string) (stopped *node) {
	c.T.Helper()
	c.Eventually("a leader reaches the step "+step, func() bool { stopped = c.stoppedAt(step); return stopped != nil })
	return stopped
}

// release lets the node go on from a step.
func release(n *node, step string) { _ = os.Remove(stepFile(n, step+".reached")) }

// runTo starts the plan, and returns the node that has stopped at a step of the move of m.tag's slot.
func (m *move) runTo(step moveStep) *node {
	m.T.Helper()
	source := m.shard(m.source)
	source.arm("seal")
	var sealer *node
	m.poll(m.nodes[0], m.plan, func(any) bool { sealer = source.stoppedAt("seal"); return sealer != nil })
	m.Eventually("the slot is among those sealed first", func() bool { return m.owners(m.shard(m.target).nodes[0])[movingSlot] == m.target })
	if step.name == "seal" {
		return sealer
	}
	on := source
	if step.onTarget {
		on = m.shard(m.target)
	}
	on.arm(step.name)
	release(sealer, "seal")
	return on.awaitStop(step.name)
}

// ballast is enough for a slot to be copied in several parts.
func ballast(tag string) (keys []string, value func(key string) string) {
	for i := range 24 {
		keys = append(keys, fmt.Sprint(tag, "ballast-", i))
	}
	return keys, func(key string) string { return strings.Repeat(key, 64<<10/len(key)) }
}

// moveFault is something that happens to a leader.
type moveFault struct {
	name string
	hit  func(m *move, own *cluster, leader *node)
	late bool // if it is the one that has stopped, it goes on only after its successor has finished the move
}

var moveFaults = []moveFault{
	{name: "killed", hit: func(_ *move, _ *cluster, leader *node) { leader.Kill() }},
	{name: "cut-off", hit: func(m *move, _ *cluster, leader *node) { m.Isolate(leader.Name, m.nodes.Names()...) }},
	// It still reaches the other shard, and is reached from there.
	{name: "deposed", late: true, hit: func(m *move, own *cluster, leader *node) { m.Isolate(leader.Name, own.nodes.Names()...) }},
}

// suffer makes the move under load, with a fault at a step, and says what was wrong.
func (m *move) suffer(step moveStep, onTarget bool, fault moveFault) (wrong []string) {
	keys, content := ballast(m.tag)
	for _, key := range keys {
		m.nodes[0].Must("SET", key, content(key))
	}
	tr := startTraffic(m.sharded, edges...)
	tr.flow(5)
	stopped := m.runTo(step)
	tr.flow(1)
	own := m.shard(m.source)
	if onTarget {
		own = m.shard(m.target)
	}
	victim := stopped
	if onTarget != step.onTarget {
		victim = own.nodes.AwaitLeader()
	}
	fault.hit(m, own, victim)
	if _, err := os.Stat(stepFile(stopped, step.name+".reached")); err != nil {
		m.T.Fatalf("the fault has missed the step: %v", err)
	}
	if !fault.late || victim != stopped {
		release(stopped, step.name)
	}

	// The move ends without the victim.
	own.nodes.AwaitLeader(victim)
	first := m.shard(1)
	m.finish(first.nodes.Without(victim)[0], m.plan)
	tr.flow(1)
	release(stopped, step.name)
	tr.flow(1)
	m.repair()
	tr.flow(5)

	remaining := m.nodes
	if m.target == 1 {
		remaining = first.nodes
	}
	wrong = tr.check(remaining...)
	for _, key := range keys {
		if got, _ := first.nodes[0].Must("GET", key).(string); got != content(key) {
			wrong = append(wrong, fmt.Sprintf("%s has %d bytes that are not those stored", key, len(got)))
		}
	}
	for _, n := range remaining {
		m.Eventually("node "+n.Name+" knows the new owner", func() bool { return m.owners(n)[movingSlot] == m.target })
	}
	for _, tag := range edges { // the hash has the latest time, which a leader may have advanced without an entry
		first.nodes[0].Must("INCR", tag+"last")
	}
	first.converged()
	m.shard(m.target).converged()
	return wrong
}

// TestTheTargetWaitsForTheSourcesTime: a key's time never goes backwards.
func TestTheTargetWaitsForTheSourcesTime(t *testing.T) {
	for _, back := range []bool{false, true} {
		simulate(t, func(t *testing.T, b *testbed) {
			if twice := b.startMove(1, back, 0).grantsAWindowTwice(); twice != "" {
				t.Errorf("to the first shard: %t: %s", back, twice)
			}
		})
	}
}

// grantsAWindowTwice moves a key just after its window has begun, to a shard whose clock stands 20 ms earlier until it
// decides on the key, or for 1.5 s. Such a decision would put the count into the window before, which then ends.
func (m *move) grantsAWindowTwice() (wrong string) {
	const limit = 5
	source, target := m.shard(m.source), m.shard(m.target)
	border := time.Now().Truncate(time.Hour).Add(2 * time.Hour)
	before, after := border.Add(-10*time.Millisecond).UnixNano(), border.Add(10*time.Millisecond).UnixNano()
	take, granted := []string{"WINDOW", m.tag + "quota", fmt.Sprint(limit), "1h", "1", "FIXED"}, int64(0)
	count := func(reply any) { n, _ := at(0)(reply); granted += n }
	target.clock(before)
	source.clock(after)
	count(source.nodes[0].Must(take...))
	release(m.runTo(moveSteps[0]), "seal")
	testnet.Await(3*decisionTimeout, func() bool { reply, err := target.nodes[0].Do(take...); count(reply); return err == nil })
	target.clock(after)
	m.finish(m.nodes[0], m.plan)
	for range limit {
		count(target.nodes[0].Must(take...))
	}
	if granted != limit {
		return fmt.Sprintf("a window of %d has granted %d", limit, granted)
	}
	return ""
}
