package redisapi

import (
	"time"

	"github.com/stint-dev/stint/engine"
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

// sampleEvery is the number of maintenance rounds between samples of the statistics. Ten rounds take one second.
const sampleEvery = 10

// runMaintenance is the goroutine for periodic work. It sweeps expired keys and monitors the clock and memory use.
// It also records LATENCY events for slow sweeps, slow flushes and process pauses. A round that starts late
// indicates a pause.
func (s *Server) runMaintenance() {
	ticker := time.NewTicker(maintenanceEvery)
	defer ticker.Stop()
	warned := false
	var memory memoryWatch
	ended := time.Now()
	for round := 0; ; round++ {
		select {
		case <-s.stop:
			return
		case <-ticker.C:
		}
		s.info.Pauses.Beat(introspect.Ticks())
		begun := time.Now()
		s.info.NoteEvent("pause", begun.Sub(ended)-maintenanceEvery)
		worked := s.sweepExpiredKeys()
		s.info.NoteEvent("sweep", worked)
		if round%sampleEvery == 0 {
			s.info.Sample()
		}
		warned = s.logClockOffset(warned)
		memory.logIfFullOrRecovered(s.cfg.Log, begun, s.cfg.Keyspace.UsedMemory(), s.cfg.Keyspace.MaxMemory())
		ended = time.Now()
	}
}

// sweepExpiredKeys frees expired keys, such as buckets that have refilled. Between calls of Keyspace.Sweep it sleeps
// for as long as it has worked (at most sweepRest), so that requests on the same CPU wait for one call instead of the
// whole sweep. It returns the time spent in those calls.
func (s *Server) sweepExpiredKeys() (worked time.Duration) {
	var unrested time.Duration
	deadline := time.Now().Add(maintenanceEvery / 2) // short sleeps overshoot, and must not delay the next round
	for callsLeft := sweepCalls; callsLeft > 0 && worked < sweepFor && time.Now().Before(deadline); {
		if unrested >= sweepSlice {
			time.Sleep(min(unrested, sweepRest))
			unrested = 0
		}
		begun := time.Now()
		if !s.cfg.Keyspace.Sweep(sweepSteps) {
			callsLeft--
		}
		took := time.Since(begun)
		worked += took
		unrested += took
	}
	return worked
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
