package tools

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
)

// runAttended runs a command on a terminal at which somebody types input. The output ends with the exit code.
func (d *desk) runAttended(line, input string) string {
	args := strings.Fields(line)
	if !slices.Contains(args, "--addr") {
		args = slices.Insert(args, 1, "--addr", d.addr, "--timeout", "20s")
	}
	var out strings.Builder
	g := &cli.Program{Ready: func() error { return nil }}
	g.Add(Commands(g)...)
	code := g.Run(&cli.Process{Args: args, Stdin: strings.NewReader(input), Stdout: &out, Stderr: &out, Attended: true})
	return fmt.Sprint(&out, "exit ", code)
}

// applyQuota makes a revision with a quota of 1,000 a month and a tier pro. more follows in the file.
func (d *desk) applyQuota(pro int, more string) {
	d.t.Helper()
	text := fmt.Sprintf("policies:\n  quota:\n    calendar-window: {limit: 1000, period: month}\n    tiers: {pro: {limit: %d}}\n%s", pro, more)
	_, err := d.connect().call(applyCommandOf(text)...)
	if err != nil {
		d.t.Fatal(err)
	}
}

func TestWhyShowsAllKeysOfAName(t *testing.T) {
	d := newDesk(t, "POLICY SET day calendar-window 1 month", "LIMIT day dave", "LIMIT day davenport", "THROTTLE dave 5 1/s", "THROTTLE login:dave 1 1/d", "THROTTLE ave 5 1/s")
	d.want("why dave", "day:dave    denied until", "login:dave  denied until", "dave passes now. 4 of 5", "!davenport", "exit 1")
	d.want("why ave", "ave passes now", "!dave", "exit 0")
	d.want(fmt.Sprint("call DEBUG CLOCK ", deskStart.UnixNano()+2e9), "exit 0")
	d.want("why dave", "day:dave    denied until", "exit 1")
}

func TestWhyNamesTheRevisionThatCutALimit(t *testing.T) {
	d := newDeskAt(t, beforeRevisions)
	d.applyQuota(100000, "")
	d.want("call LIMIT quota@pro acme 30000", "exit 0")
	d.want("call LIMIT quota free 1000", "exit 0")
	d.applyQuota(1000, "")
	d.want("call LIMIT quota@pro acme", "exit 3")
	d.want("why quota:acme", "Revision 2 changed policy quota", "TIER pro 100000", "What you can do:\n  stint config ", " rollback 1 --if-revision 2\n",
		" x100 ", "! x10 ", "!was lowered", "!a cost was charged")
	d.want("why quota:free", "exit 1", "!rollback")

	d.applyQuota(1000, "    jitter: 10\n")
	d.want("why quota:acme", "Revision 2 changed policy quota", " rollback 1 --if-revision 3\n", "revisions 2 to 3")
	d.want("config rollback 1 --if-revision 3", "exit 0")
	d.want("why quota:acme", "but passes under tier pro", "Revision 4 changed", "!correct the tier", "!policy's own limit", "!rollback")
	d.want("call LIMIT quota@pro acme", "exit 0")

	d.want(fmt.Sprint("call DEBUG CLOCK ", time.Now().AddDate(0, 0, 2).UnixNano()), "exit 0")
	d.want("call LIMIT quota free 1000", "exit 0")
	d.want("why quota:free", "exit 1", "!Revision")
}

func TestWhyOffersTheRollbackOfARateThatRefillsAtOnce(t *testing.T) {
	for rate, want := range map[string]string{"100/s": " rollback 1 ", "2/h": "!rollback"} {
		d := newDeskAt(t, beforeRevisions)
		const file = "policies: {api: {token-bucket: {capacity: 5, rate: %s}}}"
		_, err := d.connect().Do(t.Context(), applyCommandOf(fmt.Sprintf(file, rate)), applyCommandOf(fmt.Sprintf(file, "1/h")), []string{"LIMIT", "api", "k", "5"})
		if err != nil {
			t.Fatal(err)
		}
		d.want("why api:k", "Revision 2 changed policy api", want)
	}
}

func TestAdviceUnderAWrongLimitKnowsTheSavedCount(t *testing.T) {
	for _, wrong := range []string{"token-bucket: {capacity: 10, rate: 10/h}", "calendar-window: {limit: 10, period: day}"} {
		d := newDeskAt(t, beforeRevisions)
		apply := func(limit string) {
			if _, err := d.connect().call(applyCommandOf("policies: {q: {" + limit + "}}")...); err != nil {
				t.Fatal(err)
			}
		}
		apply("token-bucket: {capacity: 10, rate: 10/s}")
		apply("calendar-window: {limit: 1000, period: month}")
		d.want("call LIMITALL q some 600 q all 1000", "exit 0")
		apply(wrong)
		d.want("call LIMITALL q some 1 q all 1", "exit 3")
		d.want("why q:some", "Revision 3 changed", "What you can do:\n  stint config ", " rollback 2 ", "previous calendar quota, which is 600")
		d.want("why q:all", "Revision 3 changed", "!rollback")
		d.want("unblock q:some", "q:some --reset", "exit 1")
		d.want("unblock q:all --reset", "usage of 1,000 was forgotten")
		d.want("config rollback 2", "exit 0")
		d.want("why q:some", "400 of 1,000", "exit 0")

		d.want("call LIMIT q some 400", "exit 0")
		apply(wrong)
		d.want("call LIMIT q some", "exit 3")
		d.want(fmt.Sprint("call DEBUG CLOCK ", beforeRevisions.AddDate(0, 0, 2).UnixNano()), "exit 0")
		d.want("config rollback 2", "exit 0")
		d.want("why q:some", "is denied until Sat 1 Feb", "!Nothing is stored")
		d.want("unblock q:some --reset", "usage of 1,000 was forgotten")
	}
}

func TestWhyNamesAllTiersOfALimit(t *testing.T) {
	d := newDesk(t, "POLICY SET quota calendar-window 10 month TIER pro 100 TIER team 100 TIER max 500", "LIMIT quota@team acme 100")
	d.want("why quota:acme", "Limit of policy quota, tier pro or team: 100 a month.")
}

func TestWhyClaimsNothingOfTheTrafficOfANetwork(t *testing.T) {
	d := newDesk(t, "POLICY SET api 5 1/m", "LIMIT api 198.51.100.7", "LIMIT api ann UNLESSBLOCKED 198.51.100.8")
	d.want("why api:198.51.100.0/24", "!lately", "!the right one", "!Warning")
	d.want("why api:198.51.100.8", "!lately", "!the right one", "!Warning")
	d.want("why api:anne", "is it the right one?")
}

func TestABlockOfANetworkCoversMiddleware(t *testing.T) {
	d := newDesk(t, "POLICY SET api 5 1/m")
	d.want("block api:198.51.100.0/24", "exit 0", "!Warning")
	d.want("why api:198.51.100.0/24", "exit 1", "!Warning")
	d.want("call LIMIT api ann UNLESSBLOCKED 198.51.100.8", "exit 3")
	d.want("override api:203.0.113.0/24 x2", "only where callers send the address as the key or with FROM")
}
