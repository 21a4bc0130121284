package dispatch

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/resptest"
)

// faulty is a Partial store. Each of its fates is for one batch, and the last for all later ones. A fate has a letter
// for each request that is run: d decided, l applied and its reply lost, u unknown and not applied, n not applied.
type faulty struct {
	*node
	fates []string
}

func (f *faulty) Run(b *store.Batch) bool {
	fate, start := f.fates[0], len(b.Out)
	f.fates = f.fates[min(1, len(f.fates)-1):]
	b.Requests = b.Requests[:len(fate)]
	for i, letter := range fate {
		one := store.Batch{Requests: b.Requests[i : i+1]}
		if letter == 'd' || letter == 'l' {
			f.node.Run(&one)
		}
		if letter == 'n' {
			b.Why, one.Out = "a test", []byte("-CLUSTERDOWN a test\r\n")
		} else if letter != 'd' {
			b.Why, one.Out = "a test", []byte("-INDETERMINATE a test\r\n")
		}
		b.Out = append(b.Out, one.Out...)
	}
	for letters, all := range map[string]store.Outcome{"lu": store.Unknown, "n": store.NotApplied} {
		if strings.Trim(fate, letters) == "" {
			b.Outcome, b.Out = all, b.Out[:start]
		}
	}
	return true
}

func newFaulty(t *testing.T) *faulty {
	f := &faulty{node: newNode(t, policy.FailOpen, "POLICY SET p fixed-window 9 1h", "LIMIT p other 1 ID old", "POLICY SET q calendar-window 9 day",
		"OVERRIDE SET q banned BLOCK", "POLICY SET jobs concurrency 1 1m", "ACQUIRE full 1 1m")}
	f.Asker.Store, f.Partial, f.Timeout, f.cut = f, true, 500*time.Millisecond, false
	return f
}

// pipeline returns the reason, the error code or the number of each reply.
func (f *faulty) pipeline(t *testing.T, b *Batch, lines, fates string) string {
	f.fates, b.Out = strings.Fields(fates), []byte("earlier")
	for line := range strings.SplitSeq(lines, ";") {
		args := bytes.Fields([]byte(line))
		b.Requests = append(b.Requests, store.Request{Args: args, Cmd: commands.Called(args).Index(), Proto: 2})
	}
	outcome := f.Ask(b)
	var got []string
	for rest := bytes.TrimPrefix(b.Out, []byte("earlier")); len(rest) > 0; {
		var text string
		text, rest = resptest.Text(t, rest)
		got = append(got, strings.Trim(strings.Fields(text[strings.LastIndex(text, "+")+1:])[0], "-:]"))
	}
	if slices.Contains(got, "INDETERMINATE") != (outcome == store.Unknown) {
		t.Errorf("%v has the outcome %d", got, outcome)
	}
	return strings.Join(got, " ")
}

