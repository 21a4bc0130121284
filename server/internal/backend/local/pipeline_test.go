package local_test

import (
	"math/rand/v2"
	"sync"
	"testing"
)

func TestConcurrentPipelinesLoseNoIncrement(t *testing.T) {
	j := newJournaled(t)
	var all sync.WaitGroup
	sameDB := func() *rand.Rand { return rand.New(rand.NewPCG(1, 0)) }
	for range 8 {
		all.Go(func() {
			for range 2500 {
				j.run(sameDB(), false, "INCREX n", "INCREX n")
			}
		})
	}
	all.Wait()
	if got := j.run(sameDB(), false, "INCRBY n 0"); got != ":40000\r\n" {
		t.Errorf("%q after 40000 increments", got)
	}
}
