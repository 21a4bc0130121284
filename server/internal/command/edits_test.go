package command

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// expect runs a line, whose reply must contain want.
func (r *room) expect(t *testing.T, line, want string) {
	t.Helper()
	if got := strings.NewReplacer(":", "", "+", "").Replace(r.pipe(t, line)[0]); !strings.Contains(got, want) {
		t.Errorf("%s: %s, want %q", line, got, want)
	}
}

// passing sends the lines in turn, n in all and one every gap, and counts those that are allowed.
func (r *room) passing(n int, gap time.Duration, lines ...string) (allowed int) {
	for i := range n {
		reply := r.do(strings.Split(lines[i%len(lines)], " ")...)
		if strings.HasPrefix(reply[strings.IndexByte(reply, ':'):], ":1\r") {
			allowed++
		}
		r.now += int64(gap)
	}
	return allowed
}

// tenAnHour has every algorithm that counts usage, with a limit of 10 that does not refill within minutes.
var tenAnHour = []string{
	"token-bucket 10 10/h", "leaky-bucket 10 10/h", "fixed-window 10 1h", "sliding-window 10 1h", "sliding-log 10 1h", "calendar-window 10 day",
}

func TestAnotherAlgorithmKeepsUsage(t *testing.T) {
	for _, from := range tenAnHour {
		for _, to := range tenAnHour {
			r := newRoom(t)
			r.pipe(t, "POLICY SET p "+from, "LIMIT p some 7", "LIMIT p together 7", "LIMIT p all 10", "POLICY SET p "+to, "LIMIT p some 1 PEEK")
			for line, want := range map[string]int{"LIMIT p some": 3, "LIMITALL p together 1": 3, "LIMIT p all": 0} {
				if got := r.passing(20, 0, line); got != want {
					t.Errorf("from %s to %s, %s: %d pass, want %d", from, to, line, got, want)
				}
			}
		}
	}
}

func TestUsageOfAnotherAlgorithmRefillsUnderTheNewLimit(t *testing.T) {
	r := newRoom(t)
	r.pipe(t, "POLICY SET p calendar-window 1000 month", "LIMIT p k 900", "POLICY SET p token-bucket 10 1/s")
	r.expect(t, "LIMIT p k", "0 10 0 1000 10000")
	r.now += 1e9
	r.expect(t, "LIMIT p k", "1 10 0 0 10000")
}

func TestAnotherAlgorithmKeepsBlocksAndExemptions(t *testing.T) {
	for _, to := range append(tenAnHour, "concurrency 10 1m") {
		r := newRoom(t)
		r.pipe(t, "POLICY SET p calendar-window 10 month", "OVERRIDE SET p bad BLOCK", "OVERRIDE SET p 10.0.0.0/8 BLOCK", "OVERRIDE SET p good OPEN",
			"OVERRIDE SET p billed DAY 7", "OVERRIDE SET p billed BLOCK FOR 1h", "POLICY SET p "+to)
		for key, want := range map[string]string{"bad": "blocked", "10.1.2.3": "blocked", "good": "exempt", "billed": "3600000 blocked", "other": "ok"} {
			r.expect(t, "LIMIT p "+key, want)
		}
		r.now += 3600e9
		r.expect(t, "LIMIT p billed", "ok")
		r.pipe(t, "POLICY SET p calendar-window 10 month")
		r.expect(t, "OVERRIDE GET p billed", "DAY 7")
	}
}

func TestAnotherAlgorithmKeepsABanThroughAForcedCost(t *testing.T) {
	for _, to := range []string{"token-bucket 10 10/h", "fixed-window 10 1h", "sliding-log 10 1h"} {
		r := newRoom(t)
		r.pipe(t, "POLICY SET p sliding-window 10 1h BAN 1 1m 1h", "LIMIT p k 4", "LIMIT p k 7", "POLICY SET p "+to+" BAN 1 1m 1h", "LIMIT p k 1 FORCE")
		r.expect(t, "LIMIT p k", "banned")
		r.pipe(t, "UNBAN p:k")
		r.expect(t, "LIMIT p k", "1 10 4 ")
	}
}

func TestAWeekIsNotTheNextMonth(t *testing.T) {
	r := newRoom(t)
	r.now = time.Date(2030, 1, 29, 12, 0, 0, 0, time.UTC).UnixNano() // this week ends in February
	r.pipe(t, "POLICY SET p calendar-window 10 month", "LIMIT p k 10", "POLICY SET p calendar-window 10 week")
	r.expect(t, "LIMIT p k", "quota")
}

func TestScaleScalesTheRate(t *testing.T) {
	for _, spec := range []string{"token-bucket 100 10/s", "leaky-bucket 100 10/s", "fixed-window 100 10s", "sliding-window 100 10s", "sliding-log 100 10s", "token-bucket 1 10/s"} {
		for _, line := range []string{"LIMIT p k", "LIMITALL p k 1", "ENFORCE open together p k 1    "} {
			r := newRoom(t)
			r.pipe(t, "POLICY SET p "+spec+" SCALE 10")
			// 30 s at 9 a second, of which one a second may pass, and a burst of 10.
			if got := r.passing(270, time.Second/9, line); got < 26 || got > 40 {
				t.Errorf("%s, %s: %d of 270 pass", spec, line, got)
			}
		}
	}
}

func TestScaleScalesTheRateOfLoans(t *testing.T) {
	r := newRoom(t)
	r.pipe(t, "POLICY SET p 1000 1000/s SCALE 10")
	var total int64
	for range 100 {
		reply := r.do("BORROW", "p", "k", "id", "100", "USED", fmt.Sprint(total), "TTL", "10s")
		if _, err := fmt.Sscanf(reply, "*7\r\n:%d", &total); err != nil {
			t.Fatal(reply)
		}
		r.now += 100e6
	}
	if total < 1000 || total > 1100 {
		t.Errorf("%d tokens are lent in 10 s, want 100 a second and a burst of 100", total)
	}
}

func TestScaleCostsNoQuota(t *testing.T) {
	r := newRoom(t)
	r.pipe(t, "POLICY SET p 100 10/s", "LIMIT p k 100", "POLICY SET p 100 10/s SCALE 10")
	r.expect(t, "LIMIT p k", "0 10 -90 9100") // what was used before drains at the full rate
	r.now += 9100e6
	r.expect(t, "LIMIT p k", "1 10 0 0 10000")
	r.expect(t, "LIMIT p k", "0 10 0 1000 10000 reduced")
	r.pipe(t, "POLICY SET p 100 10/s")
	r.expect(t, "LIMIT p k", "1 100 89 0 1100")
}
