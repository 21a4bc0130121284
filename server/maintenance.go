package server

import (
	"time"

	"github.com/stint-dev/stint/server/introspect"
)

// Pacing of the expiry sweep. It runs every maintenanceEvery and works for at most sweepFor, so it uses at most a
// tenth of a CPU. After each call of Keyspace.Sweep, which takes sweepSteps steps, it pauses for at most sweepRest.
const (
	maintenanceEvery = 100 * time.Millisecond
	sweepFor         = 10 * time.Millisecond
	sweepRest        = 2 * time.Millisecond
	sweepSteps       = 64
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
		s.sweepExpiredKeys()
		s.info.NoteEvent("sweep", time.Since(begun))
		if round%sampleEvery == 0 {
			s.info.Sample()
		}
		warned = s.logClockOffset(warned)
		memory.logIfFullOrRecovered(s.cfg.Log, begun, s.cfg.Keyspace.UsedMemory(), s.cfg.Keyspace.MaxMemory())
		ended = time.Now()
	}
}

// sweepExpiredKeys frees expired keys, such as buckets that have refilled. After each call of Keyspace.Sweep it
// sleeps for as long as the call took (at most sweepRest), so that requests on the same CPU wait for one call
// instead of the whole sweep.
func (s *Server) sweepExpiredKeys() {
	for worked := time.Duration(0); worked < sweepFor; {
		begun := time.Now()
		if !s.cfg.Keyspace.Sweep(sweepSteps) {
			return
		}
		took := time.Since(begun)
		worked += took
		time.Sleep(min(took, sweepRest))
	}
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
