//go:build integration && unix

package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// planCustomers is enough for each of two shards to have some.
const planCustomers = 12

// sellPlans gives each customer a tier's usage, a raise, a grant, a block that lasts an hour, and a prepaid balance.
func sellPlans(s *shell) {
	s.script("POLICY SET quota calendar-window 1000 month TIER pro 100000", "POLICY SET prepaid calendar-window 0 lifetime")
	for i := range planCustomers {
		for _, line := range []string{
			"LIMIT quota@pro KEY 60000", "OVERRIDE SET quota KEY x2 FOR 2h", "GRANT quota KEY 5000 ID order-7",
			"OVERRIDE SET quota KEY BLOCK FOR 1h", "GRANT prepaid KEY 50 ID order-8", "LIMIT prepaid KEY 20",
		} {
			s.script(strings.Replace(line, "KEY", fmt.Sprint("c", i), 1))
		}
	}
}

// wantOfCustomers wants each reply to contain a text.
func wantOfCustomers(t *testing.T, n *node, command, want string) {
	t.Helper()
	for i := range planCustomers {
		words := strings.Fields(strings.Replace(command, "KEY", fmt.Sprint("c", i), 1))
		if got := fmt.Sprint(n.Must(words...)); !strings.Contains(got, want) {
			t.Fatalf("%v replies %s, want %s", words, got, want)
		}
	}
}

// TestABackupKeepsPlans restores tiers, layers with the time that they have left, and grants with their IDs.
func TestABackupKeepsPlans(t *testing.T) {
	for name, c := range map[string]struct {
		source func(*testbed) *node
		flags  []string
	}{
		"of a single server": {source: func(b *testbed) *node { return startSourceAhead(b, 0) }},
		"of another clock":   {func(b *testbed) *node { return startSourceAhead(b, 400*24*time.Hour) }, []string{"--reset-clock"}},
		"of shards": {source: func(b *testbed) *node {
			s := b.startShards([]int{1, 1}, nil)
			s.finish(s.nodes[0], rebalance)
			return s.nodes[1]
		}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				source := b.shell(c.source(b))
				sellPlans(source)
				backup := source.want(0, "verified", "backup", "-")
				for _, n := range b.Nodes {
					n.Stop()
				}
				n := awaiting(b, 1)[0]
				n.Config.EnableDebugCommand = true
				n.Start()
				piping(b, n, backup).want(0, "in force", append([]string{"restore", "-"}, c.flags...)...)
				restored := time.Now()
				after := func(d time.Duration) { n.Must("DEBUG", "CLOCK", fmt.Sprint(restored.Add(d).UnixNano())) }

				wantOfCustomers(t, n, "GRANT quota KEY 5000 ID order-7", "0")
				wantOfCustomers(t, n, "GRANT prepaid KEY 50 ID order-8", "0")
				wantOfCustomers(t, n, "LIMIT prepaid KEY 31", "[0 50 30 -1 ")
				after(55 * time.Minute)
				wantOfCustomers(t, n, "LIMIT quota@pro KEY", " blocked]")
				after(65 * time.Minute)
				wantOfCustomers(t, n, "LIMIT quota@pro KEY PEEK", "[1 205000 145000 ")
				after(125 * time.Minute)
				wantOfCustomers(t, n, "LIMIT quota@pro KEY", "[1 105000 44999 ")
				after(31 * 24 * time.Hour) // in the next month
				wantOfCustomers(t, n, "GRANT quota KEY 5000 ID order-7", "0")
				wantOfCustomers(t, n, "LIMIT quota@pro KEY PEEK", "[1 100000 100000 ")
				wantOfCustomers(t, n, "LIMIT prepaid KEY 31", "[0 50 30 -1 ")
			})
		})
	}
}

// startSourceAhead starts a single server whose clock stands so far ahead.
func startSourceAhead(b *testbed, by time.Duration) *node {
	n := b.Add("source")
	n.Config.EnableDebugCommand, n.Config.DebugClock = true, new(time.Now().Add(by).UnixNano())
	n.Start()
	return n
}