func TestRequestsWithIDsAreSentAgain(t *testing.T) {
	const check = "LIMIT p k 2 ID a"
	for name, c := range map[string]struct {
		lines, fates, want string
		used               int64
		took               time.Duration
	}{
		"applied":                      {check, "l d", "repeat", 2, 0},
		"not applied":                  {check, "u d", "ok", 2, 0},
		"through an election":          {check, "u n l n d", "repeat", 2, 3 * resendPause},
		"no mode answers afterwards":   {check, "l n", "INDETERMINATE", 2, 2500 * time.Millisecond},
		"a mode answers the first try": {check, "n d", "open", 0, 0},
		"without an ID":                {"LIMIT p k 2", "l d", "INDETERMINATE", 2, 0},
		"the receipt may expire":       {check + " TTL 900ms", "l d", "INDETERMINATE", 2, 0},
		"only while it lives":          {check + " TTL 2s", "l n", "INDETERMINATE", 2, time.Second + resendPause},
		"denied by a rate limit":       {"LIMIT p k 10 ID a;LIMITALL p k 10 ID b", "uu dd", "quota quota", 0, 0},
		"denied by a quota":            {"LIMIT q k 10 ID a;LIMITALL p k 10 ID b q k 1 ID b", "uu dd", "INDETERMINATE INDETERMINATE", 0, 0},
		"denied a lease":               {"ACQUIRE full 1 1m ID a;LIMIT jobs k 2 ID a", "uu dd", "INDETERMINATE INDETERMINATE", 0, 0},
		"denied as a peek":             {"LIMIT q k 10 PEEK ID a", "u d", "quota", 0, 0},
		"denied by a block":            {"LIMIT q banned ID a;LIMITALL q k 10 ID a q banned 1 ID a", "uu dd", "blocked blocked", 0, 0},
		"allowed no units":             {"LIMIT q k 0 ATMOST ID a", "u d", "ok", 0, 0},
		"among others":                 {"LIMIT p k;" + check + ";LIMIT p k;LIMIT p k ID b", "dluu d", "ok repeat INDETERMINATE ok", 4, 0},
		"beside one that was refused":  {check + ";LIMIT p j", "ln d", "repeat open", 2, 0},
		"a grant":                      {"GRANT q k 5 ID a", "u d", "1", 0, 0},
		"a grant that was applied":     {"GRANT q k 5 ID a", "l d", "0", 0, 0},
		"in order":                     {check + ";SETTLE p:k a 5", "uu dd", "ok 1", 5, 0},
		"no error hides a charge":      {check + ";SETTLE p:k a 5", "ll dd", "INDETERMINATE 1", 5, 0},
		"not after its SETTLE":         {check + ";SETTLE p:k a 5", "ud d", "INDETERMINATE 0", 0, 0},
		"nor after a resent SETTLE":    {check + ";SETTLE p:k a 0", "uu nd d", "INDETERMINATE 0", 0, 0},
		"after its report":             {check + ";SETTLE p:k a 5 REPORT", "ud d", "ok 0", 2, 0},
		"never a report":               {check + ";SETTLE p:k a 5 REPORT", "du d", "ok INDETERMINATE", 2, 0},
		"not after a reset":            {check + ";DEL p:k", "ud d", "INDETERMINATE 0", 0, 0},
		"not after a flush":            {check + ";FLUSHALL", "ld d", "INDETERMINATE OK", 0, 0},
		"after independent commands":   {check + ";LIMIT p k ID b;SETTLE p:k b 3;DEL p:other", "uddd d", "ok ok 1 1", 5, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, begun := newFaulty(t), time.Now()
				got := f.pipeline(t, NewBatch(), c.lines, c.fates)
				tx := f.ks.Begin(f.now)
				defer tx.End()
				if i, _ := tx.Inspect([]byte("p:k")); got != c.want || i.Used != c.used || time.Since(begun) != c.took {
					t.Errorf("%s, %d used, after %v; want %s, %d, %v", got, i.Used, time.Since(begun), c.want, c.used, c.took)
				}
			})
		})
	}
}

func TestResendingHoldsUpNoSidecarAndNoLongOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, shared := newFaulty(t), NewBatch()
		gets := func(b *Batch, fates, want string) {
			t.Helper()
			if got := f.pipeline(t, b, "LIMIT p k ID a", fates); got != want {
				t.Errorf("%s, want %s", got, want)
			}
		}
		shared.Unrelated = true
		gets(shared, "l d", "INDETERMINATE")
		gets(NewBatch(), "l n", "INDETERMINATE")
		gets(NewBatch(), "l n d", "INDETERMINATE")
		gets(NewBatch(), "l d", "repeat")
		<-time.After(resendTimeouts * f.Timeout)
		gets(NewBatch(), "l n d", "repeat")
		if f.Resent.Load() != 2 || f.Unknown.Load() != 3 {
			t.Errorf("%d resent and %d unknown, want 2 and 3", f.Resent.Load(), f.Unknown.Load())
		}
	})
}

func TestAResentSettleSparesTheNextLeaseOfItsID(t *testing.T) {
	f := newFaulty(t)
	const acquire = "ACQUIRE jobs 1 1m ID worker"
	f.pipeline(t, NewBatch(), acquire+";SETTLE jobs worker 1;"+acquire, "dud d")
	if got := f.pipeline(t, NewBatch(), "RENEW jobs worker 1m", "d"); got != "1" {
		t.Errorf("RENEW of the second lease: %s", got)
	}
}
