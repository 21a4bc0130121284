package cluster

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/engine/store"
)

// faultyCalls changes what happens to rpc.KindCounts on its way to node n1.
type faultyCalls struct {
	Calls
	hangs *atomic.Bool // n1 never answers
}

func (c faultyCalls) Call(ctx context.Context, addr, to string, kind uint8, payload []byte) ([]byte, error) {
	if kind == rpc.KindCounts && identity.NodeName(to) == "n1" && c.hangs.Load() {
		<-ctx.Done()
		return nil, port.ErrLost
	}
	return c.Calls.Call(ctx, addr, to, kind, payload)
}

// TestEveryNodeIsAskedWhatItHasCounted has each of three nodes refuse the same key, one after the other as the
// leader, and asks each node for all of it.
func TestEveryNodeIsAskedWhatItHasCounted(t *testing.T) {
	q := store.Query{Policies: true, Top: 10, Denied: true, Refusals: 10, Key: []byte("k")}
	summary := func(t *testing.T, g *Group) (s string) {
		byName := map[string]string{}
		for _, n := range g.AskNodes(t.Context(), q) {
			if n.Err != nil {
				byName[n.Node] = n.Err.Error()
				continue
			}
			if len(n.Top) != 1 || len(n.Refusals) != 1 {
				t.Fatalf("%s has counted %+v", n.Node, n)
			}
			byName[n.Node] = fmt.Sprint(n.Top[0].Estimate, n.Refusals[0].Refused, n.Unnamed[1])
		}
		return fmt.Sprint(byName)
	}
	synctest.Test(t, func(t *testing.T) {
		var hangs atomic.Bool
		s := newSim(t, 3, 0, func(_ int, c *Config) { c.calls = faultyCalls{c.calls, &hangs} })
		defer s.stop()
		s.leader()
		time.Sleep(time.Minute - time.Duration(time.Now().UnixNano())%time.Minute) // all is in one minute
		for i := range 3 {
			for s.leader() != i {
				_ = s.node(s.leader()).Transfer(s.nodes[i].name)
			}
			for range i + 1 {
				if got, o := do(s.node(i), "take k 2000000"); o != store.Decided {
					t.Fatal(got)
				}
			}
		}
		for i := range 3 {
			if got, want := summary(t, s.node(i)), "map[n0:1 1 1 n1:2 2 2 n2:3 3 3]"; got != want {
				t.Errorf("asked at node %d: %s, want %s", i, got, want)
			}
		}

		hangs.Store(true)
		begun := time.Now()
		for range 100 {
			if got, want := summary(t, s.node(0)), "map[n0:1 1 1 n1:the node does not answer n2:3 3 3]"; got != want {
				t.Errorf("with a node that hangs: %s, want %s", got, want)
			}
		}
		if took := time.Since(begun); took > 2*statsTimeout {
			t.Errorf("a node that hangs was waited for %v", took)
		}
		hangs.Store(false)
		time.Sleep(statsBackoff)
		s.halt(2)
		if got, want := summary(t, s.node(0)), "map[n0:1 1 1 n1:2 2 2 n2:the node cannot be reached]"; got != want {
			t.Errorf("with a dead node: %s, want %s", got, want)
		}
		s.start(2)
	})
}
