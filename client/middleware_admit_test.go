package client

import (
	"context"
	"errors"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/client/internal/admit"
)

const (
	full       = failure("OOM no memory")
	noQuorum   = failure("CLUSTERDOWN no leader")
	lostReply  = failure("INDETERMINATE the leader was lost")
	lostShard  = failure("CLUSTERDOWN only some keys are affected: shard 2 is down")
	partlyLost = failure("INDETERMINATE only some keys are affected: shard 2 is down")
)

var (
	oneLimit  = []admit.Limit{{Policy: "ip", Key: "k", Cost: 1}}
	twoLimits = []admit.Limit{oneLimit[0], {Policy: "key", Key: "k", Cost: 1}}
	oneSlot   = []admit.Limit{{Policy: "ip", Key: "{k}", Cost: 1}, {Policy: "key", Key: "{k}", Cost: 1}}
	randomIDs = regexp.MustCompile(`\b[A-Z2-7]{26}\b`)
)

func limitRow(allowed int, reason string) []any { return []any{"p", allowed, 5, 0, 0, 600, reason} }

func checkReply(status int, body string, rows ...any) []any {
	return []any{status, []any{}, body, 0, rows}
}

// commandsOf returns what has arrived, with x for the ID, of which there must be one. Cancellations are concurrent, so
// those after the first n commands are sorted.
func commandsOf(t *testing.T, f *fake, n int) string {
	t.Helper()
	synctest.Wait()
	sent := f.took()
	slices.Sort(sent[min(n, len(sent)):])
	text := strings.Join(sent, "; ")
	if ids := slices.Compact(randomIDs.FindAllString(text, -1)); len(ids) > 1 {
		t.Errorf("several IDs: %s", text)
	}
	return randomIDs.ReplaceAllString(text, "x")
}

func TestAdmitReachesTheFailureRule(t *testing.T) {
	const (
		plain  = "LIMITALL ip k 1 key k 1"
		probes = "; CHECK ip k 0 key k 0 ID x TTL 5100ms"
		check  = "; CHECK ip k 1 key k 1 ID x TTL 5100ms"
		claims = "; LIMIT ip k 0 FORCE ID x TTL 30000ms; LIMIT key k 0 FORCE ID x TTL 30000ms"
		probe  = "LIMIT ip k 1; CHECK ip k 0 ID x TTL 5100ms"
	)
	ok, undecided, closed, spent := limitRow(1, "ok"), limitRow(1, "error"), limitRow(0, "closed"), limitRow(0, "quota")
	denial, unknown := checkReply(429, "{}", spent, undecided), checkReply(503, `{"code":"outcome_unknown"}`, closed, undecided)
	for name, c := range map[string]struct {
		mode         Mode
		limits       []admit.Limit
		first, check any
		runs         bool
		reason, sent string
	}{
		"allowed":                    {Open, twoLimits, []any{1, -1, 0, []any{ok, ok}}, nil, true, "ok", plain},
		"ordinary denial":            {Open, twoLimits, []any{0, 1, 0, []any{ok, spent}}, nil, false, "quota", plain},
		"denial after a charge":      {Open, twoLimits, full, checkReply(429, "{}", limitRow(1, "repeat"), spent), false, "quota", plain + check + "; SETTLE ip:k x 0"},
		"denial without a quorum":    {Open, twoLimits, []any{0, 1, 0, []any{undecided, closed}}, nil, false, "closed", plain},
		"no quorum":                  {Closed, twoLimits, noQuorum, nil, false, "closed", plain},
		"full memory, spent":         {Open, twoLimits, full, denial, false, "quota", plain + check},
		"full memory, allowed":       {Error, twoLimits, full, checkReply(200, "", limitRow(1, "open"), ok), true, "open", plain + check},
		"full memory, fails open":    {Open, twoLimits, full, full, true, "", plain + check},
		"full memory, fails closed":  {Error, twoLimits, full, full, false, "", plain + check + "; LIMIT ip k 0 PEEK ID x; LIMIT key k 0 PEEK ID x; SETTLE ip:k x 0"},
		"full memory, one limit":     {Error, oneLimit, full, full, false, "", "LIMIT ip k 1; CHECK ip k 1 ID x TTL 5100ms"},
		"lost shard, spent":          {Open, twoLimits, lostShard, denial, false, "quota", plain + check},
		"lost shard, fails open":     {Open, twoLimits, lostShard, partlyLost, true, "open", plain + check},
		"lost shard, fails closed":   {Closed, twoLimits, lostShard, partlyLost, false, "closed", plain + check + claims},
		"lost shard, none charged":   {Closed, twoLimits, lostShard, lostShard, false, "closed", plain + check},
		"lost shard, one limit":      {Open, oneLimit, lostShard, nil, true, "open", "LIMIT ip k 1"},
		"lost shard, one slot":       {Closed, oneSlot, lostShard, nil, false, "closed", "LIMITALL ip {k} 1 key {k} 1"},
		"lost reply, decided":        {Open, twoLimits, lostReply, checkReply(200, "", ok, ok), true, "open", plain + probes},
		"lost reply, closed limit":   {Open, twoLimits, lostReply, unknown, false, "closed", plain + probes},
		"lost reply, fails open":     {Open, twoLimits, lostReply, lostReply, true, "open", plain + probes},
		"lost reply, fails closed":   {Closed, twoLimits, lostReply, nil, false, "closed", plain},
		"lost reply, no ID, closed":  {Open, oneLimit, lostReply, checkReply(503, "{}", closed), false, "closed", probe},
		"lost reply, no ID, decided": {Open, oneLimit, lostReply, checkReply(200, "", ok), true, "open", probe},
	} {
		t.Run(name, func(t *testing.T) {
			answer := func(args []string) any {
				switch {
				case args[0] == "CHECK":
					return c.check
				case args[0] == "SETTLE":
					return 1
				case args[1] == "ip" && slices.Contains(args, "PEEK"):
					return failure(conflicts[0]) // it has a receipt
				case args[3] == "0":
					return ok[1:]
				}
				return c.first
			}
			bubble(t, Options{Mode: c.mode}, answer, func(t *testing.T, f *fake, client *Client) {
				all, _, release, err := client.admit(t.Context(), c.limits)
				if all.Allowed != c.runs || all.Reason != c.reason || errors.Is(err, ErrOOM) != (c.reason == "") {
					t.Errorf("admit = %+v, %v", all, err)
				}
				if release != nil {
					t.Error("there is a lease to release")
				}
				if sent := commandsOf(t, f, 2); sent != c.sent {
					t.Errorf("sent %s\nwant %s", sent, c.sent)
				}
			})
		})
	}
}

