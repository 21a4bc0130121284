package redisapi

import (
	"time"

	"github.com/stint-dev/stint/engine/grid"
)

// How often events are fetched from the engine for logging. The engine buffers only a few, so these intervals also
// rate-limit the log: eight bans a second, and one warning of each kind a minute.
const (
	bansEvery     = time.Second
	warningsEvery = time.Minute
)

// logEngineEvents is the goroutine that logs the bans and warnings recorded by the engine. It has no other job, so
// a slow log delays no other work.
func (s *Server) logEngineEvents() {
	var tooCostly, limitConflict, evicted, unknownTier time.Time // when each warning was last logged
	var evictions int64
	for stopped := false; !stopped; {
		select {
		case <-s.stop:
			stopped = true
		case <-time.After(grid.Until(time.Now(), bansEvery)):
		}
		s.logBans()
		if time.Since(tooCostly) >= warningsEvery && s.logCostOverCapacity() {
			tooCostly = time.Now()
		}
		if time.Since(limitConflict) >= warningsEvery && s.logLimitConflicts() {
			limitConflict = time.Now()
		}
		if time.Since(unknownTier) >= warningsEvery && s.logUnknownTier(unknownTier) {
			unknownTier = time.Now()
		}
		if n := s.cfg.Keyspace.ReceiptStats().EvictedOpen; n > evictions && time.Since(evicted) >= warningsEvery {
			s.cfg.Log.Warn("receipts are evicted before being settled, so retries may be charged twice and estimated costs may never be corrected: raise --max-memory, or use a shorter TTL", "count", n-evictions)
			evicted, evictions = time.Now(), n
		}
	}
}

func (s *Server) logBans() {
	bans, more := s.cfg.Keyspace.Bans().Take()
	for _, b := range bans {
		s.cfg.Log.Info("a key is banned: use UNBAN to lift the ban", "policy", b.Policy, "key", b.Key, "db", b.DB)
	}
	if more > 0 {
		s.cfg.Log.Info("more keys are banned, too many to log each", "count", more)
	}
}

func (s *Server) logCostOverCapacity() bool {
	calls, more := s.cfg.Keyspace.TooCostly().Take()
	for _, c := range calls {
		s.cfg.Log.Warn("THROTTLE was called with a cost above the capacity, which is always denied. The syntax is THROTTLE key capacity rate [cost]: "+
			"if you are migrating from throttlecrab, replace THROTTLE key 10 100 60 with THROTTLE key 10 100/60s",
			"key", c.Key, "cost", c.Cost, "capacity", c.Capacity, "others", more)
	}
	return len(calls) > 0
}

// logUnknownTier logs a warning if a check has named an unknown tier since the last warning, and reports whether it
// logged.
func (s *Server) logUnknownTier(warned time.Time) bool {
	t := s.info.Asker.UnknownTiers.Recent(s.cfg.Keyspace)
	if t == nil || !t.At.After(warned) {
		return false
	}
	s.cfg.Log.Warn("a check names an unknown tier, so the policy's base limit applies: add the tier to the policy, or correct the caller or the rule",
		"policy", t.Policy, "tier", t.Tier)
	return true
}

func (s *Server) logLimitConflicts() bool {
	calls, more := s.cfg.Keyspace.Disputed().Take()
	for _, c := range calls {
		s.cfg.Log.Warn("callers keep sending different limits for one key, so these limits share a single counter: give each limit its own key, or use a policy",
			"key", c.Key, "db", c.DB, "others", more)
	}
	return len(calls) > 0
}
