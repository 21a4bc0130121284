package cluster

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/store"
)

// clearedLog is told when the note that an import has begun goes.
type clearedLog struct {
	*memLog
	cleared func()
}

func (l clearedLog) Set(key, val []byte) error {
	if bytes.Equal(key, keyImport) && len(val) == 0 {
		l.cleared()
	}
	return l.memLog.Set(key, val)
}

type fullSnapshots struct{ raft.SnapshotStore }

func (fullSnapshots) Create(raft.SnapshotVersion, uint64, uint64, raft.Configuration, uint64, raft.Transport) (raft.SnapshotSink, error) {
	return nil, syscall.ENOSPC
}

// TestAStateIsTakenInOnce stops a node between the founding of its cluster and the end
// of the import: it goes on with that. Then it has a state, and no file replaces it.
func TestAStateIsTakenInOnce(t *testing.T) {
	ks, err := engine.New(engine.Options{Track: true})
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now().UnixNano()
	tx := ks.Begin(now)
	if _, err := tx.Throttle([]byte("k"), slowLimit, 7, limit.Consume); err != nil {
		t.Fatal(err)
	}
	tx.End()
	var state bytes.Buffer
	if err := WriteConverted(&state, now, gap.Loss{}, func(write func([]byte) error) error {
		chunk, _ := ks.Dump().Append(nil, 1<<20)
		return write(chunk)
	}); err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	put := func(b []byte) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, ImportFile), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	failed := make(chan error, 1)
	cleared := func() {
		if _, err := os.Stat(filepath.Join(dir, ImportFile)); err == nil {
			t.Error("a node that is killed now does not start again: the file is still there")
		}
	}
	n := newNode(t, SoloNode, func(c *Config) {
		c.Dir, c.Fatal, c.Log = dir, func(err error) { failed <- err }, clearedLog{c.Log.(*memLog), cleared}
	})
	put(state.Bytes()[:state.Len()-1])
	n.start()
	if err := <-failed; !strings.Contains(err.Error(), "cannot be used") {
		t.Errorf("a state that is cut off: %v", err)
	}
	n.stop()

	put(state.Bytes())
	full := n.Group.cfg
	full.Snapshots = fullSnapshots{n.snaps}
	if n.Group, err = Open(full); err != nil {
		t.Fatal(err)
	}
	if err := <-failed; !strings.Contains(err.Error(), syscall.ENOSPC.Error()) {
		t.Errorf("an import on a full disk: %v", err)
	}
	n.stop()

	if err := os.Remove(filepath.Join(dir, ImportFile)); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(full); err == nil || !strings.Contains(err.Error(), "put the file back") {
		t.Fatalf("a start without the file of an unfinished import: %v", err)
	}

	put(state.Bytes())
	n.start()
	if got, o := do(n.Group, "take k 1"); o != store.Decided || got != "1 999992;" {
		t.Errorf("%q (%v), want 999992 left", got, o)
	}
	n.stop()

	put(state.Bytes())
	c := n.Group.cfg
	if g, err := Open(c); err == nil || !strings.Contains(err.Error(), "holds two states") {
		t.Errorf("a node with a state takes in another: %v", err)
		if err == nil {
			n.Group = g
			n.stop()
		}
	}
}
