package operate

import (
	"slices"
	"strings"
	"testing"
)

func (n *node) doAll(lines string) *node {
	n.t.Helper()
	for line := range strings.SplitSeq(lines, "; ") {
		n.do(line)
	}
	return n
}

func TestWhyWithLoans(t *testing.T) {
	const (
		set   = "POLICY SET p 1000 100/s; "
		lend  = "BORROW p k a 600 TTL 1m; "
		how   = " Borrowers still allow requests from their loans, and return what they do not need. A loan that expires counts as used, and the estimated wait assumes that all loans expire. "
		fewer = how + "To leave more for other callers, raise the limit, or give policy p a shorter horizon or BORROW no."
	)
	for _, x := range []struct {
		commands, key string
		lent, in      int64 // in: ms until it passes
		why           string
	}{
		{set + "BORROW p k a 1 TTL 1m", "p:k", 1, 0, "999 of 1,000 are left. 1 token is on loan to one borrower."},
		{set + lend + "BORROW p k b 600 TTL 2m", "p:k", 1000, 60_010, "1,000 of its 1,000 tokens are on loan to 2 borrowers." + fewer},
		{set + lend + "LIMIT p k 400", "p:k", 600, 10, "600 of its 1,000 tokens are on loan to one borrower, and the rest is used." + fewer},
		{set + lend + "POLICY SET p 500 100/s", "p:k", 600, 0, "200 of 500 are left. 600 tokens are on loan to one borrower."},
		{set + lend + "POLICY SET p 500 100/s; " + lend[:len(lend)-2], "p:k", 600, 61_010, "600 tokens are on loan to one borrower, more than its limit of 500." + fewer},
		{set + lend + "POLICY SET p 1000 100/s SCALE 60 BORROW no", "p:k", 600, 60_010,
			"600 of its 600 tokens are on loan to one borrower." + how + "Policy p makes no new loans. Policy p is currently scaled down to 60 % of its limit."},
		{set + lend + "LIMIT p k 1000 FORCE; LIMIT p k 50 FORCE", "p:k", 600, 6510,
			"It has used 50 more than its limit of 1,000. 600 tokens are on loan to one borrower."},
		{set + lend + "BORROW p k a 0 BACK 600", "p:k", 0, 0, "Nothing is used: all 1,000 are left."},
		{set + lend + "POLICY SET p fixed-window 5 1m", "p:k", 0, 60_000, "All 5 for a minute are used. Then the count resets."},
		{set + lend + "POLICY SET p fixed-window 1000 1m", "p:k", 0, 0, "400 of 1,000 are left."},
		{"BORROW token-bucket:100:1/s k a 100 TTL 1m", "token-bucket:100:1/s:k", 100, 61_000,
			"100 of its 100 tokens are on loan to one borrower." + how + "To leave more for other callers, raise the limit, or use a policy with BORROW no."},
	} {
		k := newNode(t).doAll(x.commands).look(x.key)
		held := int64(0)
		for _, h := range k.Holders {
			held += h.Units
		}
		if in := max(k.UntilMs-start, 0); k.Why != x.why || k.Lent != x.lent || held != x.lent || k.Loans != int64(len(k.Holders)) || in != x.in {
			t.Errorf("%s: %d lent to %v, passes in %d ms\n got %s\nwant %s", x.commands, k.Lent, k.Holders, in, k.Why, x.why)
		}
	}
}

// The forecast is what a caller finds later, also while the refill waits for a loan.
func TestForecastWithLoans(t *testing.T) {
	n := newNode(t).doAll("POLICY SET p 1000 100/s; LIMIT p k 250; BORROW p k a 300 TTL 20s; BORROW p k b 400 TTL 1m")
	k := n.look("p:k")
	for in := int64(0); in <= 66_000; in += 500 {
		n.at(in)
		if got, want := k.inspector.remainingAt(k.Forecast, in), replyInt(itemAt(n.do("LIMIT p k 0 PEEK"), 2)); got != want {
			t.Fatalf("after %d ms the forecast has %d, and %d are left: %v", in, got, want, k.Forecast)
		}
	}
}

func TestChangesNameTheHorizon(t *testing.T) {
	for option, want := range map[string]string{"": "within one horizon (at most 1 s)", " BORROW 5s": "within one horizon (5 s)"} {
		n := newNode(t).doAll("POLICY SET p 1000 100/s" + option + "; BORROW p k a 600 TTL 1m; LIMIT p other")
		k := n.look("p:k")
		if len(k.Actions) != 4 || len(k.Warnings) > 0 || slices.ContainsFunc(k.Actions, func(a Action) bool { return !strings.Contains(a.Effect, want) }) {
			t.Errorf("want four actions with %q, and no warning: %+v, %q", want, k.Actions, k.Warnings)
		}
		if err := k.Act(t.Context(), n, "block"); err != nil {
			t.Fatal(err)
		}
		if w := n.look("p:k").Warnings; len(w) != 1 || !strings.Contains(w[0], want) {
			t.Errorf("warnings of a blocked key: %q, want %q", w, want)
		}
		if other := n.look("p:other"); other.LoansWarning() != "" || strings.Contains(other.Actions[0].Effect, "horizon") {
			t.Errorf("a key without loans speaks of them: %+v", other)
		}
	}
}

// A new limit resets a key that is refused. If that forgot the loans, they would be spent on top of the new limit.
func TestOverrideKeepsLoansAndHorizon(t *testing.T) {
	for _, more := range []string{"", "; OVERRIDE SET p k BLOCK"} {
		n := newNode(t).doAll("POLICY SET p 1000 100/s BORROW 5s; BORROW p k a 1000 TTL 1m" + more)
		if err := except(t.Context(), n, "p:k", Rule{Words: []string{"x2"}}); err != nil {
			t.Fatal(err)
		}
		n.do("OVERRIDE DEL p k BLOCK")
		n.do("BORROW p k a 1000") // until it reports, the loan has its share of the new limit
		if k := n.look("p:k"); k.Lent != 1000 || k.Remaining != 1000 {
			t.Errorf("%q: %d lent and %d left, want 1000 of each", more, k.Lent, k.Remaining)
		}
		if horizon := replyInt(itemAt(n.do("BORROW p k b 1"), 6)); horizon != 5000 {
			t.Errorf("the horizon under an override is %d ms", horizon)
		}
	}
}

func TestRepliesHaveLoansOnlyIfThereAreAny(t *testing.T) {
	n := newNode(t).doAll("POLICY SET p 1000 100/s BORROW 250ms; POLICY SET no 1000 100/s BORROW no; POLICY SET plain 1000 100/s; " +
		"BORROW no k a 5; BORROW p k a 60; BORROW p k a 0 USED 40 BACK 20 ALLOWED 8 REFUSED 3; BORROW p k b 0 USED 1")
	for line, want := range map[string]string{
		"POLICY GET p":     "rate 100/s borrow 250ms unit",
		"POLICY GET no":    "rate 100/s borrow no unit",
		"POLICY GET plain": "rate 100/s unit",
		"STATS p":          "units 40 near_limit 0 bans 0 local 11 borrows 3 lost 1 lent 60 spent 40 returned 20.",
		"STATS no":         "bans 0.",
	} {
		if got := strings.Join(replyStrings(n.do(line)), " ") + "."; !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", line, got, want)
		}
	}
}
