package cluster

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/rpc"
)

// simPort is the Raft port of node i, from one start to the next stop. As with the real one, closing Raft's
// transport closes it, and waits for the calls that are being passed to the node.
type simPort struct {
	*raft.InmemTransport
	s *sim
	i int

	mu     sync.RWMutex
	closed bool
}

func (s *sim) openPort(i int, c *Config) {
	p := &simPort{InmemTransport: s.trans[i], s: s, i: i}
	c.transport, c.calls = p, p
	s.ports.Store(c.Port, p)
}

func (c *simPort) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	return c.InmemTransport.Close()
}

// serve passes a call to the port's node n, and reports false if the port is closed.
func (c *simPort) serve(n *Group, kind uint8, payload []byte, reply func([]byte)) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if !c.closed {
		n.serveCall(kind, payload, reply)
	}
	return !c.closed
}

func (c *simPort) Go(addr, to string, kind uint8, payload []byte, done func([]byte, error)) {
	payload = append([]byte(nil), payload...)
	j, _ := strconv.Atoi(strings.TrimPrefix(addr, "sim"))
	j %= 10
	go func() {
		time.Sleep(time.Millisecond)
		if _, refused := c.s.refused.Load([2]int{c.i, j}); refused {
			done(nil, errors.Join(port.ErrNotSent, port.ErrDown))
			return
		}
		if _, frozen := c.s.frozen.Load(j); frozen {
			return
		}
		n := c.s.node(j)
		if c.s.isCut(c.i, j) || n == nil || addr != string(c.s.addr(j)) || (to != "" && string(n.id) != to) {
			done(nil, port.ErrNotSent)
			return
		}
		var once sync.Once
		answer := func(reply []byte, err error) { once.Do(func() { done(reply, err) }) }
		p, _ := c.s.ports.Load(n.cfg.Port)
		served := p.(*simPort).serve(n, kind, payload, func(reply []byte) {
			reply = append([]byte(nil), reply...)
			go func() {
				time.Sleep(time.Millisecond)
				if c.s.isCut(j, c.i) {
					answer(nil, port.ErrLost)
					return
				}
				answer(reply, nil)
			}()
		})
		if !served {
			answer(nil, port.ErrNotSent)
		}
	}()
}

func (c *simPort) Call(ctx context.Context, addr, to string, kind uint8, payload []byte) ([]byte, error) {
	type result struct {
		b   []byte
		err error
	}
	ch := make(chan result, 1)
	c.Go(addr, to, kind, payload, func(b []byte, err error) { ch <- result{b, err} })
	select {
	case r := <-ch:
		return r.b, r.err
	case <-ctx.Done():
		return nil, port.ErrLost
	}
}

func TestAStoppedNodeGetsNoCalls(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		leader := s.leader()
		follower := s.after(leader)
		from, to := s.node(leader), s.node(follower)
		var callers sync.WaitGroup
		for range 8 {
			callers.Go(func() {
				for range 1000 {
					if _, err := from.calls.Call(t.Context(), string(s.addr(follower)), string(to.id), rpc.KindIndex, nil); errors.Is(err, port.ErrNotSent) {
						return
					}
				}
				t.Error("the node still answers calls")
			})
		}
		time.Sleep(time.Millisecond) // the first calls arrive as it stops
		s.nodes[follower].stop()
		callers.Wait()
	})
}
