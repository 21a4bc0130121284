package main

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/stint-dev/stint/bench/internal/load"
)

// planMemory plans the table that compares the memory use and restart time of stint and Redis or Valkey.
func (r *benchRun) planMemory(p program) tablePlan {
	return r.planStepPerSubject("memory", 1, measureMemory,
		subject{name: stintDefault, deployment: p.newDeployment("interval", 1), request: throttle},
		subject{name: r.peer.name + " RDB, SET EX", deployment: r.peer.rdbDeployment(), request: setEx},
		subject{name: r.peer.name + " Lua bucket", deployment: r.peer.newDeployment("", 1), request: luaBucket})
}

func (o options) startupRowName() string {
	return "seconds to start, " + formatNumber(float64(o.keyCounts[len(o.keyCounts)-1])) + " keys"
}

// measureMemory measures the memory per connection and per key, each on a fresh server.
func measureMemory(ctx context.Context, r *benchRun, t *table, s subject) error {
	err := r.withServers(ctx, s.deployment, func(on *server) error {
		return measureConnectionMemory(ctx, r, t, cell{"bytes per new connection", s.name}, on)
	})
	if err != nil {
		return err
	}
	if s.persists { // once for each program, because the handshakes are slow
		err = r.withServers(ctx, s.withTLS(), func(on *server) error {
			return measureConnectionMemory(ctx, r, t, cell{"bytes per new TLS connection", s.name}, on)
		})
	}
	if err != nil {
		return err
	}
	return r.withServers(ctx, s.deployment, func(on *server) error { return measureKeyMemory(ctx, r, t, s, on) })
}

// measureConnectionMemory measures the memory per connection, after one PING on each.
func measureConnectionMemory(ctx context.Context, r *benchRun, t *table, at cell, s *server) error {
	const many = 5000
	before, _, err := s.nodes[0].residentBytes()
	if err != nil {
		return err
	}
	for range many {
		var c redis.Conn
		err := retry(ctx, func() (err error) {
			c, err = s.nodes[0].dialWithOptions(redis.DialTLSHandshakeTimeout(load.HandshakeTimeout), redis.DialReadTimeout(load.HandshakeTimeout))
			return err
		})
		if err != nil {
			return err
		}
		defer c.Close()
		if _, err := c.Do("PING"); err != nil {
			return err
		}
	}
	if err := sleep(ctx, r.settleTime); err != nil {
		return err
	}
	after, _, err := s.nodes[0].residentBytes()
	t.add(at.row, at.column, (after-before)/many)
	return err
}

// measureKeyMemory measures the memory per key at each size in r.keyCounts. It then times a restart with all keys.
// A server without persistence is measured only at the first size, and is not restarted.
func measureKeyMemory(ctx context.Context, r *benchRun, t *table, s subject, on *server) error {
	p := on.nodes[0]
	before, _, err := p.residentBytes()
	if err != nil {
		return err
	}
	for _, n := range r.keyCounts {
		// Use deep pipelines, the worst case for garbage left on the server's heap.
		if _, err := load.Run(ctx, load.Config{Addr: p.addr, Command: s.command, Conns: 4, Pipeline: 2000, Keys: n}); err != nil {
			return err
		}
		if err := sleep(ctx, r.settleTime); err != nil {
			return err
		}
		now, peak, err := p.residentBytes()
		if err != nil {
			return err
		}
		if err := p.verifyKeyCount(n); err != nil {
			return err
		}
		t.add("bytes per key, "+formatNumber(float64(n))+" keys", s.name, (now-before)/float64(n))
		t.add("peak bytes per key, "+formatNumber(float64(n))+" keys", s.name, (peak-before)/float64(n))
		if !s.persists {
			return nil // skip the larger fill, which is slow and only needed for the restart
		}
	}
	n := r.keyCounts[len(r.keyCounts)-1]
	p.signalAndWait(syscall.SIGTERM)
	begin := time.Now()
	if p, err = startProcess(ctx, p.dir, p.addr, p.args); err != nil {
		return err
	}
	on.nodes[0] = p
	t.add(r.startupRowName(), s.name, time.Since(begin).Seconds())
	now, _, err := p.residentBytes()
	if err != nil {
		return err
	}
	t.add("bytes per key after that start", s.name, (now-before)/float64(n))
	return p.verifyKeyCount(n)
}

// verifyKeyCount fails unless the server has exactly n keys.
func (p *process) verifyKeyCount(n int64) error {
	live, err := redis.Int64(p.sendCommand("DBSIZE"))
	if err == nil && live != n {
		err = fmt.Errorf("the server has %d keys instead of %d", live, n)
	}
	return err
}
