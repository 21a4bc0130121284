//go:build unix && integration

package cluster

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stint-dev/stint/server/embedded"
)

// TestOneNodeDecidesInOneOrder is the proof that LIMITALL is one decision on a single
// node too, whose event loops run at the same time: all that connections were
// answered about some keys is what one command after the other would have given.
func TestOneNodeDecidesInOneOrder(t *testing.T) { decidesInOneOrder(t, 4) }

func decidesInOneOrder(t *testing.T, histories int) {
	for _, durability := range []embedded.Durability{embedded.DurabilityNone, embedded.DurabilityInterval} {
		t.Run(string(durability), func(t *testing.T) {
			b, r := processes(t), seeded(t)
			n := b.startSingle(durability)
			for i := 0; i < histories && !t.Failed(); i++ {
				h := newHistory()
				g := newGroupOn(n, fmt.Sprintf("%s-%d", durability, i), i%2 == 0)
				together(connections, r, func(id int, r *rand.Rand) { h.pipelines(t, id, b.connect(n), g, r) })
				for _, w := range h.violations("single", b.keep) {
					t.Error(w)
				}
			}
		})
	}
}
