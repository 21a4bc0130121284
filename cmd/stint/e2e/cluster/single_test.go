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

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/embedded"
)

// The load on a single node: so many connections, each of which sends so many
// pipelines of 1 to deepest commands in a round.
const (
	connections = 6
	pipelines   = 40
	deepest     = 6
)

// startSingle starts a node that is no cluster.
func (b *testbed) startSingle(durability embedded.Durability) *node {
	b.T.Helper()
	n := b.Add("n1")
	n.Config.Durability, n.Config.EnableDebugCommand = durability, true
	n.Args = []string{"--event-loops=3"} // of a process
	n.Start()
	return n
}

// newGroupOn makes a group on a single node, whose clock stands from then on or runs. If
// it runs, units come back, windows end and leases run out all the time.
func newGroupOn(n *node, name string, frozen bool) *group {
	at, window, ttl := "REAL", 20*time.Millisecond, 7*time.Millisecond
	if frozen {
		at, window, ttl = strconv.FormatInt(time.Now().UnixNano(), 10), time.Hour, time.Hour
	}
	n.Must("DEBUG", "CLOCK", at)
	stamp, _ := n.Must("DEBUG", "STAMP").(int64)
	units := subject{capacity: 40, count: 2000, period: int64(time.Second)}
	g, define := newGroup(name, stamp-int64(time.Second), frozen, units, int64(window), int64(ttl))
	n.Must(define...)
	return g
}

// together runs clients at the same time, with a source of chance each.
func together(clients int, r *rand.Rand, do func(id int, r *rand.Rand)) {
	var wg sync.WaitGroup
	for id := range clients {
		r := fork(r)
		wg.Go(func() { do(id, r) })
	}
	wg.Wait()
}

// pipelines is one connection. Where the clock runs, the time is asked for behind each
// command; where it stands once, so that the server sees the keys of several
// commands ahead.
func (h *history) pipelines(t *testing.T, id int, w *harness.Conn, g *group, r *rand.Rand) {
	defer w.Close()
	place := 0
	for range pipelines {
		var ops []porcupine.Operation
		var commands [][]string
		for k := range 1 + r.IntN(deepest) {
			in := g.choose(r)
			ops = append(ops, porcupine.Operation{ClientId: id, Input: queued{in, id, place + k}, Metadata: w.Addr()})
			commands = append(commands, in.command())
			if !g.frozen {
				commands = append(commands, []string{"DEBUG", "STAMP"})
			}
		}
		place += len(ops)
		if g.frozen {
			commands = append(commands, []string{"DEBUG", "STAMP"})
		}
		before := h.now()
		replies, o, err := exchange(w, patience, commands...)
		after := h.now()
		if o != harness.Decided {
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
	simulate(t, func(t *testing.T, b *testbed) {
		n := b.startSingle(embedded.DurabilityNone)
		dir := t.TempDir() // nothing of it is worth keeping
		r := seeded(t)
		for i := range 20 {
			clients := connections
			if i == 0 {
				clients = 1
			}
			h := newHistory()
			g := newGroupOn(n, fmt.Sprintf("one-by-one-%d", i), true)
			together(clients, r, func(id int, r *rand.Rand) {
				w := b.connect(n)
				defer w.Close()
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
	})
}

// oneByOne does what LIMITALL does with a LIMIT for each, and notes it as if it were one.
func (h *history) oneByOne(t *testing.T, id int, w *harness.Conn, all limitAll) {
	op := porcupine.Operation{ClientId: id, Input: all, Call: h.now(), Metadata: w.Addr()}
	var r result
	for _, v := range []verb{peek, take} {
		r = result{}
		refused := false
		for _, c := range all {
			c.verb = v
			replies, _, err := exchange(w, patience, c.command(), []string{"DEBUG", "STAMP"})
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
