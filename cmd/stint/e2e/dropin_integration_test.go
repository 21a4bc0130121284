//go:build integration && unix

package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// TestDropInCases sends what limiters written for Redis or Valkey send, on each path that serves a connection.
func TestDropInCases(t *testing.T) {
	t.Run("goroutines", func(t *testing.T) { checkDropInCases(t, start(t, "--event-loops", "0").Dial) })
	t.Run("two loops", func(t *testing.T) { checkDropInCases(t, start(t, "--event-loops", "2").Dial) })
	t.Run("TLS", func(t *testing.T) {
		a := newAuthority(t)
		_, addr := startTLS(t, a)
		checkDropInCases(t, func() *Conn { return dialTLS(t, addr, a.Client(nil)) })
	})
	t.Run("follower", func(t *testing.T) {
		g := harness.DirectProcesses(t).AddGroup("n", 3)
		for _, n := range g {
			n.Config.DecisionTimeout = 10 * time.Second // for a busy machine
		}
		g.Start()
		g.AwaitServing()
		follower := g.Without(g.AwaitLeader())[0]
		checkDropInCases(t, func() *Conn { return dial(t, "tcp", follower.Addr()) })
	})
}

func checkDropInCases(t *testing.T, connect func() *Conn) {
	conns := make([]*Conn, 50)
	for i := range conns {
		conns[i] = connect()
		for range 5 { // a connection moves to an event loop after four round trips
			expect(t, conns[i].Do("PING"), "PONG")
		}
	}
	checkTimeAsMember(t, conns)
	checkTimeRisesOnAKey(t, conns)
	c := conns[0]
	expect(t, c.Do("ZINCRBY", "log", "1798796571123456789", "a"), "1798796571123456768")
	expect(t, c.Do("EVAL", "return server.call('INCR', KEYS[1])", "1", "valkey"), int64(1))
	checkComputedRates(t, c)
}

// sendFromAll keeps a command in flight on all connections, and returns how many replies were above 0.
func sendFromAll(t *testing.T, conns []*Conn, rounds int, args ...string) (positive int) {
	t.Helper()
	request := command(args...)
	for range rounds {
		for _, c := range conns {
			c.Raw(request)
		}
		for _, c := range conns {
			reply := c.Reply()
			n, ok := reply.(int64)
			if !ok {
				t.Fatalf("got %v, want an integer", reply)
			}
			if n > 0 {
				positive++
			}
		}
	}
	return positive
}

func checkTimeAsMember(t *testing.T, conns []*Conn) {
	const slidingLog = `local t = redis.call('TIME')
if redis.call('ZCARD', KEYS[1]) >= 1000 then return 0 end
redis.call('ZADD', KEYS[1], t[1], t[1] .. ':' .. t[2])
return redis.call('INCR', KEYS[2])`
	if allowed := sendFromAll(t, conns, 60, "EVAL", slidingLog, "2", "members", "allowed"); allowed != 1000 {
		t.Errorf("a sliding log of 1000 has allowed %d", allowed)
	}
	expect(t, conns[0].Do("GET", "allowed"), "1000")
}

// checkTimeRisesOnAKey lets scripts overtake each other between TIME and their key. The long ones also give up on an
// event loop, and run again.
func checkTimeRisesOnAKey(t *testing.T, conns []*Conn) {
	const isNotLater = `local t = redis.call('TIME')
local now = t[1] * 1000000 + t[2]
for i = 1, now % 4 * 3000 do end
local last = tonumber(redis.call('GET', KEYS[1])) or 0
redis.call('SET', KEYS[1], now)
return now <= last and 1 or 0`
	if n := sendFromAll(t, conns, 6, "EVAL", isNotLater, "1", "last"); n != 0 {
		t.Errorf("%d scripts read a time that is not after their key's", n)
	}
}

func checkComputedRates(t *testing.T, c *Conn) {
	for _, r := range []struct {
		key, computed, exact string
		capacity, unitMs     int64
	}{
		{"a", "1.6666666666666667", "100/m", 100, 600},
		{"b", "1.1574074074074073e-05", "1/d", 1, 86_400_000},
		{"c", "33.333333333333336/m", "100/3m", 33, 1800},
	} {
		capacity := fmt.Sprint(r.capacity)
		expect(t, c.Do("THROTTLE", r.key, capacity, r.computed, "1"), ints(1, r.capacity, r.capacity-1, 0, r.unitMs))

		// A transaction has one time, so the waits are exact although the clock runs.
		fullMs := r.capacity * r.unitMs
		for _, rate := range []string{r.exact, r.computed} {
			expect(t, c.Do("MULTI"), "OK")
			for _, cost := range []string{capacity, "1", capacity} {
				expect(t, c.Do("THROTTLE", r.key+":"+rate, capacity, rate, cost), "QUEUED")
			}
			expect(t, c.Do("EXEC"), []any{
				ints(1, r.capacity, 0, 0, fullMs),
				ints(0, r.capacity, 0, r.unitMs, fullMs),
				ints(0, r.capacity, 0, fullMs, fullMs),
			})
		}
	}
}
