//go:build !race

package session

import (
	"bytes"
	"strconv"
	"testing"
)

// Only a page that fills up or empties allocates, which is less than once a decision.
func TestASlidingLogInASortedSetAllocatesNothing(t *testing.T) {
	for _, members := range []int64{10, 100, 2000} {
		s, out := deciding(t), make([]byte, 0, 4096)
		remove, add := words("ZREMRANGEBYSCORE k -inf 0"), words("ZADD k 0 0")
		commands := [][][]byte{words("WATCH k"), words("MULTI"), remove, add, words("ZCARD k"), words("PEXPIRE k 60000"), words("EXEC")}
		now := int64(10_000)
		decide := func() {
			now++
			remove[3] = strconv.AppendInt(remove[3][:0], now-members, 10)
			add[2] = strconv.AppendInt(add[2][:0], now, 10)
			add[3] = add[2]
			for _, args := range commands {
				s.Command(args, true)
			}
			out, _, _ = s.Flush(out[:0], false)
		}
		for range members {
			decide()
		}
		n := testing.AllocsPerRun(500, decide)
		want := "*4\r\n:1\r\n:1\r\n:" + strconv.FormatInt(members, 10) + "\r\n:1\r\n"
		if n != 0 || !bytes.HasSuffix(out, []byte(want)) {
			t.Errorf("%d members: %v allocations for %q, want none and %q", members, n, out, want)
		}
	}
}
