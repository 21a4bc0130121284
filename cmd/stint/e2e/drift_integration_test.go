//go:build integration && unix

package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/internal/render"
	"github.com/stint-dev/stint/server/embedded"
	"github.com/stint-dev/stint/server/health"
)

const (
	driftUsers      = "user default on nopass ~* &* +@all -flushall\n"
	driftOtherUsers = "user default on nopass ~* &* +@all\n"
)

func driftPolicies(burst int) string {
	return fmt.Sprintf("policies:\n  api: {token-bucket: {capacity: %d, rate: 1/d}}\n", burst)
}

func writeDriftFile(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// startWithFiles starts a group whose nodes each have their own policies file and ACL file.
func startWithFiles(t *testing.T, g harness.Group, users string) harness.Group {
	for _, n := range g {
		dir := t.TempDir()
		n.Config.PoliciesFile = writeDriftFile(t, filepath.Join(dir, "policies.yaml"), driftPolicies(5))
		n.Config.ACLFile = writeDriftFile(t, filepath.Join(dir, "users.acl"), users)
	}
	g.Start()
	g.AwaitServing()
	return g
}

func reportOf(n *harness.Node) *render.Status {
	return render.NewStatus(n.Addr(), health.Info(n.Info("INFO")))
}

func TestEveryNodeNamesTheDriftOfAllShards(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		a, b := startWithFiles(t, c.AddGroup("a", 3), driftUsers), startWithFiles(t, c.AddGroup("b", 1), driftUsers)
		a.AddShard(b)
		// want waits until all running nodes have these findings: the cause, "!" for a problem, and the nodes.
		want := func(findings ...string) {
			t.Helper()
			for _, n := range c.Nodes {
				var got []string
				for end := time.Now().Add(5 * time.Second); n.Running(); time.Sleep(100 * time.Millisecond) {
					got = got[:0]
					for _, d := range reportOf(n).Drift {
						got = append(got, strings.Join(append([]string{d.Cause + map[bool]string{true: "!"}[d.Problem]}, d.Nodes...), " "))
					}
					if slices.Equal(got, findings) {
						break
					} else if time.Now().After(end) {
						t.Fatalf("node %s has %q, want %q", n.Name, got, findings)
					}
				}
			}
		}
		edit := func(text string, nodes ...*harness.Node) {
			for _, n := range nodes {
				writeDriftFile(t, n.Config.PoliciesFile, text)
				n.Reload()
			}
		}
		want()

		edit("policies:\n  \"a\\r\\nrevision:9\\e[2J\": 5\n", b[0])
		want("invalid! 2/b1")
		for _, n := range []*harness.Node{a[0], b[0]} {
			r := reportOf(n)
			if text := r.Text(); strings.Count(text, "has a mistake") != 1 || r.Revision.Number != 1 || strings.Contains(text, "\x1b") ||
				!strings.Contains(text, "The policies file of node 2/b1 has a mistake") || !strings.Contains(text, b[0].Config.PoliciesFile+":2:") {
				t.Errorf("on %s:\n%s", n.Name, text)
			}
		}

		edit(driftPolicies(5), b[0])
		a[2].Stop()
		a.AwaitLeader(a[2])
		edit(driftPolicies(7), a[:2]...)
		writeDriftFile(t, b[0].Config.ACLFile, driftOtherUsers)
		b[0].Must("ACL", "LOAD")
		want("differs 1/a3", "no_vote 2/b1", "users 2/b1")
		r := reportOf(b[0])
		wantText := fmt.Sprintf("revision    2, made %s from the files of a1, a2\ndrift       for ", time.Unix(r.Revision.Time, 0).UTC().Format(time.RFC3339))
		if all, _ := json.Marshal(r); !strings.Contains(r.Text(), wantText) || r.Info["policies_mismatch"] != "0" || !bytes.Contains(all, []byte(`"nodes":["1/a3"]`)) {
			t.Errorf("%s\n%s", r.Text(), all)
		}

		for _, n := range c.Nodes {
			n.Clock.Step(5 * time.Minute)
		}
		want("differs! 1/a3", "no_vote! 2/b1", "users! 2/b1")
		if a[0].Info("INFO")["policies_mismatch"] != "0" || b[0].Info("INFO")["policies_mismatch"] != "1" {
			t.Error("policies_mismatch is not about the node's own file")
		}

		// The old file is right again once it is applied, and the new one stays the adopted one.
		if _, err := b[0].Server().Apply(t.Context(), embedded.Change{Files: []embedded.File{{Kind: embedded.Policies, Path: b[0].Config.PoliciesFile}}, Confirmed: true}); err != nil {
			t.Fatal(err)
		}
		writeDriftFile(t, b[0].Config.ACLFile, "# the same\nuser default allkeys allchannels allcommands -FLUSHALL nopass on\n")
		b[0].Must("ACL", "LOAD")
		want("applied")
		if text := reportOf(a[0]).Text(); !strings.Contains(text, "note        The policies in force did not come from the files") {
			t.Error(text)
		}
	})
}

func TestAShardWithOtherUsersIsAddedOnlyByForce(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		first := startWithFiles(t, c.AddGroup("a", 1), driftUsers)[0]
		mixed, none := startWithFiles(t, c.AddGroup("b", 2), driftUsers), c.AddGroup("c", 1)
		none.Start()
		none.AwaitServing()
		follower := mixed.Without(mixed.AwaitLeader())[0]
		load := func(users string) {
			writeDriftFile(t, follower.Config.ACLFile, users)
			follower.Must("ACL", "LOAD")
			c.Eventually("the leader knows", func() bool { return (len(reportOf(mixed.Leader()).Drift) == 0) == (users == driftUsers) })
		}
		load(driftUsers)
		load(driftOtherUsers)
		for _, g := range []harness.Group{mixed, none} {
			if _, err := first.Do("SHARDS", "ADD", g.RaftAddrs()[0]); err == nil || !strings.Contains(err.Error(), "its ACL users differ") {
				t.Errorf("%s: %v", g.Names(), err)
			}
		}
		load(driftUsers)
		first.Must("SHARDS", "ADD", mixed.RaftAddrs()[0])
		first.Must("SHARDS", "ADD", none.RaftAddrs()[0], "FORCE")
		c.Eventually("the node without users is named", func() bool { return strings.Contains(reportOf(first).Text(), "there are none on node 3/c1") })
	})
}

func TestInspectShowsTheRevision(t *testing.T) {
	var paths []string
	dir := t.TempDir()
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		backUp := func(n *harness.Node) {
			var b bytes.Buffer
			c.Eventually("there is a revision", func() bool { return n.Info("INFO")["revision"] == "1" })
			if err := n.Server().Backup(t.Context(), &b); err != nil {
				t.Fatal(err)
			}
			paths = append(paths, writeDriftFile(t, filepath.Join(dir, fmt.Sprint(len(paths))), b.String()))
		}
		single := c.Add("single")
		single.Config.PoliciesFile = writeDriftFile(t, filepath.Join(dir, "policies.yaml"), driftPolicies(5))
		single.Start()
		backUp(single)
		a := startWithFiles(t, c.AddGroup("a", 1), driftUsers)
		backUp(a[0])
		a.AddShard(startWithFiles(t, c.AddGroup("b", 1), driftUsers))
		backUp(a[0])
	})
	for _, path := range paths {
		if code, text, stderr := tool(t, "inspect", path); code != 0 || !strings.Contains(text, "  1, made 20") || !strings.Contains(text, `by "files", with policies`+"\n") {
			t.Errorf("exit code %d\n%s%s", code, text, stderr)
		}
	}
}
