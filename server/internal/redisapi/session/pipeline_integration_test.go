//go:build integration

package session

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/resp"
)

// A few bytes may ask for many: what a pipeline holds at a time must not grow with it.
func TestRepliesOfTheStoreComeInPieces(t *testing.T) {
	s := newNode(t)
	send(s, "DEBUG CLOCK 1000000000")
	for i := range 100 {
		send(s, fmt.Sprintf("ACQUIRE leases 1000 1h 1 ID %0128d", i))
		send(s, fmt.Sprintf("POLICY SET policy-%d token-bucket 100 100/m", i))
	}
	for _, line := range []string{"INSPECT leases", "POLICY LIST"} {
		one, _ := send(s, line)
		if len(one) < 10_000 {
			t.Fatalf("%s replies %d bytes only", line, len(one))
		}
		const n = 1000
		for range n {
			s.Command(words(line), true)
		}
		total := 0
		for more := true; more; {
			var out []byte
			out, more, _ = s.Flush(nil, false)
			if len(out) > 2*resp.FlushBytes+len(one) {
				t.Fatalf("%s: %d bytes at a time", line, len(out))
			}
			if strings.Count(string(out), one)*len(one) != len(out) {
				t.Fatalf("%s: a piece of %d bytes is not made of whole replies", line, len(out))
			}
			total += len(out)
		}
		if total != n*len(one) {
			t.Errorf("%s: %d bytes for %d commands, want %d", line, total, n, n*len(one))
		}
	}
}
