//go:build integration && unix

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// TestABackupIsPipedIntoANewCluster runs the commands as an exec into the image does: with the server's variables, its
// locked directory, and no temporary directory.
func TestABackupIsPipedIntoANewCluster(t *testing.T) {
	t.Parallel()
	c := harness.DirectProcesses(t)
	source, g := c.Add("source"), c.AddGroup("n", 3)
	for _, n := range g {
		n.Config.Raft.AwaitRestore = true
	}
	source.Start()
	source.Must("SET", "bulk", strings.Repeat("more than a pipe holds\n", 20_000))
	source.Must("THROTTLE", "k", "10", "1/d", "7")
	g.Start()
	in := func(n *harness.Node) string {
		return "STINT_DIR='" + n.Config.Dir + "' STINT_ADDR=" + n.Addr() + ` "$0" `
	}
	sh := func(script string, wantCode int, want string) {
		t.Helper()
		code, stdout, stderr := harness.Run(t, harness.Command{Program: "sh", Args: []string{"-c", script, harness.Binary(t)}, Env: []string{"TMPDIR=/not/there"}})
		if code != wantCode || !strings.Contains(stdout+stderr, want) {
			t.Fatalf("%s: exit code %d, want %d and %q:\n%s%s", script, code, wantCode, want, stdout, stderr)
		}
	}
	backup, restore := in(source)+"backup -", in(g[1])+"restore - --wait 30s"
	sh(backup+" | head -c 100000 | "+restore, 1, "truncated")
	sh(restore+" < /dev/null", 1, "is empty")
	sh(backup+" > /dev/ptmx", 1, "is a terminal") // opens a new pseudo-terminal
	sh(backup+" | "+restore, 0, "where it is in force")
	g.AwaitServing()
	for _, n := range g {
		if left := n.Must("THROTTLE", "k", "10", "1/d", "0").([]any)[2]; left != int64(3) {
			t.Errorf("%s has %v units left, want 3", n.Name, left)
		}
	}
	for _, n := range c.Nodes {
		entries, _ := os.ReadDir(n.Config.Dir)
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), "stint-backup-") || filepath.Ext(e.Name()) == ".new" {
				t.Errorf("%s is left in the directory of %s", e.Name(), n.Name)
			}
		}
	}
}
