package logqueue

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// sink is a log that takes a line for each token, or all of them once tokens is closed.
type sink struct {
	tokens chan struct{}

	mu   sync.Mutex
	text strings.Builder
	err  error
}

func (s *sink) Write(b []byte) (int, error) {
	<-s.tokens
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return 0, s.err
	}
	return s.text.Write(b)
}

func (s *sink) lines() []string {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Split(strings.TrimSuffix(s.text.String(), "\n"), "\n")
}

func (s *sink) failWith(err error) {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = err
}

var withoutTime = &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
	if a.Key == slog.TimeKey {
		return slog.Attr{}
	}
	return a
}}

func stalledLog() (*sink, *Handler) {
	s := &sink{tokens: make(chan struct{})}
	return s, New(slog.NewTextHandler(s, withoutTime))
}

func record(message string) slog.Record {
	return slog.NewRecord(time.Now(), slog.LevelInfo, message, 0)
}

func timeOf(f func()) time.Duration {
	begun := time.Now()
	f()
	return time.Since(begun)
}

var longText = strings.Repeat("x", 64<<10)

func TestAStalledLogDropsAndCountsWhatDoesNotFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, h := stalledLog()
		const sent = 200
		for i := range sent {
			slog.New(h).With("n", i).Info("line", "text", longText)
		}
		h.Keep(record("audit"))
		kept := sent - int(h.Dropped())
		if kept != maxBytes/len(longText) {
			t.Fatalf("%d lines are kept", kept)
		}
		close(s.tokens)
		lines := s.lines()
		for i, line := range lines[:kept] {
			if !strings.HasPrefix(line, fmt.Sprintf("level=INFO msg=line n=%d ", i)) {
				t.Fatalf("line %d: %.40s", i, line)
			}
		}
		rest := lines[kept:]
		if len(rest) != 2 || rest[0] != "level=INFO msg=audit" || !strings.HasSuffix(rest[1], fmt.Sprint(" lines=", sent-kept)) {
			t.Errorf("the log ends with %.200q", rest)
		}
	})
}

func TestFailedWritesAreCountedAndReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, h := stalledLog()
		close(s.tokens)
		s.failWith(syscall.EPIPE)
		log := slog.New(h)
		log.Info("lost")
		h.Audit(record("lost too"))
		s.failWith(nil)
		log.Info("back")
		lines := s.lines()
		if h.Dropped() != 2 || len(lines) != 2 || !strings.HasSuffix(lines[1], " lines=2") {
			t.Errorf("%d dropped: %q", h.Dropped(), lines)
		}
	})
}

func TestAnAuditLineWaitsOnlyForALogThatMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, h := stalledLog()
		defer close(s.tokens)
		time.AfterFunc(stallAfter/2, func() { s.tokens <- struct{}{} })
		for i, want := range []time.Duration{stallAfter / 2, stallAfter, 0} {
			if took := timeOf(func() { h.Audit(record("audit")) }); took != want {
				t.Errorf("line %d waits %v, want %v", i, took, want)
			}
		}
	})
}

func TestAuditLinesHoldTheirWritersBackWhenFull(t *testing.T) {
	for _, release := range []string{"the log", "the stop"} {
		synctest.Test(t, func(t *testing.T) {
			s, h := stalledLog()
			defer close(s.tokens)
			stopping := make(chan struct{})
			h = h.Wrap(func(next slog.Handler) slog.Handler { return next }, stopping)
			for range maxBytes / len(longText) {
				h.Keep(record(longText))
			}
			if h.Congested() {
				t.Error("a burst counts as congestion")
			}
			time.AfterFunc(time.Hour, func() {
				if !h.Congested() {
					t.Error("a full and stalled log is not congested")
				}
				if release == "the log" {
					s.tokens <- struct{}{}
				} else {
					close(stopping)
				}
			})
			if took := timeOf(func() { h.Audit(record("audit")) }); took != time.Hour || h.Dropped() != 0 {
				t.Errorf("released by %s after %v, with %d dropped", release, took, h.Dropped())
			}
		})
	}
}

func TestFlushIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, h := stalledLog()
		for range 10 {
			slog.New(h).Info("line")
		}
		go func() {
			for range 4 {
				time.Sleep(300 * time.Millisecond)
				s.tokens <- struct{}{}
			}
		}()
		// The log is slow, then hangs from 1.2 s on, and then has hung for long.
		for i, want := range []time.Duration{time.Second, time.Second, 200 * time.Millisecond, 0} {
			if took := timeOf(func() { h.Flush(time.Second) }); took != want {
				t.Errorf("flush %d takes %v, want %v", i, took, want)
			}
		}
		close(s.tokens)
		if lines := s.lines(); len(lines) != 10 {
			t.Errorf("%q", lines)
		}
	})
}

type member struct {
	ID    string
	Votes []int
}

func TestLinesAreWrittenAsTheyWereLogged(t *testing.T) {
	formats := map[string]func(*bytes.Buffer) slog.Handler{
		"text": func(b *bytes.Buffer) slog.Handler { return slog.NewTextHandler(b, withoutTime) },
		"json": func(b *bytes.Buffer) slog.Handler { return slog.NewJSONHandler(b, withoutTime) },
	}
	for name, format := range formats {
		var direct, later bytes.Buffer
		key, words, m, counts := []byte("a key"), []string{"a", "b"}, &member{"n1", []int{1}}, map[string]int{"a": 1}
		r := record("line")
		r.Add("key", key, "words", words, "member", m, "counts", counts, slog.Group("group", "key", key), "error", errors.New("no"),
			"nil", nil, "address", netip.MustParseAddr("10.0.0.1"), "none", (*netip.Addr)(nil), "signal", syscall.SIGTERM, "took", time.Second)
		format(&direct).Handle(t.Context(), r)
		frozen, _ := snapshotRecord(r)
		key[0], words[0], m.Votes[0], counts["a"] = 'X', "X", 2, 2
		format(&later).Handle(t.Context(), frozen)
		if later.String() != direct.String() {
			t.Errorf("%s:\n got %swant %s", name, &later, &direct)
		}
	}
}
