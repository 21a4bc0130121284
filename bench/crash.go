package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/gomodule/redigo/redis"
)

const lostColumn = "lost by kill -9"

// measureCrash kills a server under load, restarts it, and counts the acknowledged decisions that it has forgotten.
// Each client has its own bucket, so a decision that was stored but not acknowledged hides no other client's loss.
func measureCrash(ctx context.Context, r *run, t *table, s subject) error {
	return r.with(ctx, s.side, func(on *server) (err error) {
		var (
			p       = on.nodes[0]
			clients sync.WaitGroup
			killed  atomic.Bool
			acked   [conns]int64
			errs    [conns]error
		)
		for i := range conns {
			clients.Go(func() {
				c, err := p.dial()
				if err == nil {
					defer c.Close()
				}
				for err == nil {
					if _, err = s.take(c.Do, i); err == nil {
						acked[i]++
					}
				}
				if !killed.Load() {
					errs[i] = err
				}
			})
		}
		err = wait(ctx, r.duration+rand.N(r.flushCycle()))
		killed.Store(true)
		p.end(syscall.SIGKILL)
		clients.Wait()
		if err := cmp.Or(err, cmp.Or(errs[:]...)); err != nil {
			return err
		}
		if p, err = startProcess(ctx, p.dir, p.addr, p.args); err != nil {
			return err
		}
		on.nodes[0] = p
		p.prepare()
		var total, lost int64
		for i, n := range acked {
			used, err := s.take(p.ask, i)
			if err != nil {
				return err
			}
			stored := used - 1
			if stored > n+1 { // one was in flight
				return fmt.Errorf("a bucket has %d decisions after the restart, and only %d were acknowledged", stored, n)
			}
			total, lost = total+n, lost+max(0, n-stored)
		}
		if total == 0 {
			return errors.New("no decision was acknowledged before the kill")
		}
		t.add(s.name, "decisions acknowledged", float64(total))
		t.add(s.name, lostColumn, float64(lost))
		return nil
	})
}

// take sends a request to a token bucket, which must allow it, and returns how many tokens are used.
func (q request) take(do func(string, ...any) (any, error), key int) (used int64, err error) {
	name, args := words(strings.ReplaceAll(q.command, "#", strconv.Itoa(key)))
	reply, err := redis.Values(do(name, args...))
	if err != nil {
		return 0, err
	}
	var allowed, capacity, remaining int64
	if _, err := redis.Scan(reply, &allowed, &capacity, &remaining); err != nil || allowed != 1 {
		return 0, fmt.Errorf("%s was not allowed: %v", name, reply)
	}
	return capacity - remaining, nil
}

// words splits a command for redigo.
func words(command string) (name string, args []any) {
	all := strings.Fields(command)
	return all[0], redis.Args{}.AddFlat(all[1:])
}
