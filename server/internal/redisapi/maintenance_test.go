package redisapi

import (
	"bytes"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine"
)

// TestAClockThatWasSetBackIsReportedOnce fails when an operator is not told,
// or told each time it is looked at.
func TestAClockThatWasSetBackIsReportedOnce(t *testing.T) {
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	ks.Advance(time.Now().Add(time.Hour).UnixNano())
	var log bytes.Buffer
	s, err := New(Config{Keyspace: ks, Addrs: []string{"127.0.0.1:0"}, MaxClients: 1, Log: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	warned := false
	for range 3 {
		warned = s.logClockOffset(warned)
	}
	if got := strings.Count(log.String(), "the wall clock was set back"); !warned || got != 1 {
		t.Errorf("reported %d times:\n%s", got, &log)
	}
	s.clock.Freeze(1)
	for range 3 {
		warned = s.logClockOffset(warned)
	}
	if got := strings.Count(log.String(), "has caught up"); warned || got != 1 {
		t.Errorf("its end is reported %d times:\n%s", got, &log)
	}
}

func TestMaintenanceSlowsDownOnlyWhileIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, nil)
		var rounds atomic.Int64
		s.info.ClockAhead = func() time.Duration { // called once in each round
			rounds.Add(1)
			return 0
		}
		s.running.Go(s.runMaintenance)
		t.Cleanup(func() { _ = s.Shutdown(t.Context()) })
		expectPeriod := func(state string, want time.Duration, act func()) {
			for range 2 { // the first second changes the pace
				rounds.Store(0)
				for range 50 {
					act()
					time.Sleep(time.Second / 50)
				}
				synctest.Wait()
			}
			if got := rounds.Load(); got != int64(time.Second/want) {
				t.Errorf("%s: %d rounds in a second, want one every %v", state, got, want)
			}
		}
		expectPeriod("idle", idleMaintenanceEvery, func() {})
		expectPeriod("serving commands", maintenanceEvery, func() { s.info.AddCommands(1) })
		expectPeriod("idle again", idleMaintenanceEvery, func() {})
		expectPeriod("applying decisions", maintenanceEvery, func() { s.cfg.Keyspace.Advance(time.Now().UnixNano()) })
	})
}
