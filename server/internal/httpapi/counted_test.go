package httpapi

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/dispatch"
)

// TestWhatCounts says for each way of asking what STATS, REFUSALS and TOP count. Several requests are
// separated by semicolons.
func TestWhatCounts(t *testing.T) {
	policies := []string{
		"p token-bucket 3 1/h", "beta token-bucket 3 1/h SHADOW", "half token-bucket 6 1/h SCALE 50",
		"bans token-bucket 3 1/h BAN 2 1h 1h", "day fixed-window 3 1d", "jobs concurrency 1 1h",
	}
	for _, c := range []struct{ requests, want string }{
		// A limit without a policy.
		{"THROTTLE k 3 1/h 3; THROTTLE k 3 1/h", "1 allowed, k refused 1 quota"},
		{"CL.THROTTLE k 2 1 3600 3; CL.THROTTLE k 2 1 3600", "1 allowed, k refused 1 quota"},
		{"LEAK k 3 1/h 3; LEAK k 3 1/h", "1 allowed, k refused 1 quota"},
		{"WINDOW k 3 1h 3 LOG; WINDOW k 3 1h LOG", "1 allowed, k refused 1 quota"},
		{"ACQUIRE k 1 1h ID a; ACQUIRE k 1 1h ID a; ACQUIRE k 1 1h ID b", "2 allowed, k refused 1 quota"},
		{"THROTTLE k 3 1/h 4 PEEK; THROTTLE k 3 1/h 0; REFUND k 1", ""},

		// Cost 0 counts only when it is refused.
		{"THROTTLE k 3 1/h 4 FORCE; THROTTLE k 3 1/h 0; THROTTLE k 3 1/h 0 PEEK", "1 allowed, k refused 1 quota"},
		{"WINDOW k 3 1h 4 FORCE FIXED; WINDOW k 3 1h 0 FIXED", "1 allowed, k refused 1 quota"},
		{"LIMIT p k 4 FORCE; LIMIT p k 0; LIMIT p k 0 PEEK; LIMIT p k 0 FORCE", "1 allowed, p:k refused 1 quota"},
		{"LIMIT day k 4 FORCE; LIMIT day k 0; LIMIT day other 0", "1 allowed, day:k refused 1 quota"},
		{"LIMIT half k 4 FORCE; LIMIT half k 0", "1 allowed, half:k refused 1 reduced"},
		{"LIMIT beta k 4 FORCE; LIMIT beta k 0", "1 allowed, beta:k refused 1 shadow"},
		{"LIMIT bans k 4 FORCE; LIMIT bans k 0; LIMIT bans k 0; LIMIT bans k 0", "1 allowed, bans:k refused 3 quota"},
		{"LIMIT p k 4 FORCE; LIMITALL p k 0 p other 0 p third 1", "1 allowed, p:k refused 1 quota"},
		{"LIMIT beta k 4 FORCE; LIMITALL beta k 0 p other 0 p third 1", "2 allowed, beta:k refused 1 shadow"},

		// Policies and their options.
		{"LIMIT p k 5 ATMOST; LIMIT p k 5 ATMOST; LIMIT p k 0 ATMOST", "1 allowed, p:k refused 1 quota"},
		{"LIMIT beta k 2; LIMIT beta k 2; LIMIT beta k 2 ATMOST", "2 allowed, beta:k refused 1 shadow"},
		{"LIMIT p k 2 SHADOW; LIMIT p k 2 SHADOW", "1 allowed, p:k refused 1 shadow"},
		{"LIMIT half k 4", "half:k refused 1 reduced"},
		{"LIMIT bans k 4; LIMIT bans k 4; LIMIT bans k 0; LIMIT bans k 1 FORCE", "1 allowed, bans:k refused 3 banned"},
		{"LIMIT jobs k ID a; LIMIT jobs k ID a; LIMIT jobs k ID b", "2 allowed, jobs:k refused 1 quota"},
		{"OVERRIDE SET p k OPEN; LIMIT p k 9; LIMIT p k 0", "1 allowed"},
		{"OVERRIDE SET p k BLOCK; LIMIT p k; LIMIT p k 0; LIMIT p k PEEK; LIMITALL p k 0", "p:k refused 3 blocked"},
		{"OVERRIDE SET p k 1 1/h; LIMIT p k 2 SHADOW", "p:k refused 1 shadow"},

		// Of a LIMITALL that is refused, only the limits that refuse count.
		{"LIMITALL p k 4 p other 1 beta other 4", "p:k refused 1 quota"},
		{"LIMITALL p k 1 beta k 4", "1 allowed, beta:k refused 1 shadow"},

		{"EVAL return{redis.call('LIMIT','p',KEYS[1],'4')} 1 k", "p:k refused 1 quota"},

		// Over HTTP.
		{"GET /limit/p/k?cost=4; GET /limit/p/k", "1 allowed, p:k refused 1 quota"},
		{"LIMIT p k 4 FORCE; GET /limit/p/k?cost=0", "1 allowed, p:k refused 1 quota"},
		{"GET /check/watched; GET /check/watched", "1 allowed, day:ip=192.0.2.1 refused 1 shadow"},
		{"GET /check/enforced; GET /check/enforced", "1 allowed, day:ip=192.0.2.1 refused 1 quota"},
	} {
		for _, atomic := range []bool{false, true} {
			h := withRules(t, newHandler(t, policies...), `rules:
- {match: {path: /watched}, policy: day, cost: 2, shadow: true}
- {match: {path: /enforced}, policy: day, cost: 2}`)
			h.Asker.State.BeginRefusals(now)
			for request := range strings.SplitSeq(c.requests, "; ") {
				if strings.HasPrefix(request, "GET ") {
					h.ask(request)
				} else {
					h.command(t, request, atomic)
				}
			}
			if got := counted(t, h.Asker.State); got != c.want {
				t.Errorf("%s (atomic: %v)\n got %s\nwant %s", c.requests, atomic, got, c.want)
			}
		}
	}
}

