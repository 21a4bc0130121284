//go:build unix

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const openPlan = "POLICY SET plan calendar-window 100000 month HISTORY 3 FAIL open"

func TestTheExportReportsLateSettlementsAfterARestart(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := calendarShell(b)
		s.script(openPlan, "LIMIT plan acme 900 ID a TTL 1m", "2030-01-31 23:00:00", "SETTLE plan:acme a 70", "SETTLE plan:acme a 70")
		s.script("2030-02-01 00:10:00", "SETTLE plan:acme b 5") // the stop must deliver it
		s.node.Stop()
		s.node.Start()
		s.script("2030-03-10")
		code, _, stderr := s.run("usage", "plan", "--period", "2030-01", "--ended")
		if code != 0 || !strings.Contains(stderr, "late from 2030-01-01 to 2030-01-31: 1, with 70 units") || !strings.Contains(stderr, "day after 2030-01-31: 1;") {
			t.Errorf("exit code %d: %s", code, stderr)
		}
		if _, _, stderr := s.run("usage", "plan"); strings.Contains(stderr, "stint:") {
			t.Errorf("in March: %s", stderr)
		}
	})
}

func TestUsersWhoMayExportNeedNoNewRight(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		n := b.Add("n")
		n.Config.ACLFile = filepath.Join(t.TempDir(), "users.acl")
		users := "user default on nopass ~* +@all\nuser billing on nopass %R~plan:* +usagescan\nuser tenant on nopass %R~plan:acme +usagescan\n"
		if err := os.WriteFile(n.Config.ACLFile, []byte(users), 0o600); err != nil {
			t.Fatal(err)
		}
		n.Start()
		s := b.shell(n)
		s.script(openPlan, "LIMIT plan acme", "SETTLE plan:acme a 70")
		password := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(password, []byte("any"), 0o600); err != nil {
			t.Fatal(err)
		}
		s.want(0, ": 1, with 70 units", "usage", "plan", "--user", "billing", "--password-file", password)
		s.want(0, "cannot read the unrecorded usage", "usage", "plan", "--user", "tenant", "--password-file", password, "--readable")
	})
}

// wantAllowed waits until the export through a node reports so many requests of 10 units.
func wantAllowed(b *testbed, n *node, requests int) {
	b.T.Helper()
	<-time.After(5 * time.Second) // for all deliveries, so that one too many shows too
	b.shell(n).want(0, fmt.Sprintf(": %d, with %d0 units; the export has them only if their clients billed them afterwards\n", requests, requests), "usage", "plan")
}

func TestWhatALostShardAllowsIsReported(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{1, 1}, nil)
		entry, lost := s.shard(1).nodes[0], s.shard(2).nodes[0]
		s.finish(entry, rebalance)
		entry.Must(strings.Fields(openPlan)...)
		lost.Kill()
		<-time.After(5 * time.Second)
		open := 0
		for i := range 8 {
			open += strings.Count(replyOf(entry, "LIMITALL plan a%d 10 plan b%d 10", i, i), " open]")
			open += strings.Count(replyOf(entry, "LIMIT plan c%d 10", i), " open]")
		}
		if open < 4 || open > 20 {
			t.Fatalf("%d of 24 limits were on the lost shard", open)
		}
		lost.Start()
		s.nodes.AwaitServing()
		wantAllowed(b, lost, open)
	})
}
