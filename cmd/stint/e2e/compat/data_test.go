//go:build compat && unix

package compat

import (
	"path/filepath"
	"testing"
)

// TestData opens the data directories and the backups of each release.
func TestData(t *testing.T) {
	eachRelease(t, every, func(t *testing.T, old *build) {
		for mode, create := range modes {
			if mode == "cluster" && testing.Short() && old != newest {
				continue // a strict server has the same files
			}
			parallel(t, mode, func(t *testing.T) {
				d := create(t).start(old)
				verify := d.fill()
				backup := filepath.Join(t.TempDir(), "backup")
				if mode == "single" {
					d.stop()
					old.run(t, "backup", backup, "--dir", d[0].dir)
				} else {
					// The first node restarts from a snapshot, any others from their logs.
					d[0].do("RAFT SNAPSHOT")
					old.run(t, "backup", backup, "--from", d[0].addr)
					d.stop()
				}

				t.Log("the data directory")
				verify(d.start(current))
				if len(d) > 1 {
					for _, n := range d { // replies come from the leader's copy
						d.lead(n)
						verify(deployment{n})
					}
				}
				d.stop()

				t.Log("the backup")
				current.run(t, "inspect", backup)
				restored := create(t)
				current.run(t, "restore", backup, "--dir", restored[0].dir)
				verify(restored.start(current))

				if old.rollsBack(mode) && len(d) == 1 { // TestUpgrade rolls a cluster back
					t.Log("a rollback, with a directory and a backup that the current build has written")
					d.start(current) // the restored one has a gap in its histories, which a release would not report
					current.run(t, "backup", backup+".new", "--from", d[0].addr)
					d.stop()
					verify(d.start(old))
					again := create(t)
					old.run(t, "restore", backup+".new", "--dir", again[0].dir)
					verify(again.start(old))
				}
			})
		}
	})
}
