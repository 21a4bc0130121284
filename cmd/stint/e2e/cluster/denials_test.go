//go:build unix

package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func withStaleDenials(_ int, n *node) { n.Config.Raft.StaleDenials = true }

func staleDenials(nodes ...*node) (sum int64) {
	for _, n := range nodes {
		sum += n.Info("INFO", "cluster").Int("raft_stale_denials")
	}
	return sum
}

// pipe sends commands, which are separated by semicolons, as one pipeline.
func (b *testbed) pipe(n *node, text string) string {
	b.T.Helper()
	var commands [][]string
	for command := range strings.SplitSeq(text, ";") {
		commands = append(commands, strings.Fields(command))
	}
	w := b.connect(n)
	defer w.Close()
	replies, _, err := exchange(w, callTimeout, commands...)
	if err != nil {
		b.T.Fatalf("%s: %v", text, err)
	}
	return fmt.Sprint(replies)
}

func TestAStaleDenialIsJudgedAtTheCurrentTime(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		leader := b.startCluster(3, withStaleDenials).nodes.AwaitLeader()
		const check = "THROTTLE k 1 2/s"
		during(time.Second) // decisions wait for what a new leader commits first
		begun := time.Now()
		b.pipe(leader, check)
		b.pipe(leader, check)
		during(300*time.Millisecond - time.Since(begun))
		if got := b.pipe(leader, check); got != "[[0 1 0 200 200]]" || staleDenials(leader) != 1 {
			t.Errorf("after 300 of 500 ms: %s, with %d stale denials", got, staleDenials(leader))
		}
		during(200 * time.Millisecond)
		if got := b.pipe(leader, check); got != "[[1 1 0 0 500]]" {
			t.Errorf("after the wait: %s", got)
		}
	})
}

func TestEveryFrontEndGetsStaleDenials(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		f := b.newFronts("p")
		c := b.startCluster(3, func(i int, n *node) { withStaleDenials(i, n); f.serve(i, n) })
		leader := c.nodes.AwaitLeader()
		leader.Must("POLICY", "SET", "p", "fixed-window", "1", "1d")
		for _, n := range []*node{leader, c.nodes.Without(leader)[0], f.sidecar(leader)} {
			for _, front := range f.of(n) {
				k := charge{"p", n.Name + front.name}
				got := []verdict{front.send(k), front.send(k)}
				before := staleDenials(leader)
				got = append(got, front.send(k))
				if !slices.Equal(got, []verdict{allowed, denied, denied}) || staleDenials(leader) != before+1 {
					t.Errorf("%s at %s: %v, with %d stale denials", front.name, n.Name, got, staleDenials(leader)-before)
				}
			}
		}
	})
}

// A gateway's request is a plain denial only if each of its parts is.
func TestAnEnforceWithOtherWorkTakesTheNormalPath(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		leader := b.startCluster(1, withStaleDenials).nodes.AwaitLeader()
		b.pipe(leader, "POLICY SET p token-bucket 1 1/h; POLICY SET leak leaky-bucket 1 1/h; LIMIT p {x}k; LIMIT p {x}k2; LIMIT leak {x}k")
		b.pipe(leader, "LIMIT p {x}k") // the hint for all keys
		for other, want := range map[string]int64{
			"alone p {x}k2 1": 1, "together p {x}k2 1": 1,
			"alone p {x}new 1": 0, "together p {x}new2 1": 0, "alone p {x}k2 0": 0, "together p {x}k2 0": 0,
			"shadow p {x}k2 1": 0, "force leak {x}k 1": 0, "refund p {x}absent 1": 0, "alone unknown {x}k 1": 0,
		} {
			before, rest := staleDenials(leader), []string{"", "", "", ""}
			leader.Must(slices.Concat(strings.Fields("ENFORCE open alone p {x}k 1"), rest, strings.Fields(other), rest)...)
			if got := staleDenials(leader) - before; got != want {
				t.Errorf("a denial beside %q: %d stale denials, want %d", other, got, want)
			}
		}
	})
}

// The port of the old leader seems closed, so the others replace it long before it notices.
func TestADeposedLeaderDeniesForAQuarterOfTheElectionTimeout(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startCluster(3, withStaleDenials)
		old := c.nodes.AwaitLeader()
		rest := c.nodes.Without(old)
		check := strings.Fields("THROTTLE k 1 1/h")
		old.Must(check...)
		old.Must(check...)
		for _, n := range rest {
			c.SetFault(old.Name, n.Name, testnet.Fault{Hold: true})
			c.SetFault(n.Name, old.Name, testnet.Fault{Hold: true, Refuse: true})
		}
		rest[0].Must("DEL", "k")
		reset, stale := time.Now(), 0
		for {
			asked := time.Since(reset)
			if reply, err := old.Do(check...); harness.OutcomeOf(err) != harness.Decided {
				break
			} else {
				stale++
				if asked > electionTimeout/4 {
					t.Fatalf("%v after the reset: %v, %v", asked, reply, err)
				}
			}
			during(5 * time.Millisecond)
		}
		if stale == 0 {
			t.Errorf("it has denied nothing: %s", provesNothing)
		}
	})
}
