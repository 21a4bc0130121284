package engine

import (
	"bufio"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/testdata/vectors"
)

// vector is a sequence of commands with the replies of an oracle that
// calculates in exact rationals.
type vector struct {
	Name  string
	Steps []struct {
		At    int64 `json:"at_ns"`
		Cmd   []string
		Reply json.RawMessage
	}
}

func readVectors(t *testing.T, visit func(vector)) {
	t.Helper()
	files, err := filepath.Glob("testdata/vectors/*.jsonl")
	if err != nil || len(files) == 0 {
		t.Fatalf("no vectors: %v", err)
	}
	sequences := 0
	for _, file := range files {
		f, err := os.Open(file)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		lines := bufio.NewScanner(f)
		lines.Buffer(nil, 1<<20)
		for lines.Scan() {
			var v vector
			if err := json.Unmarshal(vectors.Adapt(t, lines.Bytes()), &v); err != nil {
				t.Fatal(err)
			}
			sequences++
			visit(v)
		}
		if err := lines.Err(); err != nil {
			t.Fatal(err)
		}
	}
	if sequences != 640 {
		t.Fatalf("%d sequences, want 640", sequences)
	}
}

// step runs step i of v and compares the reply.
func (v *vector) step(t *testing.T, ks *Keyspace, i int) {
	t.Helper()
	v.stepOn(t, ks.Begin(v.Steps[i].At), i)
}

// stepOn is step with a transaction of the caller's.
func (v *vector) stepOn(t *testing.T, tx *Tx, i int) {
	t.Helper()
	s := v.Steps[i]
	want := string(s.Reply)
	if strings.HasPrefix(want, "{") {
		want = `"WRONGTYPE"`
		if !strings.Contains(string(s.Reply), "WRONGTYPE") {
			t.Fatalf("%s: unknown error %s", v.Name, s.Reply)
		}
	}
	got, err := json.Marshal(command(t, tx, s.Cmd))
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Fatalf("%s, step %d: %q at %d replied %s, want %s", v.Name, i, s.Cmd, s.At, got, want)
	}
}
