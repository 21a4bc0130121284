package redisapi

import (
	"context"
	"time"

	"github.com/stint-dev/stint/engine/grid"
)

// The interval at which the store is synchronized with the rules, and the retry delay after an error.
const (
	syncEvery = time.Second
	syncRetry = 10 * time.Second
)

// syncRules is the goroutine that keeps the store in sync with the rules. It polls, because a sync can become
// necessary after a reload or a leader change.
func (s *Server) syncRules() {
	ctx, cancel := context.WithCancel(context.Background())
	s.running.Go(func() { <-s.stop; cancel() })
	for pause := grid.Until(time.Now(), syncEvery); ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		pause = syncRetry
		if s.syncRulesOnce(ctx) {
			pause = grid.Until(time.Now(), syncEvery)
		}
	}
}

func (s *Server) syncRulesOnce(ctx context.Context) (ok bool) {
	if r := s.cfg.Rules; !r.Requests.Exist() && !r.Envoy.Exist() { // this node has no rules; leave the store alone, because another node may have some
		return true
	}
	err := s.cfg.Rules.Sync(ctx, s.info.Asker.Store, s.cfg.Keyspace, s.cfg.Log)
	if err != nil && ctx.Err() == nil {
		s.cfg.Log.Warn("cannot migrate all counters of inline limits; until the next attempt, each counter is migrated when a request uses it", "error", err)
	}
	return err == nil
}
