//go:build !race

// The race detector makes sync.Pool forget at random, so allocations can be
// counted only without it.

package session

import "testing"

func TestPipelineAllocatesNothing(t *testing.T) {
	s, f, _ := newSession("")
	f.quiet = true
	out := make([]byte, 0, 4096)
	exists, ping := words("EXISTS k"), words("PING")
	n := testing.AllocsPerRun(1000, func() {
		for range 16 {
			s.Command(exists, true)
		}
		s.Command(ping, true)
		s.Command(exists, true)
		out, _, _ = s.Flush(out[:0], false)
	})
	if n != 0 {
		t.Errorf("%v allocations for a pipeline, want 0", n)
	}
}

// The largest batch that a transport collects.
func TestLargePipelineAllocatesNothing(t *testing.T) {
	s, f, _ := newSession("")
	f.quiet = true
	out := make([]byte, 0, 4096)
	exists := words("EXISTS k")
	n := testing.AllocsPerRun(100, func() {
		for range 1024 {
			s.Command(exists, true)
		}
		out, _, _ = s.Flush(out[:0], false)
	})
	if n != 0 {
		t.Errorf("%v allocations for a pipeline, want 0", n)
	}
}

func TestTheClusterPortAllocatesNothing(t *testing.T) {
	s, _, server := onClusterPort(t, true)
	_, f, _ := newSession("")
	f.quiet, server.Asker.Store = true, f
	out := make([]byte, 0, 4096)
	exists, limit := words("EXISTS b {b}1"), words("LIMIT p a")
	n := testing.AllocsPerRun(100, func() {
		s.Command(exists, true)
		s.Command(limit, true)
		out, _, _ = s.Flush(out[:0], false)
	})
	if n != 0 {
		t.Errorf("%v allocations for a pipeline, want 0", n)
	}
}

func TestAnAllowedCheckAllocatesOnlyItsHeaders(t *testing.T) {
	s, out := deciding(t), make([]byte, 0, 4096)
	check := words("CHECK api a 0")
	n := testing.AllocsPerRun(100, func() {
		for range 16 {
			s.Command(check, true)
		}
		out, _, _ = s.Flush(out[:0], false)
	})
	if n > 16 {
		t.Errorf("%v allocations for 16 checks, want one string each", n)
	}
}
