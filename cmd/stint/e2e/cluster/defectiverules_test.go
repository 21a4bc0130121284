//go:build unix

package cluster

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

const (
	soundRules    = "rules:\n- {name: users, key: 'header:X-User', limit: sliding-log 1 1h}\n"
	misspeltRule  = "- {name: login, match: {method: PSOT}, limit: sliding-log 5 1m}\n"
	misspeltError = "'PSOT' is not a known HTTP method: write POST"
)

// wantSoundRulesInForce checks that n allows one request of a new user, and denies the next.
func wantSoundRulesInForce(b *testbed, n *node, user string) {
	b.T.Helper()
	web := &http.Client{Transport: &http.Transport{DialContext: b.Dialer("gateway")}}
	defer web.CloseIdleConnections()
	for _, want := range []verdict{allowed, denied} {
		if got := checkOverHTTP(web, n.Config.HTTPAddr, []charge{{policy: "User", key: user}}); got != want {
			b.T.Errorf("%s: %s, want %s", n.Name, got, want)
		}
	}
}

func TestAClusterRejectsNewRulesThatCannotLimit(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.shell(nil)
		path := s.file("rules.yaml", soundRules)
		c := b.startCluster(3, func(_ int, n *node) { n.Config.HTTPAddr, n.Config.RulesFile = b.Addr(), path })
		during(time.Second)
		s.node = c.nodes.Without(c.nodes.AwaitLeader())[0]
		for rule, want := range map[string]string{
			"match: {path: '^api/users$'}": "write '^/api/users$'",
			"match: {path: '/api/.*'}":     "like '^/api/.*$'",
			"match: {method: PSOT}":        misspeltError,
			"key: header:http_x_api_key":   "write X-Api-Key",
			"key: header:X-Forwarded-For":  "write ip",
		} {
			s.want(1, want, "apply", "--yes", s.file("new.yaml", soundRules+"- limit: 5 5/m\n  "+rule+"\n"))
		}
		network := "domain: d\ndescriptors:\n- {key: remote_address, value: 10.0.0.0/8, rate_limit: {unit: day, requests_per_unit: 1}}\n"
		s.want(1, "use the key masked_remote_address", "apply", "--yes", s.file("new.yaml", network))

		s.file("rules.yaml", "rules:\n"+misspeltRule+"# a line longer than the rule that this file drops\n")
		for _, n := range c.nodes {
			n.Reload()
		}
		during(5 * time.Second)
		s.want(1, misspeltError, "status")
		wantSoundRulesInForce(b, s.node, "before")
		s.node.Stop()
		s.node.Start()
		c.nodes.AwaitServing()
		wantSoundRulesInForce(b, s.node, "after")
		if revisions := s.history(); len(revisions) != 1 {
			t.Errorf("the revisions are %+v", revisions)
		}
	})
}

func TestOnlyAWatchingServerStartsDespiteANewRuleThatCannotLimit(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		n := b.Add("n")
		s := b.shell(n)
		wantFailedStart := func() {
			t.Helper()
			s.file("rules.yaml", soundRules+misspeltRule)
			err := n.TryStart()
			if err == nil || !strings.Contains(err.Error(), misspeltError) || strings.Contains(err.Error(), "olicies") {
				t.Fatalf("the start: %v", err)
			}
		}
		n.Config.HTTPAddr, n.Config.RulesFile = b.Addr(), s.file("rules.yaml", "")
		wantFailedStart()
		s.file("rules.yaml", soundRules)
		n.Start()
		n.Stop()
		wantFailedStart()

		n.Config.Watch = true
		n.Start()
		wantSoundRulesInForce(b, n, "alice")
		s.want(1, misspeltError, "status")
		n.Stop()

		n.Config.Watch, n.Config.PoliciesFile = false, s.file("p.yaml", bucketPolicy(1, "1/h"))
		s.file("rules.yaml", soundRules)
		n.Start()
		n.Stop()
		wantFailedStart()
	})
}

// A sidecar stores nothing, so it cannot tell at its start whether a rule is new, and its application depends on it.
func TestASidecarStartsWithItsOwnRuleThatCannotLimit(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		server := b.Add("server")
		server.Start()
		n := b.AddSidecar("sidecar", harness.Group{server})
		s := b.shell(n)
		n.Config.HTTPAddr, n.Config.RulesFile = b.Addr(), s.file("rules.yaml", soundRules+misspeltRule)
		n.Start()
		during(2 * time.Second)
		wantSoundRulesInForce(b, n, "alice")
		s.want(0, "rules.yaml:3 (login)", "status")
		s.want(0, misspeltError, "status")

		s.file("rules.yaml", "# moved\n"+soundRules+misspeltRule)
		n.Reload()
		during(time.Second)
		s.want(0, "rules.yaml:4 (login)", "status")
		s.file("rules.yaml", "# moved\n"+soundRules+misspeltRule+misspeltRule)
		n.Reload()
		n.AwaitLog("rules.yaml:5:33: " + misspeltError)
		s.want(1, "rules.yaml:4 (login), because", "status")
	})
}
