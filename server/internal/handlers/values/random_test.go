//go:build !race

package values_test

import (
	"fmt"
	"testing"
)

// Each reply is expected 200 times. Half or twice as many are seven standard deviations away.
func TestRandomRepliesAreUniform(t *testing.T) {
	run := newNode(t, 0)
	uniform := func(replies int, args ...string) {
		t.Helper()
		seen := map[string]int{}
		for range 200 * replies {
			seen[run(words(args...))]++
		}
		for reply, n := range seen {
			if len(seen) != replies || n < 100 || n > 400 {
				t.Errorf("%s: %d different replies, want %d; %q came %d times", args, len(seen), replies, reply, n)
				return
			}
		}
	}
	run(words("SADD", "s", "a", "b"))
	run(words("HSET", "h", "a", "1", "b", "2"))
	uniform(2, "RANDOMKEY")
	run(words("ZADD", "z", "1", "a", "2", "b"))
	uniform(2, "SRANDMEMBER", "s")
	uniform(8, "SRANDMEMBER", "s", "-3")
	uniform(8, "HRANDFIELD", "h", "-3", "WITHVALUES")
	uniform(8, "ZRANDMEMBER", "z", "-3", "WITHSCORES")
	uniform(2, "EVAL", "local m = redis.call('SPOP', 's') redis.call('SADD', 's', m) return m", "0")
	for i := range 97 {
		run(words("SET", fmt.Sprintf("%0*d", i%20, i), "1"))
	}
	uniform(100, "RANDOMKEY")
}