// TOP and STATS count both kinds, but REFUSALS has one reason for a minute.
func TestAMinuteWithRealDenialsCountsOnlyThose(t *testing.T) {
	for _, atomic := range []bool{false, true} {
		h := newHandler(t, "p token-bucket 3 1/h")
		h.Asker.State.BeginRefusals(now)
		for _, request := range []string{"LIMIT p k 2", "LIMIT p k 2 SHADOW", "LIMIT p k 2", "LIMIT p k 2 SHADOW"} {
			h.command(t, request, atomic)
		}
		tx := h.Asker.State.Begin(now)
		runs, _ := tx.Refusals([]byte("p:k"), 10)
		top := tx.Top(true, 10)
		tx.End()
		if len(runs) != 1 || runs[0].Refused != 1 || runs[0].Reason != engine.ReasonQuota || runs[0].WaitMs == 0 || top[0].Estimate != 3 {
			t.Errorf("atomic: %v: REFUSALS has %+v, and TOP DENIED %+v", atomic, runs, top)
		}
	}
}

// command runs a command, in a transaction if it is atomic.
func (h *Handler) command(t *testing.T, line string, atomic bool) {
	t.Helper()
	args := bytes.Fields([]byte(line))
	cmd, wrong := h.Asker.Table.Find(args)
	if wrong != "" {
		t.Fatalf("%s: %s", line, wrong)
	}
	b := dispatch.NewBatch()
	b.Atomic = atomic || args[0][0] == 'E'
	b.Requests = []store.Request{{Args: args, Cmd: cmd.Index(), Proto: 2}}
	h.Asker.Ask(b)
	if b.Out[0] == '-' {
		t.Fatalf("%s: %s", line, b.Out)
	}
}

// counted returns what a keyspace has counted. All statistics must agree.
func counted(t *testing.T, ks *engine.Keyspace) string {
	t.Helper()
	tx := ks.Begin(now)
	defer tx.End()
	var all []string
	n := engine.PolicyCounts{Allowed: ks.Stats(now).Unnamed[0], Refused: ks.Stats(now).Unnamed[1]}
	for _, p := range tx.PolicyStats() {
		n.Add(&p.PolicyCounts)
	}
	if n.Allowed > 0 {
		all = append(all, fmt.Sprint(n.Allowed, " allowed"))
	}
	refused := int64(0)
	for _, key := range tx.Top(true, 10) {
		runs, _ := tx.Refusals(key.Key, 10)
		if len(runs) != 1 || runs[0].Refused != key.Estimate {
			t.Errorf("TOP DENIED counts %d refusals of %s, and REFUSALS %+v", key.Estimate, key.Key, runs)
			continue
		}
		refused += key.Estimate
		all = append(all, fmt.Sprintf("%s refused %d %v", key.Key, key.Estimate, runs[0].Reason))
	}
	if n := n.Refused + n.Reduced + n.Banned + n.Shadowed; n != refused {
		t.Errorf("STATS counts %d refusals, and TOP DENIED %d", n, refused)
	}
	return strings.Join(all, ", ")
}
