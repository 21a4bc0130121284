//go:build integration

package local_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
)

var journalSeeds = flag.Int("journal-seeds", 5, "how many seeds TestReplayGivesTheLiveState runs")

func pick(r *rand.Rand, n int) (lines []string) {
	for range n {
		line := workload[r.IntN(len(workload))]
		if r.IntN(400) == 0 {
			line = []string{"FLUSHDB", "FLUSHALL"}[r.IntN(2)]
		}
		lines = append(lines, line)
	}
	return lines
}

func TestReplayAfterConcurrentCommands(t *testing.T) {
	j := newJournaled(t)
	for round := range uint64(10) {
		var all sync.WaitGroup
		for client := range uint64(4) {
			all.Go(func() {
				r := rand.New(rand.NewPCG(round, client))
				for step := range 60 {
					j.FreezeClock(max(epoch, j.ks.Latest()) + 1e7)
					j.run(r, r.IntN(4) == 0, pick(r, 4)...)
					j.ks.Sweep(1)
					if client == 0 && step == 20 {
						j.flush()
					}
				}
			})
		}
		all.Wait()
		// The overrides of a deleted policy are freed some time later. This frees them now.
		j.run(rand.New(rand.NewPCG(0, 0)), false, "POLICY SET q 1 1/s", "OVERRIDE SET q k BLOCK", "POLICY DEL q")
		j.compare(fmt.Sprint("round ", round))
	}
}
