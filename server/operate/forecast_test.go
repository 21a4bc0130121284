//go:build !race

package operate

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// specs are limits of every algorithm.
var specs = []string{
	"token-bucket 20 100/m", "token-bucket 1000 1000/h", "token-bucket 20 100/m SCALE 50", "leaky-bucket 10 1", "leaky-bucket 50 7/s JITTER 50",
	"fixed-window 1000 1h", "fixed-window 10 1m SCALE 30", "sliding-window 100 1m", "sliding-window 7 1h SCALE 60",
	"sliding-log 9 1m", "sliding-log 9 1m SCALE 40", "sliding-log 500 15m", "token-bucket 200000 200000/m", "concurrency 5 30s", "concurrency 40 30s SCALE 50",
	"calendar-window 10 day", "calendar-window 10 month TZ Europe/Berlin SCALE 30", "calendar-window 7 week TZ Asia/Kolkata BAN 3 1m 2m",
	"token-bucket 5 1/m BAN 3 1m 2m", "sliding-window 5 1m BAN 3 10m 90s", "sliding-log 5 10m BAN 3 1m 2m", "concurrency 3 5m BAN 3 1m 1m",
}

// TestItPassesWhenItIsSaidTo uses keys of every algorithm, with exceptions that begin and end, until they are refused.
// A request must pass at the moment that Look tells, and not a millisecond before.
func TestItPassesWhenItIsSaidTo(t *testing.T) { passesWhenItIsSaidTo(t, 6) }

func passesWhenItIsSaidTo(t *testing.T, steps int) {
	for _, spec := range specs {
		t.Run(spec, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 0))
			words := strings.Fields(spec)
			other := words[1][:1] + " " + words[2] // less at once
			n, now, refused := newNode(t), int64(0), 0
			n.do("POLICY SET p " + spec)
			for step := 0; step < steps || (refused < 4 && step < 1200); step++ {
				now += random.Int64N(20_000)
				n.at(now)
				if exception := random.IntN(12); exception < 4 {
					n.do("OVERRIDE DEL p k")
					n.do("LIMIT p k") // the first decision under another limit counts by it what was used
					if exception < 3 {
						n.do(fmt.Sprintf("OVERRIDE SET p k %s FOR %ds", []string{other, "BLOCK", "OPEN"}[exception], 1+random.IntN(120)))
					}
				}
				n.do(fmt.Sprintf("LIMIT p k %d", 1+random.Int64N(1+n.look("p:k").Limit/2)))
				k := n.look("p:k")
				passes := func() bool { return replyInt(itemAt(n.do("LIMIT p k 1 PEEK"), 0)) == 1 }
				if k.Allowed != passes() || k.Allowed != (k.UntilMs == 0) {
					t.Fatalf("at %d ms: passes: %v, but %+v", now, passes(), k)
				}
				if k.Allowed {
					continue
				}
				refused++
				in := k.UntilMs - k.TimeMs
				n.at(now + in - 1)
				before := passes()
				now += in
				n.at(now)
				if before || (!passes() && !k.AtLeast) {
					t.Fatalf("it passes just before: %v, and then: %v, want %+v", before, passes(), k)
				}
			}
			if refused < 4 {
				t.Errorf("it was refused %d times only", refused)
			}
		})
	}
}

// agrees compares the forecast of a key with what the server says at each of its points.
func (n *node) agrees(now int64, key string) {
	n.t.Helper()
	k := n.look(key)
	if len(k.Forecast) > 32 || k.Forecast[0].InMs != 0 || k.Forecast[0].Left != k.Remaining {
		n.t.Fatalf("at %d ms: %+v", now, k)
	}
	last := k.Forecast[len(k.Forecast)-1]
	if k.Exception == nil && (last.Left != k.Limit || (k.Remaining < k.Limit && last.Label == "")) {
		n.t.Fatalf("at %d ms the forecast does not end with the whole limit: %+v", now, k)
	}
	name, rest, _ := strings.Cut(key, ":")
	before := int64(0) // what was left before the first moment that something is
	for i, p := range k.Forecast {
		in := p.InMs
		if i+1 < len(k.Forecast) && k.Forecast[i+1].InMs == in {
			in-- // the lower end of a step: what is left just before
		}
		n.at(now + in) // time only goes forward
		got := max(0, replyInt(itemAt(n.do("LIMIT "+name+" "+rest+" 1 PEEK"), 2)))
		// Where more than one unit comes back at a moment, there may be more than the amount that was asked for, and
		// just before there is less.
		switch many := k.Limit > 200 && k.Algorithm != "fixed-window"; {
		case many && in < p.InMs && got >= k.Forecast[i+1].Left, many && in == p.InMs && got < p.Left, !many && got != p.Left:
			n.t.Errorf("at %d ms, in %d ms: %d are left, want %+v of %+v", now, in, got, p, k.Forecast)
		}
		if !k.Allowed && k.UntilMs > 0 && before == 0 && got > 0 && k.UntilMs != k.TimeMs+p.InMs {
			n.t.Errorf("at %d ms: it passes in %d ms: %+v", now, in, k)
		}
		before += got
	}
}

func TestDateOfABlockedKeyIsALowerBoundAfterAnEdit(t *testing.T) {
	for _, edited := range []string{"10 1/h", "fixed-window 10 1d"} {
		n := newNode(t)
		for _, line := range []string{"POLICY SET p 10 10/h", "LIMIT p k 10", "OVERRIDE SET p k BLOCK FOR 3s", "POLICY SET p " + edited} {
			n.do(line)
		}
		if k := n.look("p:k"); k.UntilMs != start+3000 || !k.AtLeast {
			t.Errorf("under %s: %s", edited, formatReport(k))
		}
	}
}

func TestSpentKeyPassesWhenABlockOverItsExemptionEnds(t *testing.T) {
	n := newNode(t)
	for _, line := range []string{"POLICY SET p calendar-window 1 day", "LIMIT p k", "OVERRIDE SET p k OPEN", "OVERRIDE SET p k BLOCK FOR 3s"} {
		n.do(line)
	}
	if k := n.look("p:k"); k.UntilMs != start+3000 || k.AtLeast {
		t.Error(formatReport(k))
	}
}
