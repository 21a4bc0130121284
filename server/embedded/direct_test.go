package embedded

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestDirectCallsAgreeWithAConnection(t *testing.T) { compareDirectCalls(t, 1000) }

// compareDirectCalls makes the same random calls, also wrong ones, on two servers whose clocks stand.
func compareDirectCalls(t *testing.T, calls int) {
	ctx := t.Context()
	transcript := func(direct bool) (lines []string) {
		s := start(t, Config{DebugClock: new(int64(1e18))})
		r, o := redisOf(t, s), client.Options{Dial: s.Dial, Retry: -1} // without IDs, as in a direct call
		if direct {
			o = client.Options{Direct: s}
		}
		do(t, r, "POLICY", "SET", "api", 5, "1/m", "BAN", 2, "1m", "1h", "TIER", "pro", 9)
		do(t, r, "POLICY", "SET", "try", 1, "1/m", "SHADOW")
		do(t, r, "POLICY", "SET", "billed", "calendar-window", 50, "month", "HISTORY", 2)
		do(t, r, "OVERRIDE", "SET", "api", "k1", "BLOCK")
		c, rng := clientOf(t, o), rand.New(rand.NewPCG(1, 2))
		do(t, r, "CONFIG", "RESETSTAT") // a direct client begins with a check of its own
		options := []client.Option{client.Cost(0), client.Cost(3), client.Cost(99), client.Cost(-1), client.Cost(1 << 53), client.Peek(), client.Force(), client.AtMost(), client.Fixed(), client.Log()}
		options = append(options, client.ID("r1"), client.ID("r2"), client.TTL(time.Hour), client.MaxWait(0), client.MaxWait(time.Minute))
		policies := []string{"api", "api@pro", "api@gold", "try", "billed", "leaky-bucket:3:1/s", "fixed-window:2:1m", "token-bucket:0:1", "@rule", "none", ""}
		capacities, rates := []int64{5, 5, 5, 9, 0, -1, 1 << 53, 1 << 40}, []string{"1/m", "1/m", "7", "", "0", "x"}
		show := func(values ...any) {
			text, _ := json.Marshal(values[:len(values)-1]) // the exported fields
			err, _ := values[len(values)-1].(error)
			lines = append(lines, fmt.Sprint(string(text), err, errors.Is(err, client.ErrUnknownPolicy), errors.As(err, new(redis.Error))))
		}
		for range calls {
			key, policy, id := fmt.Sprint("k", rng.IntN(40)), policies[rng.IntN(len(policies))], fmt.Sprint("a\r\n", rng.IntN(4))
			if rng.IntN(10) == 0 {
				key = strings.Repeat("k", []int{0, 4092, 4093, 4096, 4097}[rng.IntN(5)])
			}
			var with []client.Option
			for range rng.IntN(3) {
				with = append(with, options[rng.IntN(len(options))])
			}
			switch rng.IntN(16) {
			case 0, 10, 11, 12:
				show(c.Throttle(ctx, key, capacities[rng.IntN(8)], rates[rng.IntN(6)], with...))
			case 1:
				show(c.Leak(ctx, "l"+key, 5, "1/m", with...))
			case 2:
				show(c.Window(ctx, key, 5, time.Minute+time.Duration(rng.IntN(5)/4), with...))
			case 3:
				show(c.Acquire(ctx, "a"+key, 2, time.Minute, append(with, client.ID(id))...))
			case 4:
				show(c.Renew(ctx, "a"+key, id, time.Hour))
				show(c.Release(ctx, "a"+key, id))
			case 5:
				show(c.Refund(ctx, key, 1))
			case 6:
				show(c.LimitAll(ctx, client.For(policy, key), client.For("concurrency:2:1m", key, client.ID(id))))
			case 7:
				show(c.NextUnit(ctx, policy, key))
				show(c.Limit(ctx, "concurrency:2:1m", key, client.ID(id)))
			case 8:
				show(c.Reserve(ctx, []client.Request{client.For(policy, key, with...)}, client.ID(id)))
				show(c.Settle(ctx, id, client.For(policy, key, client.Cost(rng.Int64N(2)))))
				show(c.Usage(ctx, policy, key))
			default:
				show(c.Limit(ctx, policy, key, with...))
			}
		}
		if n := c.Stats(); int(min(n.Allowed, n.Refused, n.Invalid)) < calls/60 {
			t.Errorf("the calls are one-sided: %+v", n)
		}
		counted := regexp.MustCompile(`cmdstat_(limit|throttle):calls=\d+`).FindAllString(do(t, r, "INFO", "commandstats"), -1)
		return append(lines, fmt.Sprint(c.Stats()), counted[0], counted[1])
	}
	want := transcript(false)
	for i, got := range transcript(true) {
		if got != want[i] {
			t.Fatalf("call %d:\ndirect %s\ndialed %s", i, got, want[i])
		}
	}
}

