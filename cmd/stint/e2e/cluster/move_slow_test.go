//go:build unix && slow

package cluster

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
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

// startMove prepares a move to shard 2, or back from there. env has more variables for the nodes of a shard.
func startMove(t *testing.T, size int, back bool, env func(target bool) []string) *move {
	t.Helper()
	m := &move{source: 1, target: 2, plan: rebalance, tag: tagOf(movingSlot)}
	if back {
		m.source, m.target, m.plan = 2, 1, removal(2)
	}
	m.sharded = startShards(t, buggyProgram(t), []int{size, size}, func(shard int, n *node) {
		if err := os.MkdirAll(n.stepFile(""), 0o700); err != nil {
			t.Fatal(err)
		}
		n.env = append(env(shard == m.target), "STINT_TEST_STEPS="+n.dir+"-steps")
	})
	if back {
		m.finish(m.nodes()[0], rebalance)
	}
	return m
}

func (n *node) stepFile(name string) string { return filepath.Join(n.dir+"-steps", n.name, name) }

// arm makes the next node of a shard that reaches a step stop there.
func (c *cluster) arm(step string) {
	for _, n := range c.nodes {
		if err := os.WriteFile(n.stepFile(step), nil, 0o600); err != nil {
			c.t.Fatal(err)
		}
	}
}

// stoppedAt returns the node that has stopped at a step, or nil. No other will.
func (c *cluster) stoppedAt(step string) *node {
	for _, n := range c.nodes {
		if _, err := os.Stat(n.stepFile(step + ".reached")); err == nil {
			for _, other := range c.nodes {
				_ = os.Remove(other.stepFile(step))
			}
			return n
		}
	}
	return nil
}

func (c *cluster) awaitStop(step string) (stopped *node) {
	c.t.Helper()
	eventually(c.t, patience, "a leader reaches the step "+step, func() bool { c.upright(); stopped = c.stoppedAt(step); return stopped != nil })
	return stopped
}

// release lets the node go on from a step.
func (n *node) release(step string) { _ = os.Remove(n.stepFile(step + ".reached")) }

// runTo starts the plan, and returns the node that has stopped at a step of the move of m.tag's slot.
func (m *move) runTo(step moveStep) *node {
	m.t.Helper()
	source := m.shard(m.source)
	source.arm("seal")
	var sealer *node
	m.poll(m.nodes()[0], m.plan, func(any) bool { sealer = source.stoppedAt("seal"); return sealer != nil })
	eventually(m.t, patience, "the slot is among those sealed first", func() bool { return m.owners(m.shard(m.target).nodes[0])[movingSlot] == m.target })
	if step.name == "seal" {
		return sealer
	}
	on := source
	if step.onTarget {
		on = m.shard(m.target)
	}
	on.arm(step.name)
	sealer.release("seal")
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
	{name: "killed", hit: func(_ *move, _ *cluster, leader *node) { leader.kill() }},
	{name: "cut-off", hit: func(m *move, _ *cluster, leader *node) { m.mesh.isolate(leader.name, names(m.nodes())...) }},
	// It still reaches the other shard, and is reached from there.
	{name: "deposed", late: true, hit: func(m *move, own *cluster, leader *node) { m.mesh.isolate(leader.name, own.names()...) }},
}

// behind makes the target's clock slow, by less than what prevents a move.
func behind(target bool) []string {
	if target {
		return []string{"STINT_TEST_CLOCK_OFFSET=-40ms"}
	}
	return nil
}

// TestMovesAreLinearizable stops a move at each step, lets a fault hit either leader there, and checks what clients of
// all nodes were told about every type of value.
func TestMovesAreLinearizable(t *testing.T) {
	turn := rand.IntN(2) // directions alternate, so each step and leader gets both
	for _, step := range moveSteps {
		for _, victim := range []string{"source", "target"} {
			for _, fault := range moveFaults {
				turn++
				back := turn%2 == 0
				t.Run(step.name+"/"+victim+"-"+fault.name, func(t *testing.T) {
					t.Parallel()
					t.Logf("to the first shard: %t", back)
					for _, w := range startMove(t, 3, back, behind).suffer(step, victim == "target", fault) {
						t.Error(w)
					}
				})
			}
		}
	}
}

