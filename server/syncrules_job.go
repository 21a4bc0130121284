package server

import (
	"context"
	"time"
)

// How often the store is compared with the rules, and how long the next try waits after an error.
const (
	syncEvery = time.Second
	syncRetry = 10 * time.Second
)

// syncRules is the goroutine that keeps the store in step with the rules. It polls, because a reload, a new
// leader and the end of an upgrade can each give it work.
func (s *Server) syncRules() {
	ctx, cancel := context.WithCancel(context.Background())
	s.running.Go(func() { <-s.stop; cancel() })
	for pause := syncEvery; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		pause = syncEvery
		if !s.syncRulesOnce(ctx) {
			pause = syncRetry
		}
	}
}

func (s *Server) syncRulesOnce(ctx context.Context) (ok bool) {
	if r := s.cfg.Rules; !r.Requests.Exist() && !r.Envoy.Exist() { // another node may have rules of its own
		return true
	}
	err := s.cfg.Rules.Sync(ctx, s.info.Asker.Store, s.cfg.Keyspace, s.cfg.Log)
	if err != nil && ctx.Err() == nil {
		s.cfg.Log.Warn("counters of inline limits are not all migrated yet; each request migrates its own until the next try", "error", err)
	}
	return err == nil
}
