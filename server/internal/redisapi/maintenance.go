package redisapi

import (
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/grid"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

// Pacing of the expiry sweep. It runs every maintenanceEvery and works for at most sweepFor, so it uses at most a
// tenth of a CPU. A round ends once sweepCalls calls of Keyspace.Sweep have found little work, which is enough to visit
// every stripe. After each sweepSlice of work, it pauses for at most sweepRest.
const (
	maintenanceEvery = 100 * time.Millisecond
	sweepFor         = 10 * time.Millisecond
	sweepRest        = 2 * time.Millisecond
	sweepSlice       = 100 * time.Microsecond
	sweepSteps       = 16
	sweepCalls       = engine.DefaultShards / sweepSteps
)

// clockTolerance is how far the decision clock may be ahead of the wall clock without a warning.
const clockTolerance = 5 * time.Second

// idleMaintenanceEvery replaces maintenanceEvery while the node is idle. It must stay well below
// introspect.ShortestPause.
const idleMaintenanceEvery = 250 * time.Millisecond

// activity is the same in two maintenance rounds only if the node was idle in between. No key expires on an idle node,
// because the sweep uses the time of the latest decision.
type activity struct {
	commands       int64
	latestDecision int64 // also advances on a follower that serves no commands
	usedMemory     int64 // falls while the sweep frees keys
}

// runMaintenance is the goroutine for periodic work. It sweeps expired keys and monitors the clock and memory use.
// It also records LATENCY events for slow sweeps, slow flushes and process pauses. A round that starts late
// indicates a pause.
func (s *Server) runMaintenance() {
	var (
		memory        memoryWatch
		previous      activity
		sampledSecond int64
		warned        bool
	)
	for period := maintenanceEvery; ; {
		wait := grid.Until(time.Now(), period)
		due := time.Now().Add(wait)
		select {
		case <-s.stop:
			return
		case <-time.After(wait):
		}
		s.info.Pauses.Beat(introspect.Ticks())
		begun := time.Now()
		s.info.NoteEvent("pause", begun.Sub(due))
		current := activity{commands: s.info.TotalCommands(), latestDecision: s.cfg.Keyspace.Latest(), usedMemory: s.cfg.Keyspace.UsedMemory()}
		worked, busy := s.sweepExpiredKeys(current != previous)
		s.info.NoteEvent("sweep", worked)
		previous, period = current, idleMaintenanceEvery
		if busy {
			period = maintenanceEvery
		}
		if begun.Unix() != sampledSecond {
			sampledSecond = begun.Unix()
			s.info.Sample()
		}
		warned = s.logClockOffset(warned)
		memory.logIfFullOrRecovered(s.cfg.Log, begun, s.cfg.Keyspace.UsedMemory(), s.cfg.Keyspace.MaxMemory())
	}
}

// sweepExpiredKeys frees expired keys, such as buckets that have refilled. It returns the time spent in calls of
// Keyspace.Sweep, and whether the node is busy: it has been active since the last round, or those calls found work.
//
// A busy node sleeps between the calls for as long as it has worked (at most sweepRest), so that requests on the same
// CPU wait for one call instead of the whole sweep. On an idle node, waking again would cost more than the sweep.
func (s *Server) sweepExpiredKeys(active bool) (worked time.Duration, busy bool) {
	busy = active
	var unrested time.Duration
	deadline := time.Now().Add(maintenanceEvery / 2) // short sleeps overshoot, and must not delay the next round
	for callsLeft := sweepCalls; callsLeft > 0 && worked < sweepFor && time.Now().Before(deadline); {
		if busy && unrested >= sweepSlice {
			time.Sleep(min(unrested, sweepRest))
			unrested = 0
		}
		begun := time.Now()
		if s.cfg.Keyspace.Sweep(sweepSteps) {
			busy = true
		} else {
			callsLeft--
		}
		took := time.Since(begun)
		worked += took
		unrested += took
	}
	return worked, busy
}

// logClockOffset logs once when the wall clock falls more than clockTolerance behind the decision clock, and once
// when it has caught up. In between, decisions follow the monotonic clock. It returns the new value of warned.
func (s *Server) logClockOffset(warned bool) bool {
	if s.info.ClockAhead == nil {
		return false
	}
	ahead := s.info.ClockAhead()
	switch {
	case !warned && ahead > clockTolerance:
		s.cfg.Log.Warn("the wall clock was set back: limits continue from the latest time seen, using the monotonic clock",
			"ahead", ahead.Round(time.Millisecond))
		return true
	case warned && ahead <= clockTolerance:
		s.cfg.Log.Info("the wall clock has caught up with the clock used for limits")
		return false
	}
	return warned
}
