//go:build unix

package cluster

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// The load on a single node: so many connections, each of which sends so many
// pipelines of 1 to deepest commands in a round.
const (
	connections = 6
	pipelines   = 40
	deepest     = 6
)

// TestOneNodeDecidesInOneOrder is the proof that LIMITALL is one decision on a single
// node too, whose event loops run at the same time: all that connections were
// answered about some keys is what one command after the other would have given.
func TestOneNodeDecidesInOneOrder(t *testing.T) {
	for _, durability := range []string{"none", "interval"} {
		t.Run(durability, func(t *testing.T) {
			n := startSingle(t, "--durability", durability)
			c := &cluster{t: t} // for what a failed test keeps
			seed := rand.Uint64()
			t.Logf("seed %d", seed)
			r := rand.New(rand.NewPCG(seed, 0))
			for i := range singleRounds {
				h := newHistory()
				g := n.newGroup(fmt.Sprintf("%s-%d", durability, i), i%2 == 0)
				together(connections, r, func(id int, r *rand.Rand) { h.pipelines(t, id, n.addr, g, r) })
				for _, w := range h.violations("single", c.keep) {
					t.Error(w)
				}
				if t.Failed() {
					return
				}
			}
		})
	}
}

// startSingle starts a node that is no cluster, with several event loops.
func startSingle(t testing.TB, args ...string) *node {
	t.Helper()
	n := &node{t: t, name: "n1", program: mustProgram(t), dir: t.TempDir(), addr: freeAddr(t)}
	n.startAlone(append(args, "--event-loops", "3")...)
	t.Cleanup(func() {
		n.kill()
		if t.Failed() {
			t.Logf("the log of the server:\n%s", tail(n.text()))
		}
	})
	eventually(t, patience, "the server answers", func() bool { _, err := n.ask("PING"); return err == nil })
	return n
}

// newGroup makes a group on a single node, whose clock stands from then on or runs. If
// it runs, units come back, windows end and leases run out all the time.
func (n *node) newGroup(name string, frozen bool) *group {
	n.t.Helper()
	must := func(args ...string) any {
		v, err := n.ask(args...)
		if err != nil {
			n.t.Fatalf("%q: %v", args, err)
		}
		return v
	}
	at, window, ttl := "REAL", 20*time.Millisecond, 7*time.Millisecond
	if frozen {
		at, window, ttl = strconv.FormatInt(time.Now().UnixNano(), 10), time.Hour, time.Hour
	}
	must("DEBUG", "CLOCK", at)
	stamp, _ := must("DEBUG", "STAMP").(int64)
	units := subject{capacity: 40, count: 2000, period: int64(time.Second)}
	g, define := newGroup(name, stamp-int64(time.Second), frozen, units, int64(window), int64(ttl))
	must(define...)
	return g
}

// together runs clients at the same time, with a source of chance each.
func together(clients int, r *rand.Rand, do func(id int, r *rand.Rand)) {
	var wg sync.WaitGroup
	for id := range clients {
		seed := r.Uint64()
		wg.Go(func() { do(id, rand.New(rand.NewPCG(seed, 1))) })
	}
	wg.Wait()
}

