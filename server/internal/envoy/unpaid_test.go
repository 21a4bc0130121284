package envoy

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/resp"
)

const prepaidRules = `
domain: ai
descriptors:
- {key: user, policy: credits, force: true}
- {key: monthly, policy: monthly, force: true}
- {key: quota, policy: credits, force: true, quota_mode: true}
- {key: unforced, policy: credits, force: false}
- {key: trial, policy: credits, force: true, shadow_mode: true}
- {key: soft, policy: soft, force: true}
- {key: softquota, policy: soft, force: true, quota_mode: true}
- {key: all, rate_limit: {unit: day, requests_per_unit: 1}}
`

func newPrepaidService(t *testing.T) *service {
	return newService(t, prepaidRules, "credits calendar-window 0 lifetime", "monthly calendar-window 0 month", "soft calendar-window 0 lifetime SHADOW")
}

func (s *service) runCommand(t *testing.T, line string) {
	t.Helper()
	args := bytes.Fields([]byte(line))
	b := store.Batch{Requests: []store.Request{{Args: args, Cmd: s.Asker.Table.Called(args).Index(), Proto: resp.RESP2}}}
	s.Asker.Store.Run(&b)
	if b.Out[0] == '-' {
		t.Fatalf("%s: %s", line, b.Out)
	}
}

func TestACheckOfZeroIsDeniedWithoutAnyUnits(t *testing.T) {
	s := newPrepaidService(t)
	s.runCommand(t, "GRANT credits ai,user=paid 100 ID order")
	s.runCommand(t, "GRANT monthly ai,monthly=paid 100 ID order KEEP")
	s.runCommand(t, "OVERRIDE SET credits ai,user=exempt OPEN")
	for _, step := range []struct {
		descriptors string
		hits        uint64
		want        string
	}{
		{"user=a monthly=a quota=a", 0, "over over over"},
		{"unforced=a trial=a soft=a softquota=a user=exempt", 0, "ok ok ok ok ok"},
		{"user=paid monthly=paid", 0, "ok ok"},
		{"user=paid monthly=paid", 100, "ok ok"},
		{"user=paid monthly=paid", 0, "ok ok"},
		{"user=paid monthly=paid", 1, "over over"},
		{"user=paid monthly=paid", 0, "over over"},
	} {
		if _, got := s.ask(t, "ai", withHits(step.descriptors, step.hits)...); got != step.want {
			t.Errorf("%+v: got %s", step, got)
		}
	}
}

func TestAnUnpaidCheckIsCountedAndChargesNoOtherLimit(t *testing.T) {
	s := newPrepaidService(t)
	unpaid := append(withHits("user=a", 0), descriptors("all=x")...)
	for i, want := range []string{"over ok, ok", "over over, over"} {
		_, both := s.ask(t, "ai", unpaid...)
		_, alone := s.ask(t, "ai", descriptors("all=x")...)
		if got := both + ", " + alone; got != want {
			t.Errorf("round %d: %s, want %s", i, got, want)
		}
	}
	stats := s.Asker.State.PolicyStats()
	if !slices.ContainsFunc(stats, func(p engine.PolicyStats) bool { return p.Name == "credits" && p.Refused == 2 }) {
		t.Errorf("the denials are not counted: %+v", stats)
	}
}

// undecidedStore decides nothing.
type undecidedStore struct{ store.Store }

func (undecidedStore) Run(b *store.Batch) bool {
	b.Outcome = store.NotApplied
	b.Why = "no leader"
	return true
}

func TestAFailureModeDecidesAnUnpaidCheck(t *testing.T) {
	for mode, want := range map[policy.FailMode]string{policy.FailOpen: "ok", policy.FailLocal: "over", policy.FailClosed: "over"} {
		s := newPrepaidService(t)
		s.Asker.Store = undecidedStore{}
		s.Asker.Mode = mode
		s.Asker.Nodes = func() int { return 1 }
		s.Asker.Clock = func() int64 { return s.now }
		if _, got := s.ask(t, "ai", withHits("user=a", 0)...); got != want {
			t.Errorf("%v: %s, want %s", mode, got, want)
		}
	}
}
