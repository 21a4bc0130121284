package scripts_test

import (
	"strings"
	"testing"
)

// These tests cover what Redis does without promising it, and the differential test masks or never generates.

// A sliding log counts two requests as one if their members are equal. A new node stands for a restart or a failover.
// Each member has at least 42 random bits.
func TestMembersDifferBetweenRuns(t *testing.T) {
	for _, member := range []string{"tostring({})", "tostring(function() end)", "tostring(math.random())"} {
		seen := map[string]bool{}
		for range 2 {
			n := newNode(t)
			for range 10 {
				n.do(2, "EVAL", "math.randomseed(1)", "0")
				seen[n.do(2, "EVAL", "return "+member, "0")] = true
			}
		}
		if len(seen) != 20 {
			t.Errorf("%s has %d values in 20 runs", member, len(seen))
		}
	}
}

func TestUnpromisedReplies(t *testing.T) {
	for _, c := range []struct{ name, source, want string }{
		{"an address identifies a table", "local a, b = {}, {} return {tostring(tostring(a) == tostring(a)), tostring(tostring(a) == tostring(b)), #tostring(a)}", "true false 21"},
		{"a seed repeats", "local function draw(s) math.randomseed(s) return math.random() end return {tostring(draw(1) == draw(1)), tostring(draw(1) == draw(2))}", "true false"},
		{"TTL rounds to the nearest second", "local function ttl(ms) redis.call('SET', 'k', 1, 'PX', ms) return redis.call('TTL', 'k') end return {ttl(499), ttl(500), ttl(1499), ttl(1500)}", "0 1 1 2"},
		{"ZSCAN is ordered by score", "redis.call('ZADD', 'z', 2, 'a', 1, 'b') return redis.call('ZSCAN', 'z', 0, 'COUNT', 1)[2]", "b 1 a 2"},
		{"a hash keeps the order written", "redis.call('HSET', 'h', 'tokens', 5, 'last', 9) return redis.call('HGETALL', 'h')", "tokens 5 last 9"},
		{"a set of integers is ordered by value", "redis.call('SADD', 's', 10, 9) return redis.call('SMEMBERS', 's')", "9 10"},
	} {
		got := newNode(t).do(2, "EVAL", "return table.concat((function() "+c.source+" end)(), ' ')", "0")
		if !strings.HasSuffix(got, "\n"+c.want+"\r\n") {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
