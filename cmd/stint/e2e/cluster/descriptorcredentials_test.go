//go:build unix

package cluster

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// sha256Text returns the text that follows a hashed entry's name in keys.
func sha256Text(value string) string { return fmt.Sprintf("(sha256)=%x", sha256.Sum256([]byte(value))) }

// fetchAnonymously returns a response of the node's admin port to a visitor who has not logged in.
func (m envoyMigration) fetchAnonymously(path string) string {
	m.b.T.Helper()
	web := &http.Client{Transport: &http.Transport{DialContext: m.b.Dialer(harness.Operator), DisableKeepAlives: true}}
	response, err := web.Get("http://" + m.node.Config.AdminAddr + path)
	if err != nil {
		m.b.T.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		m.b.T.Fatalf("%s: %s, %v", path, response.Status, err)
	}
	return string(body)
}

func TestAFollowerStoresAndShowsNoCredentialOfADescriptor(t *testing.T) {
	const vip = "- {key: api_key, value: sk_live_vip, rate_limit: {unit: month, requests_per_unit: 7}}\n"
	label := "my_shop,api_key" + sha256Text("sk_live_vip")[:len("(sha256)=")+8]
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startCluster(3, func(_ int, n *node) { n.Config.HTTPAddr, n.Config.AdminAddr = b.Addr(), b.Addr() })
		m := b.envoyMigration(c.nodes.Without(c.nodes.Leader())[0])
		m.want(0, label, "apply", "--yes", m.file("shop.yaml", shopRules+vip))
		for _, n := range c.nodes {
			n.Must("CONFIG", "SET", "slowlog-log-slower-than", "0")
		}
		m.leaves(99, "api_key", "sk_live_any")
		m.leaves(6, "api_key", "sk_live_vip")
		m.leavesOf(`{"requestsPerUnit": 5, "unit": "DAY"}`, 4, "password", "sk_live_sent")
		wantInReply(t, m.node, "LIMIT @my_shop my_shop,api_key"+sha256Text("sk_live_vip"), "[1 7 5 ")

		seen := map[string]string{}
		for _, path := range []string{"/metrics", "/api/rules", "/api/status", "/api/policies"} {
			seen[path] = m.fetchAnonymously(path)
		}
		if !strings.Contains(seen["/metrics"], label) || !strings.Contains(seen["/api/rules"], label) {
			t.Errorf("the metrics or the rules lack %s", label)
		}
		m.want(0, label, "apply", "--yes", m.file("shop.yaml", shopRules))
		for _, n := range c.nodes {
			seen[n.Name] = n.Log() + fmt.Sprint(n.Must("KEYS", "*"), n.Must("SLOWLOG", "GET", "100"), n.Must("INFO"))
		}
		for place, text := range seen {
			if strings.Contains(text, "sk_live") {
				t.Errorf("%s has a credential:\n%s", place, text)
			}
		}
	})
}

func TestImportWritesTheKeysThatDescriptorsUse(t *testing.T) {
	for name, want := range map[string]string{"hashed": sha256Text("alice"), "plain": "=alice"} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				n := b.started("n", func(n *node) { n.Config.HTTPAddr = b.Addr() })
				if name == "plain" { // as if an earlier release had counted under these rules
					n.Must("SET", "@my_shop:my_shop,api_key=earlier", "1")
				}
				n.Stop()
				n.Config.EnvoyRulesPath = b.shell(n).file("shop.yaml", strings.Replace(shopRules, "- {key: named, policy: api}\n", "", 1))
				n.Start()
				m := envoyMigration{b.migration(b.started("redis", nil).Addr(), n)}
				m.hit("my_shop_api_key_alice", envoyMonth, 50)
				m.want(0, "1 raised", "import", m.url)
				m.leaves(49, "api_key", "alice")
				m.holds("EXISTS @my_shop:my_shop,api_key"+want, "1")
			})
		})
	}
}

// No rule describes the key of such a limit, so the commands must ask whether it is hashed.
func TestCommandsReachACredentialUnderALimitThatEnvoySends(t *testing.T) {
	const sent, typed = `{"requestsPerUnit": 5, "unit": "DAY"}`, "@my_shop:my_shop,page=1,password=sk_live"
	simulate(t, func(t *testing.T, b *testbed) {
		m := b.singleEnvoyMigration()
		m.want(0, "password"+sha256Text("sk_live"), "block", typed)
		m.leavesOf(sent, -1, "page", "1", "password", "sk_live")
		m.leavesOf(sent, 4, "page", "1", "password", "other")
		m.want(0, "password"+sha256Text("sk_live"), "unblock", typed)
		m.want(0, "password"+sha256Text("sk_live")+",1d", "override", typed+",1d", "x2")
		m.leavesOf(sent, 9, "page", "1", "password", "sk_live")
		if strings.Contains(m.node.Log(), "sk_live") {
			t.Errorf("the log has the credential:\n%s", m.node.Log())
		}
	})
}
