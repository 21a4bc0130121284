package client

import (
	"log"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/client/internal/admit"
)

var (
	keyFromAddress = []admit.Limit{{Policy: "key", Key: "k", Cost: 1, Address: "192.0.2.1"}}
	twoFromAddress = []admit.Limit{{Policy: "ip", Key: "192.0.2.1", Cost: 1}, keyFromAddress[0]}
)

// oldRelease replies as release 0.4 does to a check with UNLESSBLOCKED, and allows the others.
func oldRelease(args []string) any {
	ok := limitRow(1, "ok")
	switch hasAddress := slices.Contains(args, "UNLESSBLOCKED"); {
	case !hasAddress && args[0] == "LIMITALL":
		return []any{1, -1, 0, []any{ok, ok}}
	case !hasAddress && args[0] == "CHECK":
		return checkReply(200, "", ok)
	case !hasAddress:
		return ok[1:]
	case args[0] == "CHECK":
		return failure("ERR syntax error: want CHECK policy key cost [policy key cost ...] [ID id [TTL period]] [MAXWAIT period]")
	case args[0] == "LIMIT":
		return failure("ERR invalid option 'UNLESSBLOCKED': want PEEK, FORCE, ATMOST, SHADOW, ID, TTL or MAXWAIT")
	case slices.Contains(args, "TTL"):
		return failure("ERR unknown policy 'TTL': create it with POLICY SET, or give a limit in its place, like token-bucket:20:100/m")
	}
	return failure("ERR wrong number of arguments for 'limitall' command: LIMITALL policy key cost [ID id] [policy key cost [ID id] ...]")
}

func TestAnOldNodeGetsTheCheckWithoutItsAddress(t *testing.T) {
	const option = " UNLESSBLOCKED 192.0.2.1"
	for name, c := range map[string]struct {
		retry  time.Duration
		limits []admit.Limit
		first  any // the reply of a newer node, after which the old one replies
		before string
		check  string
	}{
		"one limit":  {0, keyFromAddress, nil, "", "LIMIT key k 1"},
		"two limits": {0, twoFromAddress, nil, "", "LIMITALL ip 192.0.2.1 1 key k 1"},
		"with an ID": {time.Second, keyFromAddress, nil, "", "LIMIT key k 1 ID x"},
		"CHECK":      {0, keyFromAddress, full, "LIMIT key k 1" + option + "; ", "CHECK key k 1 ID x TTL 5100ms"},
		"resent": {
			time.Second, twoFromAddress, hangUp{}, "LIMITALL ip 192.0.2.1 1 ID x key k 1 ID x" + option + "; ",
			"LIMITALL ip 192.0.2.1 1 ID x key k 1 ID x TTL 600000ms",
		},
	} {
		t.Run(name, func(t *testing.T) {
			first := c.first
			answer := func(args []string) any {
				if reply := first; reply != nil {
					first = nil
					return reply
				}
				return oldRelease(args)
			}
			bubble(t, Options{Retry: c.retry}, answer, func(t *testing.T, f *fake, client *Client) {
				all, _, _, err := client.admit(t.Context(), c.limits)
				if err != nil || all.Reason != "ok" {
					t.Errorf("admit = %+v, %v", all, err)
				}
				if sent, want := commandsOf(t, f, 3), c.before+c.check+option+"; "+c.check; sent != want {
					t.Errorf("sent %s\nwant %s", sent, want)
				}
				if s := client.Stats(); s.WithoutID != 0 || (c.first == nil && s.Invalid != 0) {
					t.Errorf("%+v", s)
				}
			})
		})
	}
}

func TestAnOldNodeIsAskedAgainAfterAMinuteOrANewConnection(t *testing.T) {
	var out strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&out)
	bubble(t, Options{}, oldRelease, func(t *testing.T, f *fake, c *Client) {
		wantCommands := func(when string, want int) {
			t.Helper()
			_, _, _, err := c.admit(t.Context(), keyFromAddress)
			if sent := f.took(); err != nil || len(sent) != want {
				t.Errorf("%s: sent %q, error %v", when, sent, err)
			}
		}
		wantCommands("at first", 2)
		time.Sleep(unlessBlockedProbeInterval - time.Second)
		wantCommands("within a minute", 1)
		time.Sleep(time.Second)
		wantCommands("after a minute", 2)

		f.set(false, always(hangUp{}))
		_, _ = throttle(t, c)
		f.set(false, oldRelease)
		_, _ = throttle(t, c)
		f.took()
		wantCommands("on a new connection", 2)

		time.Sleep(unlessBlockedProbeInterval)
		var burst sync.WaitGroup
		for range 8 {
			burst.Go(func() {
				if all, _, _, err := c.admit(t.Context(), twoFromAddress); err != nil || !all.Allowed {
					t.Errorf("in a burst: %+v, %v", all, err)
				}
			})
		}
		burst.Wait()
	})
	if strings.Count(out.String(), "IP address blocks need stint 0.5") != 1 {
		t.Errorf("the log has %s", out.String())
	}
}

// Otherwise a caller could turn the blocks of addresses off for a minute.
func TestOnlyTheOptionMakesANodeOld(t *testing.T) {
	bubble(t, Options{}, always(failure("ERR unknown policy 'TTL': create it")), func(t *testing.T, f *fake, c *Client) {
		_, _, _, _ = c.admit(t.Context(), keyFromAddress)
		if c.nodeLacksUnlessBlocked(0) {
			t.Error("an error that the check gets without the option too makes the node old")
		}
		f.took()
		_, _ = c.Limit(t.Context(), "TTL", "UNLESSBLOCKED")
		if sent := f.took(); len(sent) != 1 {
			t.Errorf("a key is taken for the option: %q", sent)
		}
	})
}

func TestAnOldSidecarInAnOutageGetsTheCheckWithoutItsAddress(t *testing.T) {
	ok := limitRow(1, "open")
	answer := inTurn(failure("ERR invalid cost 'UNLESSBLOCKED': want a whole number"), []any{1, -1, 0, []any{ok, ok}})
	bubble(t, Options{}, answer, func(t *testing.T, _ *fake, c *Client) {
		if all, _, _, err := c.admit(t.Context(), twoFromAddress); err != nil || !all.Allowed {
			t.Errorf("admit = %+v, %v", all, err)
		}
	})
}

func TestTheReplySaysWhoseBlockToRemember(t *testing.T) {
	denial := func(reason string) []any { return []any{0, 5, 0, -1, -1, reason} }
	const address, other = "192.0.2.1", "192.0.2.2"
	for name, c := range map[string]struct {
		replies []any
		want    string // of the check, and in an outage: of the key from elsewhere, of another key from the address
	}{
		"the key":     {[]any{denial("blocked")}, "blocked blocked open"},
		"the address": {[]any{denial("address")}, "blocked open blocked"},
		"CHECK":       {[]any{full, checkReply(403, "", limitRow(0, "blocked"))}, "blocked open open"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, Options{Mode: Open}, inTurn(append(c.replies, noQuorum)...), func(t *testing.T, _ *fake, client *Client) {
				var reasons []string
				for _, who := range [][2]string{{"k", address}, {"k", other}, {"j", address}} {
					all, _, _, _ := client.admit(t.Context(), []admit.Limit{{Policy: "p", Key: who[0], Cost: 1, Address: who[1]}})
					reasons = append(reasons, all.Reason)
				}
				if got := strings.Join(reasons, " "); got != c.want {
					t.Errorf("%s, want %s", got, c.want)
				}
			})
		})
	}
}
