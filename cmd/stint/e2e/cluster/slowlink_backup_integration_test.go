//go:build integration && unix

package cluster

import (
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

func TestShardsAreBackedUpAndRestoredOverSlowLinks(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{1, 1}, nil)
		s.startLargeMove()
		s.awaitLargeMove(time.Minute)
		g := awaiting(b, 1)
		g.Start()
		b.limitBandwidth(megabit, append(s.nodes.Names(), harness.Operator, g[0].Name)...)
		backup := b.shell(s.nodes[0]).want(0, "verified it", "backup", "-")
		piping(b, g[0], backup).want(0, "where it is in force: 2 keys", "restore", "-")
	})
}

func TestABackupWaitsForAPartThatKeepsArriving(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		n := b.Add("single")
		n.Start()
		n.Must("SET", "k", bulk)
		b.limitBandwidth(megabit/10, harness.Operator, n.Name) // a part of 512 KiB takes longer than silenceTimeout
		b.shell(n).want(0, "verified it", "backup", "-")
	})
}

// silenceTimeout is how long stint backup and stint restore wait for the next byte, with a second to spare.
const silenceTimeout = 31 * time.Second

func TestABackupFailsSoonAfterItsConnectionGoesSilent(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		n := b.Add("single")
		n.Start()
		n.Must("SET", "k", slowValue)
		b.limitBandwidth(megabit, harness.Operator, n.Name)
		const silentAfter = 5 * time.Second
		time.AfterFunc(silentAfter, func() { b.Network().Silence(harness.Operator, n.Name, func(int) bool { return true }) })
		begun := time.Now()
		b.shell(n).want(1, "read the backup from "+n.Addr()+": no reply in time", "backup", "-")
		if waited := time.Since(begun) - silentAfter; waited > silenceTimeout {
			t.Errorf("the backup has waited %v on a silent connection", waited)
		}
	})
}

func TestARestoreIsRetriedSoonAfterItsConnectionGoesSilent(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		backup, g := backupOf(b, "single"), awaiting(b, 1)
		g.Start()
		b.limitBandwidth(megabit, harness.Operator, g[0].Name)
		var restore sync.WaitGroup
		defer restore.Wait()
		restore.Go(func() {
			if code, out, errs := piping(b, g[0], backup).run("restore", "-", "--wait", "1m"); code != 0 {
				t.Errorf("exit code %d, %s%s", code, out, errs)
			}
		})
		b.silenceUpload(harness.Operator, g[0].Name)
		awaitRestored(b, g)
	})
}
