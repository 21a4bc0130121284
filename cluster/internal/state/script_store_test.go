package state

import (
	"bytes"
	"io"
	"maps"
	"testing"

	"github.com/hashicorp/raft"
)

type mapCache map[string]string

func (c mapCache) Pin(sha, text string) { c[sha] = text }
func (c mapCache) Flush()               { clear(c) }
func (c mapCache) Has(sha string) bool  { return c[sha] != "" }

// commitScripts applies an edit, in an entry that also takes a unit.
func commitScripts(s *State, e *ScriptEdit) {
	o := s.o.Keyspace.NewOverlay()
	take(o.Begin(1e18), "k", 1)
	s.Apply(&raft.Log{Term: 1, Data: o.Append(e.Append(AppendEntry(nil, WithScripts, 1, s.fence.N+1, 1e18)))})
}

func TestScriptsReachANodeBySnapshotAndBackup(t *testing.T) {
	const first, second = "return '\xff'", "return 2"
	leader, late, cache := newState(t, false), newState(t, false), mapCache{"own": "x"}
	late.o.Scripts = cache
	stream := func() *bytes.Reader {
		var b bytes.Buffer
		if err := writeStream(&b, leader.snapshotHeader(), func(func([]byte) error) (int, error) { return 0, nil }); err != nil {
			t.Fatal(err)
		}
		return bytes.NewReader(b.Bytes())
	}
	install := func(r io.Reader, want mapCache) {
		t.Helper()
		if err := late.Restore(io.NopCloser(r)); err != nil || !maps.Equal(cache, want) {
			t.Errorf("%q, %v; want %q", cache, err, want)
		}
	}
	e := leader.EditScripts()
	e.Load([]byte(first))
	commitScripts(leader, &e)
	install(stream(), mapCache{"own": "x", shaOf([]byte(first)): first})

	e = leader.EditScripts()
	e.Load([]byte("return 3"))
	e.Flush()
	e.Load([]byte(second))
	commitScripts(leader, &e)
	if used(leader) != 2 {
		t.Errorf("%d units were taken beside the scripts", used(leader))
	}
	want := mapCache{shaOf([]byte(second)): second}
	install(stream(), want)

	clear(cache)
	adopted, _, err := newState(t, false).Adopt(stream())
	if err != nil {
		t.Fatal(err)
	}
	install(adopted, want)
}

func TestScriptsAreBounded(t *testing.T) {
	s := newState(t, false)
	text := func(i byte) []byte { return bytes.Repeat([]byte{i}, maxScript) }
	for i := range byte(4) {
		e := s.EditScripts()
		if e.Load(append(text(i), 0)) || e.Load(text(i)) != (i < 3) {
			t.Fatalf("script %d, after %d bytes", i, s.scripts.bytes)
		}
		commitScripts(s, &e)
	}
	e := s.EditScripts()
	if !e.Load(text(0)) || e.Writes != 0 {
		t.Error("a known script needs room or a write")
	}
	e.Flush()
	if e.Has(shaOf(text(0))) || !e.Load(text(3)) {
		t.Error("a flush has made no room")
	}
}

func FuzzApplyScripts(f *testing.F) {
	f.Add([]byte("\x05\x01a\x00rest"))
	f.Add([]byte("\x02\x7fa"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if rest, err := new(State).applyScripts(b); err == nil && !bytes.HasSuffix(b[1:], rest) {
			t.Errorf("%q leaves %q", b, rest)
		}
	})
}
