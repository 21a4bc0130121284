package engine

import (
	"fmt"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"pgregory.net/rapid"
)

const oneHourMs = 3_600_000

// TestJitterOnlyAdds fails when a reply with jitter is earlier than one without, later than the policy allows, never
// spread, or has a wait beyond a reset that was as long. Delays, leases and peeks must be exact.
func TestJitterOnlyAdds(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		p := drawPolicy(rt, "")
		p.Limit.C *= rapid.SampledFrom([]int64{1, 1_000_000}).Draw(rt, "longer")
		jitter := rapid.Int64Range(1, 100).Draw(rt, "jitter")
		p.Jitter = uint8(jitter)
		spread := NewPolicy(p)
		p.Jitter = 0
		exact := NewPolicy(p)
		a, b := newKeyspace(t, Options{}).Begin(t0), newKeyspace(t, Options{}).Begin(t0)
		least, most, samples := 1.0, 0.0, 0
		for i := range 60 {
			cost, m, id := int64(i%4), drawMode(rt, p.Kind), fmt.Append(nil, i%9)
			x, err := a.Limit(&exact, []byte("k"), cost, m, id)
			y, err2 := b.Limit(&spread, []byte("k"), cost, m, id)
			waitRange, resetRange := min(max(0, x.WaitMs)*jitter/100, oneHourMs), min(max(0, x.ResetMs)*jitter/100, oneHourMs)
			if !x.Reason.Refuses() {
				waitRange = 0
			}
			if m == limit.Peek || (p.Kind == limit.KindLeases && !x.Reason.Refuses()) {
				waitRange, resetRange = 0, 0
			}
			wait, reset := y.WaitMs-x.WaitMs, y.ResetMs-x.ResetMs
			if wait < 0 || wait > waitRange || reset < 0 || reset > resetRange {
				rt.Fatalf("jitter of %d percent turns %+v into %+v", jitter, x, y)
			}
			if x.WaitMs <= x.ResetMs && y.WaitMs > y.ResetMs {
				rt.Fatalf("%+v became %+v: the wait has overtaken the reset", x, y)
			}
			if resetRange > 1000 {
				share := float64(reset) / float64(resetRange)
				least, most, samples = min(least, share), max(most, share), samples+1
			}
			y.WaitMs, y.ResetMs = x.WaitMs, x.ResetMs
			if x != y || err != err2 {
				rt.Fatalf("with jitter %+v, %v, without %+v, %v", y, err2, x, err)
			}
		}
		// Fewer samples would miss one side by chance.
		if samples >= 40 && (least > 0.4 || most < 0.6) {
			rt.Fatalf("jitter is between %.2f and %.2f of its range", least, most)
		}
	})
}

func TestJitterKeepsALeakyBucketsSchedule(t *testing.T) {
	for _, maxWait := range []int64{0, 60 * second} {
		eachSite(t, 0, func(s *site) {
			s.setPolicy("leaky-bucket 100 4/s JITTER 10")
			for i := range int64(100) {
				if d := s.take("k", fmt.Sprint(i), 1, ReasonOK, within(maxWait)); d.WaitMs != i*250 {
					s.t.Fatalf("request %d is delayed by %d ms, want %d", i, d.WaitMs, i*250)
				}
			}
		})
	}
}

func TestJitterSpreadsALongWaitEvenlyOverAnHour(t *testing.T) {
	s := newSite(t, "direct", 0)
	s.setPolicy("calendar-window 1 year JITTER 10")
	s.take("k", "", 1, ReasonOK)
	renewalMs := s.inspect("k").ResetMs
	var perTenMinutes [6]int
	for range 6000 {
		added := s.take("k", "", 1, ReasonQuota).WaitMs - renewalMs
		if added < 0 || added > oneHourMs {
			t.Fatalf("jitter adds %d ms", added)
		}
		perTenMinutes[added*6/(oneHourMs+1)]++
	}
	for _, n := range perTenMinutes {
		if n < 700 || n > 1300 { // ten standard deviations
			t.Fatalf("the waits end unevenly: %v", perTenMinutes)
		}
	}
}

// TestMaxWaitAllowsForALoweredScale: the queue drains at its old rate until a request fits, but the retry's delay is
// computed at the new rate.
func TestMaxWaitAllowsForALoweredScale(t *testing.T) {
	eachSite(t, 0, func(s *site) {
		s.setPolicy("leaky-bucket 20 1/s")
		s.take("k", "", 20, ReasonOK)
		s.setPolicy("leaky-bucket 20 1/s SCALE 25")
		denied := s.take("k", "", 1, ReasonQuota, within(4*second))
		s.now += denied.WaitMs * 1_000_000
		if allowed := s.take("k", "", 1, ReasonOK, within(4*second)); denied.WaitMs != 19_000 || allowed.WaitMs != 4000 {
			s.t.Fatalf("denied %+v, then allowed %+v", denied, allowed)
		}
	})
}
