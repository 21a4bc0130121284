//go:build unix && slow

package cluster

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine"
)

// TestAClusterIsUpgradedNodeByNode rolls from this source (make compat starts from the
// releases) to a program that knows a format level more, while units are taken. What is
// written is raised when the last node knows it, and not before; from then on the
// older program can neither join nor start.
func TestAClusterIsUpgradedNodeByNode(t *testing.T) {
	now := mustProgram(t)
	next, err := build("next", "-tags", "stintbugs")
	if err != nil {
		t.Fatal(err)
	}
	c := startCluster(t, now, nil)
	take := []string{"THROTTLE", "upgraded", "1000", "1/h"}
	units := int64(0)
	spend := func() {
		t.Helper()
		for _, n := range c.nodes {
			w := &wire{addr: n.addr}
			_, o, err := w.do(10*time.Second, take)
			w.close()
			if o != decided {
				t.Fatalf("node %s decides nothing: %v", n.name, err)
			}
			units++
		}
	}
	level := func(n *node) string { return n.info()["format_level"] }
	spend()
	higher := strconv.Itoa(engine.FormatLevel + 1)
	for i, n := range c.nodes {
		n.stop()
		n.program, n.env = next, append(n.env, "STINT_TEST_LEVEL="+higher)
		n.start()
		c.ready()
		spend()
		if i == len(c.nodes)-1 {
			continue
		}
		// The newest leads, and is the one to raise the level; but not yet.
		c.must("RAFT", "TRANSFER", n.name)
		until(time.Second, func() {
			for _, other := range c.nodes {
				if level(other) == higher {
					t.Fatalf("node %s writes at level %s before all nodes know it", other.name, higher)
				}
			}
			during(electionTimeout / 20)
		})
	}
	eventually(t, patience, "all nodes write at the new level", func() bool {
		for _, n := range c.nodes {
			if level(n) != higher {
				return false
			}
		}
		return true
	})
	for _, n := range c.nodes {
		if left := n.remaining(take); left != 1000-units {
			t.Errorf("node %s: %d units are left, want %d", n.name, left, 1000-units)
		}
	}
	c.converged()
	// Back to the older program, with its folder and with an empty one.
	old := c.followers(c.mustLeader())[0]
	old.stop()
	old.program, old.env = now, nil
	out, err := exec.Command(now, "--addr", old.addr, "--dir", old.dir, "--node-id", old.name, "--raft-addr", old.raft, "--raft-advertise", old.door).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "a newer version of stint is needed") {
		t.Errorf("an older program with the state of a newer one: %v: %s", err, tail(string(out)))
	}
	old.wipe()
	old.start()
	eventually(t, patience, "the older program is told why it cannot join", func() bool {
		return strings.Contains(old.text(), "it needs a newer version of stint")
	})
	if role := c.mustLeader(old).roleOf(old.name); role == "non-voter" {
		t.Error("the older program was taken in")
	}
	old.kill()
}

// TestAPoliciesFileWaitsForTheLastNode gives two new nodes a file with a kind of limit that the third cannot read.
func TestAPoliciesFileWaitsForTheLastNode(t *testing.T) {
	program, err := build("next", "-tags", "stintbugs")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "policies.yaml")
	if err := os.WriteFile(file, []byte("policies:\n  quota: {calendar-window: {limit: 5, period: month}}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := startCluster(t, program, func(i int, n *node) {
		if n.env = []string{"STINT_POLICIES=" + file}; i == 2 {
			n.env = []string{"STINT_TEST_LEVEL=2"}
		}
	})
	ask := []string{"LIMIT", "quota", "k"}
	c.must("RAFT", "TRANSFER", c.nodes[0].name)
	eventually(t, patience, "the first node leads", func() bool { return c.leader() == c.nodes[0] })
	c.ready()
	if _, err := c.nodes[0].ask(ask...); err == nil || !strings.Contains(c.nodes[0].text(), "as soon as all nodes run this version") {
		t.Errorf("with an old node: %v, and the log\n%s", err, tail(c.nodes[0].text()))
	}
	old := c.nodes[2]
	old.stop()
	old.env = nil
	old.start()
	eventually(t, patience, "the file is applied", func() bool {
		_, err := old.ask(ask...)
		return err == nil
	})
}