// pipelines is one connection. Where the clock runs, the time is asked for behind each
// command; where it stands once, so that the server sees the keys of several
// commands ahead.
func (h *history) pipelines(t *testing.T, id int, addr string, g *group, r *rand.Rand) {
	w := &wire{addr: addr}
	defer w.close()
	place := 0
	for range pipelines {
		var ops []porcupine.Operation
		var commands [][]string
		for k := range 1 + r.IntN(deepest) {
			in := g.choose(r)
			ops = append(ops, porcupine.Operation{ClientId: id, Input: queued{in, id, place + k}, Metadata: addr})
			if commands = append(commands, in.command()); !g.frozen {
				commands = append(commands, []string{"DEBUG", "STAMP"})
			}
		}
		place += len(ops)
		if g.frozen {
			commands = append(commands, []string{"DEBUG", "STAMP"})
		}
		before := h.now()
		replies, o, err := w.do(patience, commands...)
		after := h.now()
		if o != decided {
			t.Errorf("a pipeline is not answered: %v", err)
			return
		}
		for k := range ops {
			pair := []any{replies[k], replies[len(replies)-1]}
			if !g.frozen {
				pair = replies[2*k : 2*k+2]
			}
			got, ok := ops[k].Input.(queued).parse(pair)
			if !ok {
				t.Errorf("%q: unexpected replies %v", ops[k].Input.(queued).command(), pair)
				return
			}
			ops[k].Output, ops[k].Call, ops[k].Return = got, before, after
		}
		h.mu.Lock()
		h.ops = append(h.ops, ops...)
		h.mu.Unlock()
	}
}

// queued is an input that was sent in a pipeline: those of a connection are decided
// in order.
type queued struct {
	input
	connection int
	place      int // among all of the connection
}

func (q queued) part() (string, porcupine.Model) {
	name, _ := q.input.part()
	return name, queuedModel
}

// queuedState is a group's, and how many inputs of each connection were decided.
type queuedState struct {
	done  [connections]int
	group any
}

var queuedModel = porcupine.Model{
	Partition: byKey,
	Init:      func() any { return queuedState{group: groupModel.Init()} },
	Step: func(state, in, out any) (ok bool, next any) {
		s, q := state.(queuedState), in.(queued)
		if s.done[q.connection] != q.place {
			return false, s
		}
		s.done[q.connection]++
		ok, s.group = groupModel.Step(s.group, q.input, out)
		return ok, s
	},
	DescribeOperation: describe,
}

// TestLimitsTakenOneByOneAreFound shows that the check finds what LIMITALL is there to
// prevent: clients that look at each limit, then take from each, and call it one
// decision. One client alone may do so.
func TestLimitsTakenOneByOneAreFound(t *testing.T) {
	n := startSingle(t, "--durability", "none")
	dir := t.TempDir() // nothing of it is worth keeping
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	for i := range 20 {
		clients := connections
		if i == 0 {
			clients = 1
		}
		h := newHistory()
		g := n.newGroup(fmt.Sprintf("one-by-one-%d", i), true)
		together(clients, r, func(id int, r *rand.Rand) {
			w := &wire{addr: n.addr}
			defer w.close()
			for range pipelines {
				if all, ok := g.choose(r).(limitAll); ok {
					h.oneByOne(t, id, w, all)
				} else {
					h.do(id, w, call{g.members[r.IntN(members)], give, 1 + r.Int64N(maxCost)})
				}
			}
		})
		wrong := h.violations("single", func() string { return dir })
		if len(wrong) > 0 && i == 0 {
			t.Fatalf("one client alone: %s", wrong[0])
		}
		if len(wrong) > 0 {
			return
		}
	}
	t.Error("limits taken one by one pass for one decision")
}

// oneByOne does what LIMITALL does with a LIMIT for each, and notes it as if it were one.
func (h *history) oneByOne(t *testing.T, id int, w *wire, all limitAll) {
	op := porcupine.Operation{ClientId: id, Input: all, Call: h.now(), Metadata: w.addr}
	var r result
	for _, v := range []verb{peek, take} {
		r = result{}
		refused := false
		for _, c := range all {
			c.verb = v
			replies, _, err := w.do(patience, c.command(), []string{"DEBUG", "STAMP"})
			one, ok := c.parse(replies)
			if !ok {
				t.Errorf("%q: %v, %v", c.command(), replies, err)
				return
			}
			r.known, r.stamp, r.each = true, one.stamp, append(r.each, one.five)
			refused = refused || one.five[0] == 0
		}
		if refused {
			break
		}
	}
	op.Output, op.Return = r, h.now()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, op)
}
