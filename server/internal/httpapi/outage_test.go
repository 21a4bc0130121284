package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

// broken is a store that has this outcome, or replies this error.
type broken struct {
	store.Store
	outcome store.Outcome
	reply   string
}

func (s broken) Run(b *store.Batch) bool {
	b.Outcome = s.outcome
	if s.outcome == store.Decided {
		b.Out = append(b.Out, strings.Repeat("-"+s.reply+"\r\n", len(b.Requests))...)
	}
	return true
}

// cutOff makes the handler that of one of two nodes, whose batches all have that outcome.
func (h *Handler) cutOff(outcome store.Outcome, mode policy.FailMode) {
	a := h.Asker
	a.Store, a.Mode, a.Clock, a.Nodes = broken{outcome: outcome}, mode, func() int64 { return now }, func() int { return 2 }
}

func TestOutagesTellWhetherARequestMayHaveCounted(t *testing.T) {
	for _, c := range []struct {
		outcome          store.Outcome
		fail             policy.FailMode
		path, mode, want string
	}{
		{store.NotApplied, policy.FailError, "check", "consume", "503 unavailable"},
		{store.NotApplied, policy.FailOpen, "check", "consume", "200 unavailable open:5:0"},
		{store.NotApplied, policy.FailClosed, "check", "consume", "503 unavailable closed:0:0"},
		{store.NotApplied, policy.FailLocal, "check", "consume", "200 unavailable local:5:45"},
		{store.NotApplied, policy.FailLocal, "check", "at_most", "200 unavailable local:5:45"},
		{store.NotApplied, policy.FailError, "check", "force", "503 unavailable error:0:0"},
		{store.NotApplied, policy.FailOpen, "settle", "consume", "503 unavailable"},
		{store.Unknown, policy.FailError, "check", "consume", "503 outcome_unknown"},
		{store.Unknown, policy.FailOpen, "check", "consume", "200 outcome_unknown open:5:0"},
		{store.Unknown, policy.FailOpen, "check", "at_most", "200 outcome_unknown open:5:0"},
		{store.Unknown, policy.FailLocal, "check", "force", "503 outcome_unknown closed:0:0"},
		{store.Unknown, policy.FailClosed, "check", "peek", "503 unavailable closed:0:0"},
		{store.Unknown, policy.FailOpen, "settle", "consume", "503 outcome_unknown"},
	} {
		h := newHandler(t, billingPolicies...)
		h.cutOff(c.outcome, c.fail)
		w := h.send("/v1/"+c.path, bodyOf("'id':'a','mode':'"+c.mode+"'", "tokens 5"))
		if got := summary(t, w); got != c.want || (w.Code == 503) != (w.Header().Get("Retry-After") == "1") {
			t.Errorf("%+v: %s %v", c, got, w.Header())
		}
	}
}

// oneAtATime ends each batch after its first request, as any store may.
type oneAtATime struct{ store.Store }

func (s oneAtATime) Run(b *store.Batch) bool {
	b.Requests = b.Requests[:1]
	return s.Store.Run(b)
}

func TestForceChargesAllLimitsOfABatchThatEndsEarly(t *testing.T) {
	h := newHandler(t, billingPolicies...)
	h.Asker.Store = oneAtATime{h.Asker.Store}
	if got := summary(t, h.send("/v1/check", bodyOf("'mode':'force'", "tokens 5, budget 7"))); got != "200 ok:5:95 ok:7:993" {
		t.Error(got)
	}
}

func TestForceOnANodeThatLacksThePoliciesChargesNothingAfterAnError(t *testing.T) {
	for check, want := range map[string]string{"nobody": "400 unknown policy", "queue": "400 option FORCE does not work", "jobs": "400 option FORCE does not work"} {
		h, leader := newHandler(t), newHandler(t, billingPolicies...)
		h.Asker.Store = leader.Asker.Store
		if got := summary(t, h.send("/v1/check", bodyOf("'mode':'force'", "tokens 5, "+check))); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %s, want %s", check, got, want)
		}
		if got := summary(t, leader.send("/v1/check", bodyOf("'mode':'peek'", "tokens"))); got != "200 ok:0:100" {
			t.Errorf("after %s: %s", check, got)
		}
	}
}

func TestALeaseIsNoRequestIDOnANodeThatLacksThePolicy(t *testing.T) {
	h := newHandler(t)
	h.Asker.Store = newHandler(t, billingPolicies...).Asker.Store
	h.ask("GET /limit/tokens/k?lease=a")
	if w := h.ask("GET /limit/tokens/k?lease=a"); w.Code != 400 {
		t.Errorf("%d %v", w.Code, w.Header())
	}
}

func TestWithFullMemoryKnownKeysAreLimitedAndLeaveReceipts(t *testing.T) {
	h := newHandlerWith(t, engine.Options{Shards: 1, MaxMemory: 256 << 10}, billingPolicies...)
	h.ask("GET /limit/tokens/k?cost=10")
	long := strings.Repeat("x", 1000)
	for i := 0; h.ask(fmt.Sprint("GET /limit/tokens/", long, i)).Code == 200; i++ {
		if i == 10_000 {
			t.Fatal("the memory does not fill")
		}
	}
	for _, c := range []struct {
		fail           policy.FailMode
		path, id, want string
	}{
		{policy.FailError, "check", "failed", "503 outcome_unknown ok:50:40 error:0:0"}, // the caller may fail open
		{policy.FailError, "check", "spent", "429 quota:0:40 ok:0:100"},
		{policy.FailError, "settle", "failed", "409 unknown_id true false"},
		{policy.FailClosed, "check", "a", "503 unavailable closed:0:0 closed:0:0"},
		{policy.FailOpen, "check", "a", "200 unavailable ok:50:40 open:1:0"},
		{policy.FailOpen, "check", "a", "200 unavailable repeat:50:40 open:1:0"},
		{policy.FailOpen, "check", "b", "429 quota:0:40 ok:0:100"},
		{policy.FailOpen, "settle", "a", "409 unknown_id true false"},
	} {
		h.Asker.Mode = c.fail
		body := "{'id':'" + c.id + "','checks':[{'policy':'tokens','key':'k','cost':50},{'policy':'tokens','key':'" + long + "new','cost':1}]}"
		if c.id == "failed" && c.path == "settle" { // this caller cancels
			body = strings.Replace(body, "'cost':50", "'cost':0", 1)
		}
		if got := summary(t, h.send("/v1/"+c.path, body)); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
