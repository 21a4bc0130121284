//go:build integration && !race

package values_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
)

// TestAReplyThatNobodyIsSentTakesNoMemory asks for one large string many times.
func TestAReplyThatNobodyIsSentTakesNoMemory(t *testing.T) {
	const maxOutput = 1 << 20
	run := newNode(t, maxOutput)
	large := strings.Repeat("x", 100_000)
	run(words("SET", "k", large))
	run(words("HSET", "h", "f", large))
	run(words("SADD", "s", large))
	run(words(append([]string{"RPUSH", "l"}, make([]string, 400_000)...)...))
	run(words("SETRANGE", "long", "5000000", "x"))
	var again command.Transaction
	for range 1000 {
		again.Queued(0, 2, words("GET", "k"), 0)
	}
	for _, args := range [][][]byte{
		many("k", "MGET"), many("f", "HMGET", "h"),
		words("SRANDMEMBER", "s", "-1000"), again.Args(),
		words("LPOS", "l", "", "COUNT", "0"), words("GET", "long"),
	} {
		if n := len(run(args)); n <= maxOutput || n > maxOutput+store.ReplyBytes+2*len(large) {
			t.Errorf("%s: %d bytes", args[0], n)
		}
	}
	if got := run(many("k", "EVAL", "return #redis.call('MGET', unpack(ARGV))", "0")); !strings.Contains(got, "64 MiB") {
		t.Errorf("EVAL: %.100q", got)
	}
}

// many are words, and the last one a thousand times.
func many(last string, args ...string) [][]byte {
	return words(append(args, slices.Repeat([]string{last}, 1000)...)...)
}
