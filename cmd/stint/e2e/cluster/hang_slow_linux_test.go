//go:build slow

package cluster

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// TestAHungFsyncDeposesTheLeader has strace hold up the leader's syncs.
func TestAHungFsyncDeposesTheLeader(t *testing.T) {
	harness.NeedProgram(t, "strace")
	eachLogStore(t, func(t *testing.T, store string) {
		c := processes(t).startCluster(3, func(_ int, n *node) { n.Config.Raft.Log = store })
		old := c.nodes.AwaitLeader()
		strace := harness.Launch(t, harness.Command{Program: "strace", Output: old, Args: []string{
			"-f", "-qq", "-e", "signal=none", "-e", "trace=fdatasync",
			"-e", "inject=fdatasync:delay_enter=60000000", "-p", strconv.Itoa(old.Process().Pid()),
		}})
		forbidden := func() bool { return strings.Contains(old.Log(), "Operation not permitted") }
		c.Eventually("the leader notices", func() bool {
			_, _ = old.Do("INCR", "n")
			return strings.Contains(old.Log(), "the disk hangs") || forbidden()
		})
		if forbidden() {
			t.Skip("needs CAP_SYS_PTRACE to attach strace to the leader")
		}
		c.Eventually("the others decide", func() bool { _, err := c.nodes.Without(old)[0].Do("INCR", "n"); return err == nil })
		strace.Kill()
		c.converged()
	})
}
