//go:build unix && integration && !race

package cluster

import (
	"fmt"
	"testing"
	"time"
)

// TestAClockThatIsWrongIsNotFollowed: one node's clock is an hour ahead. Whoever
// leads, and after all were down at once, time goes on as it should: an hour ahead
// every limit would be full again.
func TestAClockThatIsWrongIsNotFollowed(t *testing.T) {
	for _, offset := range []time.Duration{time.Hour, -time.Hour} {
		t.Run(offset.String(), func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				c := b.startCluster(3, func(i int, n *node) {
					if i == 1 {
						n.Clock.Step(offset)
					}
				})
				r := seeded(t)
				for i, fault := range []func(){
					func() {
						until(time.Second, func() {
							_, _ = c.nodes.AwaitLeader().Do("RAFT", "TRANSFER", c.nodes[r.IntN(3)].Name)
							during(100 * time.Millisecond)
						})
					},
					func() { c.must("RAFT", "TRANSFER", "n2"); during(time.Second) },
					func() {
						for _, n := range c.nodes {
							n.Kill()
						}
						for _, n := range c.nodes {
							n.Start()
						}
						c.nodes.AwaitLeader()
						during(time.Second)
					},
				} {
					o := newRound(c, r, fmt.Sprintf("clock-%s-%d", offset, i), false)
					for _, w := range o.run(fault) {
						t.Error(w)
					}
					o.compareClocks(t, offset < 0)
				}
				c.converged()
			})
		})
	}
}

// clockError is how far the time of decisions may be from the true one: a clock is
// believed that is at most 5 s ahead, and a new leader may step back by a second.
const clockError = 7 * time.Second

// compareClocks compares the times of decisions with the clock here. After all
// nodes were down, the lower one of two clocks decides, and so time may be behind
// where one of them is: that gives nothing away.
func (o *round) compareClocks(t *testing.T, behind bool) {
	for _, op := range o.h.ops {
		r := op.Output.(result)
		if !r.known {
			continue
		}
		called, returned := o.h.begun.Add(time.Duration(op.Call)), o.h.begun.Add(time.Duration(op.Return))
		early, late := called.Sub(time.Unix(0, r.stamp)), time.Unix(0, r.stamp).Sub(returned)
		if late > clockError || (early > clockError && !behind) {
			t.Errorf("%s: decided at a time that is %v ahead of the clock", describe(op.Input, op.Output), late)
			return
		}
	}
}
