//go:build slow

package cluster

import (
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// TestAHungFsyncDeposesTheLeader has strace hold up the leader's syncs.
func TestAHungFsyncDeposesTheLeader(t *testing.T) {
	if _, err := exec.LookPath("strace"); err != nil {
		t.Log("strace is not installed: not tried")
		return
	}
	eachLogStore(t, func(t *testing.T, store string) {
		c := startCluster(t, mustProgram(t), func(_ int, n *node) { n.args = append(n.args, "--raft-log", store) })
		old := c.mustLeader()
		strace := exec.Command("strace", "-f", "-qq", "-e", "signal=none", "-e", "trace=fdatasync",
			"-e", "inject=fdatasync:delay_enter=60000000", "-p", strconv.Itoa(old.cmd.Process.Pid))
		strace.Stderr = old
		if err := strace.Start(); err != nil {
			t.Fatal(err)
		}
		release := sync.OnceFunc(func() { _ = strace.Process.Kill(); _ = strace.Wait() })
		defer release()
		forbidden := func() bool { return strings.Contains(old.text(), "Operation not permitted") }
		eventually(t, patience, "the leader notices", func() bool {
			_, _ = old.ask("INCR", "n")
			return strings.Contains(old.text(), "the disk hangs") || forbidden()
		})
		if forbidden() {
			t.Log("strace may not attach: not tried")
			return
		}
		eventually(t, patience, "the others decide", func() bool { _, err := c.followers(old)[0].ask("INCR", "n"); return err == nil })
		release()
		c.converged()
		c.upright()
	})
}
