//go:build !race

// The race detector makes sync.Pool forget at random, so allocations can be
// counted only without it.

package session

import (
	"bytes"
	"strings"
	"testing"
)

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

func TestACheckAllocatesNothing(t *testing.T) {
	s, out := deciding(t), make([]byte, 0, 64<<10)
	run := func(args [][]byte) {
		for range 4 {
			s.Command(args, true)
		}
		out, _, _ = s.Flush(out[:0], false)
	}
	var several string
	for _, algorithm := range []string{
		"token-bucket:1:1/d", "leaky-bucket:1:1/d", "fixed-window:1:1d", "sliding-window:1:1d", "sliding-log:1:1d", "calendar-window:1:month",
		"concurrency:1:1d",
	} {
		name, _, _ := strings.Cut("my-"+algorithm, ":")
		run(words("POLICY SET " + name + " " + strings.ReplaceAll(algorithm, ":", " ")))
		several += " " + algorithm + " k COST " + name + " k COST " + name + " other COST"
	}
	for _, limits := range []string{" api k COST", several, strings.Repeat(" api k COST", 64)} {
		for cost, status := range map[string]string{"0": ":200", "1000": ":429"} {
			check := words("CHECK" + strings.ReplaceAll(limits, "COST", cost) + " ID id" + cost + " TTL 1h")
			n := testing.AllocsPerRun(20, func() { run(check) })
			if n != 0 || !bytes.HasPrefix(out, []byte("*5\r\n"+status)) {
				t.Errorf("%.60s: %v allocations for %.60q, want none and %s", limits, n, out, status)
			}
		}
	}
}

func TestUnlessBlockedAndWithModesAllocateNothing(t *testing.T) {
	s, out := deciding(t), make([]byte, 0, 64<<10)
	runSteps(t, s, "OVERRIDE SET api 10.0.0.0/8 BLOCK", "OVERRIDE SET api 2001:db8::7 BLOCK", "OVERRIDE SET api big x2")
	for _, limits := range []string{"CHECK api k 0", "CHECK api j 0 ttl k 0 token-bucket:5:1/s k 0", "LIMITALL api k 0 api big 0", "LIMIT api k 0"} {
		for address, blocked := range map[string]bool{"10.1.2.3": true, "2001:db8::7": true, "192.0.2.1": false, "2001:db8::8": false} {
			line, reason := limits+" UNLESSBLOCKED "+address, "+address"
			if strings.HasPrefix(line, "CHECK") {
				line, reason = line+" WITH MODES", "+blocked"
			}
			args := words(line)
			n := testing.AllocsPerRun(20, func() {
				s.Command(args, true)
				s.Command(args, true)
				out, _, _ = s.Flush(out[:0], false)
			})
			if n != 0 || out[0] != '*' || bytes.Contains(out, []byte(reason)) != blocked {
				t.Errorf("%s: %v allocations for %q", line, n, out)
			}
		}
	}
}
