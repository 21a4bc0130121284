package server

import (
	"time"

	"github.com/stint-dev/stint/server/introspect"
)

// Limits of upkeep: every maintenanceEvery it removes full buckets in steps of sweepSteps, with pauses of at most
// sweepRest between them, and works for sweepFor at most. So it never uses more than a tenth of a processor.
const (
	maintenanceEvery = 100 * time.Millisecond
	sweepFor         = 10 * time.Millisecond
	sweepRest        = 2 * time.Millisecond
	sweepSteps       = 64
)

// clockTolerance is how far the clock of decisions may be ahead of the wall clock without a warning.
const clockTolerance = 5 * time.Second

// sampleEvery is the number of rounds between two readings of the counters: one second.
const sampleEvery = 10

// runMaintenance is the goroutine for regular work. It removes full buckets and watches the clock. It also records
// for LATENCY what took long: a sweep, a flush, or a pause of the whole process, which delays a round.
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

// sweepExpiredKeys removes full buckets. After each step it pauses for as long as the step took, so that decisions on
// the same processor wait for one step and not for all.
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

// logClockOffset warns once when the wall clock is behind, and reports once when it has caught up. Until then,
// decisions follow the monotonic clock.
func (s *Server) logClockOffset(warned bool) bool {
	if s.info.ClockAhead == nil {
		return false
	}
	ahead := s.info.ClockAhead()
	switch {
	case !warned && ahead > clockTolerance:
		s.cfg.Log.Warn("the wall clock was set back: decisions go on by the monotonic clock from the latest time seen",
			"ahead", ahead.Round(time.Millisecond))
		return true
	case warned && ahead <= clockTolerance:
		s.cfg.Log.Info("the wall clock has caught up with the time of decisions")
		return false
	}
	return warned
}
