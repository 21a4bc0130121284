//go:build integration && !race

package local_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

func TestReplayGivesTheLiveState(t *testing.T) {
	worked := map[string]bool{}
	for seed := range uint64(*journalSeeds) {
		r, j, now := rand.New(rand.NewPCG(seed, 0)), newJournaled(t), int64(epoch)
		for step := range 500 {
			now += r.Int64N(2) * r.Int64N(1e7<<(seed%7))
			j.FreezeClock(now)
			lines, atomic, before := pick(r, 1+r.IntN(2)*r.IntN(8)), r.IntN(4) == 0, len(j.records)
			if reply := j.run(r, atomic, lines...); reply[0] != '-' {
				worked[lines[0]] = true
			}
			// An override may follow a mark on its policy, which alone changes no decision.
			if whole := atomic || (len(lines) == 1 && !strings.HasPrefix(lines[0], "OVERRIDE")); whole {
				for n := before + 1; n < len(j.records); n++ {
					if h := j.hash(j.recovered(n), now); h != j.hash(j.recovered(before), now) && h != j.hash(j.recovered(len(j.records)), now) {
						t.Fatalf("seed %d, step %d: a crash leaves a part of %q", seed, step, lines)
					}
				}
			}
			switch event := r.IntN(400); {
			case event < 30:
				j.compare(fmt.Sprintf("seed %d, step %d", seed, step))
				if event < 5 {
					j.restart()
				}
			case event < 40:
				j.flush()
			case event < 80:
				j.ks.Sweep(8)
			case event == 80:
				j.must(j.Reset())
			case event < 84:
				j.ks.SetMaxMemory(r.Int64N(3) / 2 * j.ks.UsedMemory())
			}
		}
	}
	for _, line := range workload {
		if !worked[line] && !strings.Contains(line, "error") {
			t.Errorf("%s has never succeeded", line)
		}
	}
}
