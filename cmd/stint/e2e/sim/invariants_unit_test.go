//go:build unix

package sim

import (
	"errors"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

func TestEachInvariantCanFail(t *testing.T) {
	k := key{policy: policy{name: "p", algorithm: "fixed-window", limit: 3}}
	granted := func(remaining int64) request {
		return request{allowed: true, rows: []row{{"ok", 3, remaining, time.Hour}}}
	}
	denied := func(reason string, remaining int64) request {
		return request{rows: []row{{reason, 3, remaining, time.Hour}}}
	}
	untold, open := request{allowed: true, rows: []row{{}}}, request{allowed: true, rows: []row{{reason: "open"}}}
	hidden, earlier := open, granted(1)
	hidden.unexplained, earlier.rows[0].reset = "is healthy", time.Hour+time.Millisecond
	timedOut := request{err: errors.New("timeout"), effect: harness.Unknown}
	refused := request{err: errors.New("CLUSTERDOWN"), effect: harness.NotApplied}

	for name, c := range map[string]struct {
		requests []request
		block    *blocking
		calm     bool
		want     invariant
	}{
		"a limit fills":                     {requests: []request{granted(2), granted(1), granted(0), denied("quota", 0), open}},
		"a lost response was applied":       {requests: []request{timedOut, granted(1)}},
		"a lost response was not":           {requests: []request{timedOut, granted(2)}},
		"a block is lifted":                 {requests: []request{denied("blocked", 0), granted(2)}, block: &blocking{0, 0, 1800 * time.Millisecond}},
		"a grant is forgotten":              {requests: []request{granted(2), granted(2)}, want: lost},
		"what was seen once is forgotten":   {requests: []request{timedOut, granted(1), granted(1)}, want: lost},
		"a refusal was applied":             {requests: []request{refused, granted(1)}, want: doubled},
		"too many pass":                     {requests: []request{untold, untold, untold, untold}, want: exceeded},
		"a block is ignored":                {requests: []request{granted(2)}, block: &blocking{0, 0, never}, want: unblocked},
		"a block comes from nowhere":        {requests: []request{denied("blocked", 0)}, want: misjudged},
		"a request that fits is denied":     {requests: []request{denied("quota", 3)}, want: misjudged},
		"a raised limit is not in force":    {requests: []request{{final: true, allowed: true, rows: []row{{"ok", 2, 1, 0}}}}, want: outdated},
		"a failure mode has no cause":       {requests: []request{open}, calm: true, want: needless},
		"a failure mode hides":              {requests: []request{hidden}, want: silent},
		"a decision is before the last":     {requests: []request{granted(2), earlier}, want: backwards},
		"an error is not that of an outage": {requests: []request{{err: errors.New("ERR")}}, want: unexpected},
	} {
		h := newHistory(&plan{calm: c.calm})
		h.blocks[k] = c.block
		for i, r := range c.requests {
			r.via, r.node, r.keys, r.cost = viaLimit, new(harness.Node), []key{k}, 1
			r.begin = time.Duration(i+1) * time.Second
			r.end = r.begin + time.Millisecond
			h.add(&r)
		}
		var got invariant
		for _, v := range h.check() {
			got = v.invariant
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
