//go:build !race

package local_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// These tests are long and use one goroutine, so the race detector could only slow them down.

// TestVectors runs the oracle's sequences through the command table, a batch
// for each time.
func TestVectors(t *testing.T) {
	files, err := filepath.Glob("../../engine/testdata/vectors/*.jsonl")
	if err != nil || len(files) == 0 {
		t.Fatalf("no vectors: %v", err)
	}
	for _, file := range files {
		f, err := os.Open(file)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		lines := bufio.NewScanner(f)
		lines.Buffer(nil, 1<<20)
		_, s := newStore(t)
		for lines.Scan() {
			var v struct {
				Name  string
				Steps []struct {
					At    int64 `json:"at_ns"`
					Cmd   []string
					Reply json.RawMessage
				}
			}
			if err := json.Unmarshal(lines.Bytes(), &v); err != nil {
				t.Fatal(err)
			}
			s.Reset()
			for i, step := range v.Steps {
				s.FreezeClock(step.At)
				got, want := run(t, s, request(t, step.Cmd...)), wire(t, step.Reply)
				if got != want && !(want[0] == '-' && strings.HasPrefix(got, want)) {
					t.Fatalf("%s, step %d: %q replied %q, want %q", v.Name, i, step.Cmd, got, want)
				}
			}
		}
		if err := lines.Err(); err != nil {
			t.Fatal(err)
		}
	}
}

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