// Parsing stops after 64 limits, so deciding such a check would leave the others out.
func TestADirectCheckWithTooManyLimitsChargesNothing(t *testing.T) {
	s := start(t, Config{})
	server := s.Direct().(interface {
		Exec(ctx context.Context, dst []byte, args ...[]byte) ([]byte, error)
	})
	reply, err := server.Exec(t.Context(), nil, bytes.Fields([]byte("CHECK"+strings.Repeat(" token-bucket:99:1/d k 1", 65)))...)
	if err != nil || !bytes.HasPrefix(reply, []byte("-ERR too many limits")) {
		t.Errorf("%.80q, %v", reply, err)
	}
	if n := redisOf(t, s).DBSize(t.Context()).Val(); n != 0 {
		t.Errorf("%d keys were charged", n)
	}
}

func TestADirectClientThatCannotCall(t *testing.T) {
	s := start(t, Config{})
	c := clientOf(t, client.Options{Direct: s})
	if _, err := c.Throttle(t.Context(), strings.Repeat("k", 4<<20+1), 1, "1"); !strings.Contains(fmt.Sprint(err), "larger than MaxArgument") {
		t.Errorf("a huge key: %v", err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.Throttle(ended, "k", 1, "1"); err != context.Canceled {
		t.Errorf("an ended context: %v", err)
	}
	c.Close()
	if _, err := c.Throttle(t.Context(), "k", 1, "1"); !strings.Contains(fmt.Sprint(err), "after Close") {
		t.Errorf("after Close: %v", err)
	}
	for _, o := range []client.Options{{Direct: s, Dial: s.Dial}, {Direct: s, Password: "x"}, {Direct: (*Server)(nil)}} {
		if _, err := client.New(o); err == nil {
			t.Errorf("%+v is accepted", o)
		}
	}
}

func TestDirectCallsFollowTheClock(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		c := clientOf(t, client.Options{Direct: start(t, Config{})})
		first, _ := c.Throttle(t.Context(), "k", 10, "1/s", client.Cost(10))
		time.Sleep(3 * time.Second) // virtual
		if r, err := c.Throttle(t.Context(), "k", 10, "1/s"); err != nil || r.Remaining != 2 {
			t.Errorf("after 3 s: %+v, %v", r, err)
		}
		// A little more than 3 of the 10 have refilled, and are not given back again.
		if r, err := c.Refund(t.Context(), "k", 10, client.Of(first)); err != nil || r.Remaining != 8 {
			t.Errorf("after the refund: %+v, %v", r, err)
		}
	})
}

func TestFullMemoryIsAnErrorAndOldKeysStayLimited(t *testing.T) {
	c := clientOf(t, client.Options{Direct: start(t, Config{MaxMemory: 1 << 20}), Mode: client.Open})
	take(t, c, "old")
	var err error
	for i := 0; err == nil && i < 100_000; i++ {
		_, err = c.Throttle(t.Context(), fmt.Sprintf("%100d", i), 1, "1/d")
	}
	if taken := take(t, c, "old"); !errors.Is(err, client.ErrOOM) || taken != 2 {
		t.Errorf("%v, and the old key has taken %d", err, taken)
	}
}

func TestTheModeAnswersForAStoppedServer(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		s, changes := start(t, Config{PoliciesFile: file(t, "p.yaml", policiesWith(2))}), 0
		c := clientOf(t, client.Options{Direct: s, Mode: client.Local, OnChange: func(client.Change) { changes++ }})
		c.Limit(t.Context(), "api", "k")
		synctest.Wait() // the client learns the policy
		s.Shutdown(t.Context())
		for i := range 6 {
			if r, err := c.Limit(t.Context(), "api", "k"); err != nil || r.Reason != "local" || r.Allowed != (i < 2) {
				t.Errorf("call %d: %+v, %v", i, r, err)
			}
		}
		if changes != 1 || c.Stats().Unknown != 0 {
			t.Errorf("%d changes, %+v", changes, c.Stats())
		}
	})
}
