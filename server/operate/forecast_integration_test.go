//go:build integration && !race

package operate

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// TestForecastIsWhatPeekSaysThen uses keys of every algorithm at random moments. Then it moves the clock to each point of
// the forecast and asks the server itself.
func TestForecastIsWhatPeekSaysThen(t *testing.T) {
	for _, spec := range specs {
		t.Run(spec, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 0))
			for range 20 {
				n := newNode(t)
				n.do("POLICY SET p " + spec)
				k := n.look("p:k")
				if len(k.Forecast) != 1 || k.Forecast[0].Left != k.Limit {
					t.Errorf("a new key: %+v", k)
				}
				now := int64(0)
				for range random.IntN(20) {
					now += random.Int64N(20_000)
					n.at(now)
					n.do(fmt.Sprintf("LIMIT p k %d", 1+random.Int64N(1+k.Limit/3)))
				}
				n.agrees(now, "p:k")
				if t.Failed() {
					return
				}
			}
		})
	}
}
