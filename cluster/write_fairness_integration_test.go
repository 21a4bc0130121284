//go:build integration

package cluster

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

func TestLargeRepliesEndABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 3, 0, nil)
		defer s.stop()
		time.Sleep(5 * time.Second)
		const long, n = 10_000, 100
		for i, node := range s.nodes {
			var lines []string
			want := ""
			for j := range n {
				lines = append(lines, fmt.Sprintf("take k%d 1", i), fmt.Sprint("long ", long))
				want += fmt.Sprintf("1 %d;%s", slowLimit.Capacity-int64(j)-1, strings.Repeat("x", long))
			}
			got, most := runAll(t, node.Group, lines...)
			if got != want {
				t.Errorf("node %d: %d bytes of replies, and not the %d there should be", i, len(got), len(want))
			}
			if bound := 2*store.ReplyBytes + long; most > bound {
				t.Errorf("node %d: %d bytes of replies in one batch, want at most %d", i, most, bound)
			}
		}
	})
}
