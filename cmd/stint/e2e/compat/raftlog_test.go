//go:build compat && unix

package compat

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/persist"
)

// TestRaftLog gives the releases without a WAL a directory in each state of a conversion. The entries are a
// release's own, so only the store can make it refuse them.
func TestRaftLog(t *testing.T) {
	eachRelease(t, below(walLevel), func(t *testing.T, old *build) {
		d := newStrict(t).start(old)
		verify, n := d.fill(), d[0]
		d.stop()
		path, segments, saved := filepath.Join(n.dir, persist.LogFileName), filepath.Join(n.dir, "raft.wal"), t.TempDir()
		convert := func(store string) {
			l, err := persist.OpenLog(path, persist.LogOptions{Store: store})
			must(t, err)
			must(t, l.Close())
		}
		convert(persist.LogWAL)
		must(t, os.CopyFS(saved, os.DirFS(segments)))
		n.refusesWAL(old)

		t.Log("before the rename of a conversion to bolt")
		must(t, os.WriteFile(path+".new", []byte("half"), 0o600))
		n.refusesWAL(old)

		t.Log("after that rename, or before that of a conversion to wal")
		l, err := persist.OpenLog(path, persist.LogOptions{Store: persist.LogBolt})
		must(t, err)
		must(t, l.Set([]byte("stint/converting"), []byte{1}))
		must(t, l.Close())
		must(t, os.CopyFS(segments, os.DirFS(saved)))
		verify(d.start(old))
		d.stop()

		t.Log("the stale segments are not used")
		verify(d.start(current))
		if _, err := os.Stat(segments); err == nil || n.info()["raft_log_store"] != persist.LogBolt {
			t.Error("the directory has not stayed on bolt")
		}

		fresh := newStrict(t).start(current)
		fresh.stop()
		fresh[0].refusesWAL(old)
	})
}

// refusesWAL wants a release to exit and leave the stopped node's log as it is.
func (n *node) refusesWAL(old *build) {
	n.t.Helper()
	read := func() map[string]string {
		files, dir := map[string]string{}, os.DirFS(n.dir)
		names, err := fs.Glob(dir, "raft.wal/*")
		must(n.t, err)
		for _, name := range append(names, persist.LogFileName) {
			b, err := fs.ReadFile(dir, name)
			must(n.t, err)
			files[name] = string(b)
		}
		return files
	}
	before := read()
	_, err := old.try(n.t, append([]string{"--addr", n.addr, "--dir", n.dir}, n.flags...)...)
	if !strings.Contains(fmt.Sprint(err), "is of format 2") || !maps.Equal(before, read()) {
		n.t.Fatalf("%s on a WAL: %v", old.name, err)
	}
}

// TestOlderClusterRollsBackFromWAL follows the documented way back for a converted node of a mixed cluster.
func TestOlderClusterRollsBackFromWAL(t *testing.T) {
	eachReleaseCostly(t, mixesBelow(walLevel), func(t *testing.T, old *build) {
		d := newCluster(t).start(old)
		d.lead(d[0])
		n := d[2]
		startOn := func(store string) {
			flags := n.flags
			n.flags = append(flags, "--raft-log", store)
			n.start(current)
			n.flags = flags
			d.awaitConvergence()
		}
		n.stop()
		startOn(persist.LogWAL)
		verify := d.fill()
		n.stop()
		n.refusesWAL(old)
		startOn(persist.LogBolt)
		d.replace(n, old)
		d.lead(n)
		verify(d)
	})
}