func TestAdmitDoesWithoutCheck(t *testing.T) {
	answer := byCommand(map[string]any{"LIMIT": full, "CHECK": failure("NOPERM no permission to run 'check'")})
	bubble(t, Options{Mode: Open}, answer, func(t *testing.T, f *fake, c *Client) {
		for _, want := range []int{2, 1, 2} { // CHECK is tried again after checkProbeInterval
			all, _, _, err := c.admit(t.Context(), oneLimit)
			if sent := f.took(); !all.Allowed || !errors.Is(err, ErrOOM) || len(sent) != want {
				t.Errorf("admit = %+v, %v, and sent %q", all, err, sent)
			}
			time.Sleep(checkProbeInterval / 2)
		}
	})
}

func TestAdmitKeepsTheReceiptOfARequestThatHasRun(t *testing.T) {
	bubble(t, Options{Mode: Open, Retry: time.Millisecond}, always(hangUp{}), func(t *testing.T, f *fake, c *Client) {
		_, _, release, _ := c.admit(t.Context(), oneLimit)
		f.took()
		f.set(false, always(allowedRow))
		release()
		synctest.Wait()
		if got := f.took(); !slices.Equal(got, []string{"LIMIT ip k 0 PEEK"}) {
			t.Errorf("sent %q", got)
		}
	})
}

func TestAdmitReleasesALeaseThatItMayHold(t *testing.T) {
	limits := []admit.Limit{oneLimit[0], {Policy: "jobs", Key: "k", Running: true}}
	for first, second := range map[failure]failure{full: full, lostShard: partlyLost} {
		replies := byCommand(map[string]any{"LIMITALL": first, "CHECK": second, "RELEASE": 1})
		bubble(t, Options{Mode: Open}, replies, func(t *testing.T, f *fake, c *Client) {
			all, _, release, _ := c.admit(t.Context(), limits)
			synctest.Wait()
			sent := f.took()
			if !all.Allowed || len(sent) != 2 {
				t.Fatalf("admit = %+v, and sent %q", all, sent)
			}
			release()
			synctest.Wait()
			if got := f.took(); !slices.Equal(got, []string{"RELEASE jobs:k " + randomIDs.FindString(sent[1])}) {
				t.Errorf("sent %q after %q", got, sent)
			}
		})
	}
}

// A node without a quorum replies CLUSTERDOWN while its share of a limit lasts, and denies after that.
func TestALocalShareIsSpentDespiteTheBreakerAndDeadNodes(t *testing.T) {
	for _, addrs := range [][]string{{"up:1"}, {"dead:1", "up:1", "dead:2"}} {
		synctest.Test(t, func(t *testing.T) {
			const share = 20
			replies := slices.Repeat([]any{noQuorum}, share)
			f := newFake(t, inTurn(append(replies, []any{0, 0, 600, []any{limitRow(0, "local"), limitRow(1, "error")}})...))
			c, err := newClient(Options{Addrs: addrs, Mode: Open, Retry: -1}, func(ctx context.Context, network, addr string) (net.Conn, error) {
				if addr != "up:1" {
					return nil, &net.OpError{Op: "dial", Err: errors.New("connection refused")}
				}
				return f.dial(ctx, network, addr)
			})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			for i := range 100 {
				if all, _, _, err := c.admit(t.Context(), twoLimits); err != nil || all.Allowed != (i < share) {
					t.Fatalf("%v: request %d: %+v, %v", addrs, i, all, err)
				}
			}
			if s := c.Stats(); !s.Active || s.Skipped != 0 {
				t.Errorf("%v: %+v", addrs, s)
			}
		})
	}
}

func TestTheBreakerHoldsCallsBackOnceTheServerStopsReplying(t *testing.T) {
	bubble(t, Options{Mode: Open, Failures: 1}, inTurn(noQuorum, noQuorum, hangUp{}), func(t *testing.T, f *fake, c *Client) {
		for range 10 {
			_, _ = throttle(t, c)
		}
		if sent := f.took(); len(sent) != 3 {
			t.Errorf("sent %q", sent)
		}
	})
}
