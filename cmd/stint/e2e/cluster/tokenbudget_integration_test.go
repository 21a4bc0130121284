//go:build integration && unix

package cluster

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/embedded"
)

// complete plays an AI gateway: it checks with 0 hits before each of 6 completions, and reports 300 after it.
func (b *testbed) complete(n *node, user string) (served int) {
	web := &http.Client{Transport: &http.Transport{DialContext: b.Dialer(harness.Operator), DisableKeepAlives: true}}
	send := func(hits int) bool {
		body := fmt.Sprintf(`{"domain": "ai", "descriptors": [{"entries": [{"key": "user", "value": %q}], "hits_addend": %d}]}`, user, hits)
		response, err := web.Post("http://"+n.Config.HTTPAddr+"/json", "application/json", strings.NewReader(body))
		if err != nil {
			b.T.Fatal(err)
		}
		defer response.Body.Close()
		return response.StatusCode == http.StatusOK
	}
	for range 6 {
		if send(0) {
			served++
			send(300)
		}
	}
	return served
}

const tokenBudget = "domain: ai\ndescriptors:\n- key: user\n  policy: budget\n"

func TestATokenBudgetRunsOutWithoutForce(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		g := b.AddGroup("n", 3)
		for _, n := range g {
			n.Config.HTTPAddr = b.Addr()
		}
		g.Start()
		leader := g.AwaitLeader()
		g.AwaitServing()
		follower := g.Without(leader)[0]
		sidecar := b.AddSidecar("sidecar", g)
		sidecar.Config.HTTPAddr = b.Addr()
		sidecar.Start()
		nodes := harness.Group{leader, follower, sidecar}
		wantServed := func(phase string, want int) {
			t.Helper()
			for _, n := range nodes {
				b.Eventually(n.Name+" has the revision", func() bool {
					return n.Info("INFO").Int("revision") == leader.Info("INFO").Int("revision")
				})
				if served := b.complete(n, phase+"-"+n.Name); served != want {
					t.Errorf("%s: %s serves %d completions, want %d", phase, n.Name, served, want)
				}
			}
		}
		s := b.shell(follower)
		s.script("POLICY SET budget calendar-window 1000 month")
		s.want(0, "", "apply", "--yes", s.file("ai.yaml", tokenBudget))
		wantServed("unbilled", 4)

		s.script("POLICY SET budget calendar-window 1000 month HISTORY 3")
		for _, n := range nodes {
			b.Eventually(n.Name+" names the descriptor", func() bool {
				code, out, _ := b.shell(n).run("status")
				return code == 0 && strings.Contains(out, `ai.yaml:3 (policy "budget"), write "force: true"`)
			})
		}
		wantServed("billed", 4)
		if used := leader.Must("USAGE", "budget", "ai,user=billed-sidecar").([]any)[0].([]any)[3]; used != int64(1200) {
			t.Errorf("%v tokens are recorded, want 1200", used)
		}

		s.want(1, "ai.yaml:5:3: the policy 'budget' is billed", "apply", "--yes", s.file("ai.yaml", tokenBudget+"- {key: team, policy: budget}\n"))
		s.want(0, "policy budget; force false", "apply", "--yes", s.file("ai.yaml", tokenBudget+"  force: false\n"))
		wantServed("unforced", 6)
		if _, out, _ := s.run("status"); strings.Contains(out, "force") {
			t.Errorf("status still names the descriptor:\n%s", out)
		}
		s.want(0, "", "config", "rollback", "1", "--yes")
		wantServed("restored", 4)
	})
}

func TestAPolicyThatBecomesBilledPreventsNoStart(t *testing.T) {
	const (
		unbilled = "policies:\n  budget: {calendar-window: {limit: 1000, period: month}}\n"
		billed   = "policies:\n  budget: {calendar-window: {limit: 1000, period: month}, history: 3}\n"
		mustSay  = "is billed, so the descriptor must say"
	)
	for _, durability := range []embedded.Durability{embedded.DurabilityNone, embedded.DurabilityInterval} {
		simulate(t, func(t *testing.T, b *testbed) {
			s := b.shell(b.started("n", func(n *node) { n.Config.Durability = durability }))
			n := s.node
			n.Stop()
			n.Config.HTTPAddr = b.Addr()
			n.Config.EnvoyRulesPath = s.file("ai.yaml", tokenBudget)
			n.Config.PoliciesFile = s.file("policies.yaml", unbilled)
			n.Start()
			n.Stop()
			n.Config.PoliciesFile = s.file("policies.yaml", billed)
			n.Start()
			if served := b.complete(n, "ann"); served != 4 {
				t.Errorf("%v: %d completions are served, want 4", durability, served)
			}
			s.want(0, "without force bill a denied cost", "status")
			if durability == embedded.DurabilityNone {
				return
			}
			n.Stop()
			n.Wipe()
			if err := n.TryStart(); err == nil || !strings.Contains(err.Error(), mustSay) {
				t.Errorf("a new server starts with %v", err)
			}
		})
	}
}
