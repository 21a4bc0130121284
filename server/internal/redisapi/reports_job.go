package redisapi

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/grid"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command/billing"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

// settleReportsEvery is the interval at which the leader looks for due reports.
const settleReportsEvery = time.Second

// settleReports is the goroutine that settles the reports of requests whose TTL has ended. Reports are replicated
// and never expire, so the next leader finishes the work, and no progress has to be stored.
func (s *Server) settleReports() {
	ctx, cancel := context.WithCancel(context.Background())
	s.running.Go(func() { <-s.stop; cancel() })
	for warned := false; ; {
		err := s.settleDueReports(ctx)
		failed := err != nil && ctx.Err() == nil && !errors.Is(err, store.ErrNotLeader)
		if failed && !warned {
			s.cfg.Log.Warn("cannot settle expired reservations at their last report; retrying every second", "error", err)
		}
		warned = failed
		select {
		case <-ctx.Done():
			return
		case <-time.After(grid.Until(time.Now(), settleReportsEvery)):
		}
	}
}

func (s *Server) settleDueReports(ctx context.Context) (first error) {
	leader, clustered := s.cfg.Cluster.(shardLeader)
	if !s.cfg.Keyspace.HasReports() || (clustered && !leader.Leads()) {
		return nil
	}
	now := s.clock.Now
	if s.cfg.Cluster != nil {
		now = s.cfg.Cluster.Now
	}
	reader := s.cfg.Keyspace.Begin(now())
	for db := range uint8(engine.Databases) {
		reader.Select(db)
		err := billing.SettleDueReports(reader, nil, func(f func(*engine.Tx)) error { return updateDatabase(ctx, s.ownKeys(), db, f) })
		first = cmp.Or(first, err)
	}
	return first
}

// settlingDebugger makes DEBUG CLOCK settle the reports that its step has made due, so that a test reads the final
// bill without waiting for settleReports.
type settlingDebugger struct {
	introspect.Debugger
	server *Server
}

func (d settlingDebugger) FreezeClock(ns int64) {
	d.Debugger.FreezeClock(ns)
	_ = d.server.settleDueReports(context.Background()) // settleReports retries, and logs the error
}

// shardLeader is the part of a Raft group that background jobs need in order to change the keys of its shard.
type shardLeader interface {
	Leads() bool
	UpdateKeys(ctx context.Context, f func(*engine.Tx)) error
}

// keyUpdater is like store.Store.Update, for a function that changes no policy. It works on the leader of any shard.
type keyUpdater func(ctx context.Context, f func(*engine.Tx)) error

func (s *Server) ownKeys() keyUpdater {
	if leader, clustered := s.cfg.Cluster.(shardLeader); clustered {
		return leader.UpdateKeys
	}
	return s.info.Asker.Store.Update
}
