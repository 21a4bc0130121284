//go:build integration && unix

package e2e

import (
	"bufio"
	"bytes"
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/testdata/vectors"
)

// sequence is one line of a file of vectors: commands at absolute times with
// the replies of an oracle in exact rationals.
type sequence struct {
	Name  string
	Steps []struct {
		AtNs  int64 `json:"at_ns"`
		Cmd   []string
		Reply any
	}
}

// sequences reads at most so many sequences from a file of vectors.
func sequences(t *testing.T, path string, most int) []sequence {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var all []sequence
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 1<<20)
	for len(all) < most && lines.Scan() {
		var s sequence
		dec := json.NewDecoder(bytes.NewReader(vectors.Adapt(t, lines.Bytes())))
		dec.UseNumber() // a float64 does not hold every integer of a reply
		if err := dec.Decode(&s); err != nil {
			t.Fatal(err)
		}
		all = append(all, s)
	}
	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
	return all
}

// vectorFiles are the files of vectors that the engine's tests use too.
func vectorFiles(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob("../../../engine/testdata/vectors/*.jsonl")
	if err != nil || len(files) < 8 {
		t.Fatalf("%d files of vectors, %v; want at least 8", len(files), err)
	}
	return files
}

// wire is a reply of a vector as the raw reader gives it.
func wire(v any) any {
	switch v := v.(type) {
	case json.Number:
		n, err := v.Int64()
		if err != nil {
			panic(err)
		}
		return n
	case []any:
		all := make([]any, len(v))
		for i := range v {
			all[i] = wire(v[i])
		}
		return all
	}
	return v
}

// run sends the steps from up to but without to as one pipeline, each after
// the clock was set, and compares the replies.
func (s *sequence) run(t *testing.T, c *Conn, from, to int) {
	t.Helper()
	var b strings.Builder
	for _, step := range s.Steps[from:to] {
		b.WriteString(command("DEBUG", "CLOCK", strconv.FormatInt(step.AtNs, 10)))
		b.WriteString(command(step.Cmd...))
	}
	c.Raw(b.String())
	for i := from; i < to; i++ {
		expect(t, c.Reply(), "OK")
		got := c.Reply()
		if m, ok := s.Steps[i].Reply.(map[string]any); ok {
			if e, ok := got.(Error); !ok || !strings.HasPrefix(string(e), m["error"].(string)) {
				t.Fatalf("%s, step %d, %q: got %#v, want an error that begins with %v", s.Name, i, s.Steps[i].Cmd, got, m["error"])
			}
			continue
		}
		if want := wire(s.Steps[i].Reply); !reflect.DeepEqual(got, want) {
			t.Fatalf("%s, step %d, %q: got %v, want %v", s.Name, i, s.Steps[i].Cmd, got, want)
		}
	}
}

func TestVectorsOverTheWire(t *testing.T) {
	t.Parallel()
	var all []sequence
	for _, file := range vectorFiles(t) {
		all = append(all, sequences(t, file, math.MaxInt)...)
	}
	if len(all) < 640 {
		t.Errorf("%d sequences, want 640", len(all))
	}
	for _, proto := range []string{"2", "3"} {
		c := start(t, "--enable-debug-command", "--durability", "none").Dial()
		c.Do("HELLO", proto)
		for _, seq := range all {
			expect(t, c.Do("DEBUG", "RESET"), "OK")
			seq.run(t, c, 0, len(seq.Steps))
		}
	}
}

// TestVectorsGoOnAfterARestart restarts the server in the middle of a sequence: for
// each kind of limit once stopped in order, and once killed. That every
// sequence goes on from what was written is shown where no process is needed, by
// TestVectorsWithRestarts of package engine.
func TestVectorsGoOnAfterARestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := start(t, "--dir", dir, "--enable-debug-command", "--interval", "1h")
	for _, file := range vectorFiles(t) {
		// The second half of these depends on the first; that of the first two does not
		// for every kind.
		for i, seq := range sequences(t, file, 4)[2:] {
			c := s.Dial()
			expect(t, c.Do("DEBUG", "RESET"), "OK")
			middle := len(seq.Steps) / 2
			seq.run(t, c, 0, middle)
			if i == 0 {
				s.Stop()
			} else {
				s.Kill()
			}
			c.Close()
			s = start(t, "--dir", dir, "--enable-debug-command", "--interval", "1h",
				"--debug-clock", strconv.FormatInt(seq.Steps[middle].AtNs, 10))
			seq.run(t, s.Dial(), middle, len(seq.Steps))
		}
	}
}
