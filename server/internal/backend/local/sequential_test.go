//go:build !race

package local_test

import (
	"bufio"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/testdata/vectors"
)

// These tests are long and use one goroutine, so the race detector could only slow them down.

// TestVectors runs the oracle's sequences through the command table, a batch
// for each time.
func TestVectors(t *testing.T) { runVectors(t, 8) }

func runVectors(t *testing.T, stride int) {
	files, err := filepath.Glob("../../../../engine/testdata/vectors/*.jsonl")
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
		for line := 0; lines.Scan(); line++ {
			if line%stride != 0 {
				continue
			}
			var v struct {
				Name  string
				Steps []struct {
					At    int64 `json:"at_ns"`
					Cmd   []string
					Reply json.RawMessage
				}
			}
			if err := json.Unmarshal(vectors.Adapt(t, lines.Bytes()), &v); err != nil {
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
