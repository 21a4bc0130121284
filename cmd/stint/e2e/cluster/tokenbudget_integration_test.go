//go:build integration && unix

package cluster

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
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

// awaitHealthyStatus waits for a follower to catch up, which is much shorter than a dropped cost stays a problem.
func (b *testbed) awaitHealthyStatus(n *node) {
	s := b.shell(n)
	b.Eventually(n.Name+" is healthy", func() bool {
		code, _, _ := s.run("status")
		return code == 0
	})
}

func TestATokenBudgetWithoutForceIsAProblem(t *testing.T) {
	const (
		budget  = "domain: ai\ndescriptors:\n- key: user\n  policy: budget\n"
		problem = `add "force: true" beside the policy of "ai,user"`
	)
	simulate(t, func(t *testing.T, b *testbed) {
		g := b.AddGroup("n", 3)
		for _, n := range g {
			n.Config.HTTPAddr = b.Addr()
		}
		g.Start()
		leader := g.AwaitLeader()
		g.AwaitServing()
		s := b.shell(leader)
		s.want(0, "", "apply", "--yes", s.file("ai.yaml", budget),
			s.file("policies.yaml", "policies:\n  budget: {calendar-window: {limit: 1000, period: month}, history: 3}\n"))
		sidecar := b.AddSidecar("sidecar", g)
		sidecar.Config.HTTPAddr = b.Addr()
		sidecar.Start()
		nodes := harness.Group{leader, g.Without(leader)[0], sidecar}
		awaitRevision := func() {
			b.Eventually("the sidecar has the revision", func() bool {
				return sidecar.Info("INFO").Int("revision") == leader.Info("INFO").Int("revision")
			})
		}
		awaitRevision()

		for _, n := range nodes {
			b.awaitHealthyStatus(n)
			b.complete(n, n.Name)
			b.shell(n).want(1, problem, "status")
			if log := n.Log(); strings.Count(log, "cause=envoy_dropped_cost") != 1 || !strings.Contains(log, "descriptor=ai,user") {
				t.Errorf("%s has logged\n%s", n.Name, n.LogTail())
			}
		}
		s.want(0, "", "apply", "--yes", s.file("ai.yaml", budget+"- {key: team, policy: budget}\n"))
		awaitRevision()
		for _, n := range nodes {
			b.shell(n).want(1, problem, "status")
		}

		s.want(0, "", "apply", "--yes", s.file("ai.yaml", budget+"  force: true\n"))
		awaitRevision()
		for _, n := range nodes {
			b.awaitHealthyStatus(n)
			served := b.complete(n, "new-"+n.Name)
			used := leader.Must("USAGE", "budget", "ai,user=new-"+n.Name).([]any)[0].([]any)[3]
			if served != 4 || used != int64(1200) {
				t.Errorf("%s: %d completions are served and %v tokens recorded, want 4 and 1200", n.Name, served, used)
			}
			b.awaitHealthyStatus(n)
		}
	})
}

func TestDroppedCostsAreAProblemForFiveMinutes(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.shell(b.started("n", func(n *node) { n.Config.HTTPAddr = b.Addr() }))
		s.script("POLICY SET budget calendar-window 1000 month")
		s.want(0, "", "apply", "--yes", s.file("ai.yaml", "domain: ai\ndescriptors:\n- {key: user, policy: budget}\n"))
		b.complete(s.node, "ann")
		time.Sleep(4 * time.Minute)
		s.want(1, "envoy_dropped_cost", "status", "--json")
		time.Sleep(2 * time.Minute)
		s.want(0, "", "status")
	})
}
