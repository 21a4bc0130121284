package command

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/policy"
)

// underRule is the line with which a gateway checks the key k under its rule @r.
func underRule(spec string) string {
	return "ENFORCE open together " + strings.ReplaceAll(spec, " ", ":") + " k 1  @r:k  "
}

func TestCallersThatDisagreeShareOneLimit(t *testing.T) {
	for _, a := range tenAnHour {
		for _, b := range tenAnHour {
			if got := newRoom(t).passing(200, 100*time.Millisecond, underRule(a), underRule(b)); got != 10 {
				t.Errorf("%s and %s: %d of 200 pass", a, b, got)
			}
		}
	}
}

func TestAShorterWindowDoesNotResetALongerOne(t *testing.T) {
	for _, specs := range [][]string{
		{"fixed-window 10 1d", "fixed-window 10 1s"},
		{"sliding-window 10 1s", "sliding-window 10 1d"},
		{"sliding-log 10 1d", "sliding-log 1 100ms"},
		{"token-bucket 10 1/d", "token-bucket 1 10/s"},
		{"calendar-window 10 month", "calendar-window 10 week"},
		{"fixed-window 10 1s", "token-bucket 10 1/d", "sliding-log 10 2s"},
	} {
		r := newRoom(t)
		r.now = time.Date(2030, 1, 29, 12, 0, 0, 0, time.UTC).UnixNano() // this week ends in February
		var lines []string
		for _, spec := range specs {
			lines = append(lines, underRule(spec))
		}
		// The first change looks like an edit, and can lose what was used until then.
		if got := r.passing(600, time.Second, lines...); got < 10 || got > 14 {
			t.Errorf("%s: %d of 600 pass", specs, got)
		}
	}
}

func TestADisputeEndsWithTheRollout(t *testing.T) {
	r, log := newRoom(t), new(strings.Builder)
	r.exec.Log = slog.New(slog.NewTextHandler(log, nil))
	old, next := underRule("token-bucket 10 1/d"), underRule("fixed-window 10 1s")
	r.passing(20, 0, old)
	r.passing(1, time.Second, next)
	if got := r.passing(20, 0, next); got != 10 || log.Len() > 0 {
		t.Fatalf("an edit must apply at once: %d pass, and the log has %q", got, log)
	}
	if got := r.passing(100, time.Second, old, next); got != 0 || strings.Count(log.String(), "rule=@r") != 2 {
		t.Errorf("%d pass during the rollout, and the log has %q", got, log)
	}
	r.passing(60, time.Second, next)
	if got := r.passing(20, 0, next); got != 10 {
		t.Errorf("%d pass a minute after the rollout", got)
	}
}

func TestARareCallerIsHeldForLongerEachTime(t *testing.T) {
	r, passed := newRoom(t), 0
	for range 100 {
		passed += r.passing(20, 0, underRule("fixed-window 10 1w"))
		r.now += int64(3 * time.Minute)
		passed += r.passing(1, time.Second, underRule("fixed-window 1 1s"))
	}
	if passed > 40 {
		t.Errorf("%d pass at 10 a week", passed)
	}
}

func TestRepeatedEditsOfASidecarsRuleStillApply(t *testing.T) {
	r := newRoom(t)
	day, night := underRule("fixed-window 10 1m"), underRule("fixed-window 10 1s")
	for i := range 20 {
		r.passing(1, 0, day)
		r.passing(2, 2*time.Minute, night)
		if got := r.passing(20, time.Second, night); got != 20 {
			t.Fatalf("in night %d, %d of 20 pass", i, got)
		}
		r.now += int64(12 * time.Hour)
	}
}

func TestABorrowerAndAWindowShareOneLimit(t *testing.T) {
	for _, window := range []string{"fixed-window 100 1m", "fixed-window 100 1d"} {
		r, passed := newRoom(t), 0
		for i := range 200 {
			reply := r.do("BORROW", "token-bucket:100:100/h", "k", strings.Repeat("i", 1+i%100)+string(rune('a'+i/100)), "1", "COUNTER", "@r:k")
			if strings.HasPrefix(reply, "*7\r\n:1\r") {
				passed++
			}
			passed += r.passing(1, time.Millisecond, underRule(window))
		}
		if passed != 100 {
			t.Errorf("with %s, %d of 400 pass", window, passed)
		}
	}
}

func TestLimitOnARuleJoinsTheDispute(t *testing.T) {
	r := newRoom(t)
	r.exec.Rules = oneRule{spec: "fixed-window:10:1s"}
	for _, line := range []string{"LIMIT @r k", "LIMITALL @r k 1"} {
		r.do("FLUSHALL")
		if got := r.passing(200, time.Second, underRule("fixed-window 10 1d"), line); got < 10 || got > 14 {
			t.Errorf("%s: %d of 200 pass", line, got)
		}
	}
}

// oneRule is a rules file with the rule @r.
type oneRule struct {
	Rules
	spec string
}

func (o oneRule) Limit(name, _ []byte) (p policy.Policy, ok bool) {
	ok = string(name) == "@r" && policy.ParseInline([]byte(o.spec), &p) == nil
	return p, ok
}