// suffer makes the move under load, with a fault at a step, and says what was wrong.
func (m *move) suffer(step moveStep, onTarget bool, fault moveFault) (wrong []string) {
	t := m.t
	keys, content := ballast(m.tag)
	for _, key := range keys {
		m.nodes()[0].insist("SET", key, content(key))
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
		victim = own.mustLeader()
	}
	fault.hit(m, own, victim)
	if _, err := os.Stat(stopped.stepFile(step.name + ".reached")); err != nil {
		t.Fatalf("the fault has missed the step: %v", err)
	}
	if !fault.late || victim != stopped {
		stopped.release(step.name)
	}

	// The move ends without the victim.
	own.mustLeader(victim)
	first := m.shard(1)
	m.finish(first.followers(victim)[0], m.plan)
	tr.flow(1)
	stopped.release(step.name)
	tr.flow(1)
	m.repair()
	tr.flow(5)

	remaining := m.nodes()
	if m.target == 1 {
		remaining = first.nodes
	}
	wrong = tr.check(remaining...)
	for _, key := range keys {
		if got, _ := first.nodes[0].insist("GET", key).(string); got != content(key) {
			wrong = append(wrong, fmt.Sprintf("%s has %d bytes that are not those stored", key, len(got)))
		}
	}
	for _, n := range remaining {
		eventually(t, patience, "node "+n.name+" knows the new owner", func() bool { return m.owners(n)[movingSlot] == m.target })
	}
	for _, tag := range edges { // the hash has the latest time, which a leader may have advanced without an entry
		first.nodes[0].insist("INCR", tag+"last")
	}
	first.converged()
	m.shard(m.target).converged()
	return wrong
}

// TestTheTargetWaitsForTheSourcesTime: a key's time never goes backwards.
func TestTheTargetWaitsForTheSourcesTime(t *testing.T) {
	for _, back := range []bool{false, true} {
		if twice := startMove(t, 1, back, func(bool) []string { return nil }).grantsAWindowTwice(3 * decisionTimeout); twice != "" {
			t.Error(twice)
		}
	}
}

// grantsAWindowTwice moves a key just after its window has begun, to a shard whose clock stands 20 ms earlier until it
// decides on the key, or for so long. Such a decision would put the count into the window before, which then ends.
func (m *move) grantsAWindowTwice(wait time.Duration) (wrong string) {
	const limit = 5
	source, target := m.shard(m.source), m.shard(m.target)
	border := time.Now().Truncate(time.Hour).Add(2 * time.Hour)
	before, after := border.Add(-10*time.Millisecond).UnixNano(), border.Add(10*time.Millisecond).UnixNano()
	take, granted := []string{"WINDOW", m.tag + "quota", fmt.Sprint(limit), "1h", "1", "FIXED"}, int64(0)
	count := func(reply any) { n, _ := at(0)(reply); granted += n }
	target.clock(before)
	source.clock(after)
	count(source.nodes[0].insist(take...))
	m.runTo(moveSteps[0]).release("seal")
	await(wait, func() bool { reply, err := target.nodes[0].ask(take...); count(reply); return err == nil })
	target.clock(after)
	m.finish(m.nodes()[0], m.plan)
	for range limit {
		count(target.nodes[0].insist(take...))
	}
	if granted != limit {
		return fmt.Sprintf("a window of %d has granted %d", limit, granted)
	}
	return ""
}

// TestSeededBugsOfMovesAreFound shows that the two tests above find what they are there for.
func TestSeededBugsOfMovesAreFound(t *testing.T) {
	with := func(bug string) func(bool) []string {
		return func(bool) []string { return []string{"STINT_TEST_BUG=" + bug} }
	}
	t.Run("noseal", func(t *testing.T) {
		m := startMove(t, 3, false, with("noseal"))
		m.shard(1).kept = t.TempDir() // the histories are expected to be wrong
		own := moveSteps[slices.IndexFunc(moveSteps, func(s moveStep) bool { return s.name == "own" })]
		wrong := m.suffer(own, true, moveFaults[0])
		i := slices.IndexFunc(wrong, func(w string) bool { return strings.Contains(w, "no order of its") })
		if i < 0 {
			t.Fatalf("a server without seals passes: %q", wrong)
		}
		t.Logf("found in %d keys: %s", len(wrong), wrong[i])
	})
	t.Run("noclockwait", func(t *testing.T) {
		wrong := startMove(t, 1, false, with("noclockwait")).grantsAWindowTwice(patience)
		if wrong == "" {
			t.Fatal("a target that does not wait passes")
		}
		t.Log("found: " + wrong)
	})
}
