//go:build unix

package cluster

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

const shopRules = `
domain: my_shop
descriptors:
- key: api_key
  rate_limit: {unit: month, requests_per_unit: 100}
  descriptors:
  - {key: path, rate_limit: {unit: month, requests_per_unit: 100}}
- key: plan
  value: gold_plus
  descriptors:
  - {key: user_id, rate_limit: {unit: week, requests_per_unit: 100}}
- {key: file, value: "/a_b/*", share_threshold: true, rate_limit: {unit: year, requests_per_unit: 100}}
- {key: file, value: "/c/*", rate_limit: {unit: day, requests_per_unit: 100}}
- {key: remote_address, rate_limit: {unit: day, requests_per_unit: 100}}
- {key: login, rate_limit: {unit: minute, requests_per_unit: 100}}
- {key: search, rate_limit: {unit: hour, requests_per_unit: 100}}
- {key: named, policy: api}
- {key: tenant_id, rate_limit: {unlimited: true}}
- {key: team, rate_limit: {unit: day, requests_per_unit: 100}, descriptors: [{key: route}]}
`

const (
	envoyDay   = 24 * 60 * 60 // seconds, as all units of envoyproxy/ratelimit
	envoyMonth = 30 * envoyDay
)

// envoyMigration is a migration to a stint with shopRules.
type envoyMigration struct{ *migration }

func (b *testbed) envoyMigration(target *node) envoyMigration {
	m := envoyMigration{b.migration(b.started("redis", nil).Addr(), target)}
	m.want(0, "", "apply", "--yes", m.file("policies.yaml", apiPolicy(5)), m.file("shop.yaml", shopRules))
	return m
}

func (b *testbed) singleEnvoyMigration() envoyMigration {
	return b.envoyMigration(b.started("n", func(n *node) { n.Config.HTTPAddr = b.Addr() }))
}

// hit counts as envoyproxy/ratelimit does, and returns the key.
func (m envoyMigration) hit(joined string, unit int64, hits int) string {
	key := fmt.Sprint(joined, "_", time.Now().Unix()/unit*unit)
	m.send(m.source, fmt.Sprint("INCRBY ", key, " ", hits), fmt.Sprint("EXPIRE ", key, " ", unit+123))
	return key
}

// leaves sends one hit to Envoy's service, and checks what remains after it. -1 is a denial.
func (m envoyMigration) leaves(want int, keysAndValues ...string) {
	m.b.T.Helper()
	m.leavesOf("null", want, keysAndValues...)
}

func (m envoyMigration) leavesOf(limit string, want int, keysAndValues ...string) {
	m.b.T.Helper()
	var entries []string
	for i := 0; i < len(keysAndValues); i += 2 {
		entries = append(entries, fmt.Sprintf(`{"key": %q, "value": %q}`, keysAndValues[i], keysAndValues[i+1]))
	}
	web := &http.Client{Transport: &http.Transport{DialContext: m.b.Dialer(harness.Operator), DisableKeepAlives: true}}
	body := `{"domain": "my_shop", "descriptors": [{"limit": ` + limit + `, "entries": [` + strings.Join(entries, ",") + `]}]}`
	response, err := web.Post("http://"+m.node.Config.HTTPAddr+"/json", "application/json", strings.NewReader(body))
	if err != nil {
		m.b.T.Fatal(err)
	}
	defer response.Body.Close()
	var decision struct {
		OverallCode string
		Statuses    []struct{ LimitRemaining int }
	}
	if err := json.NewDecoder(response.Body).Decode(&decision); err != nil || len(decision.Statuses) != 1 {
		m.b.T.Fatalf("%+v, %v", decision, err)
	}
	got := decision.Statuses[0].LimitRemaining
	if decision.OverallCode != "OK" {
		got = -1
	}
	if got != want {
		m.b.T.Errorf("%q: %d remain, want %d", keysAndValues, got, want)
	}
}

func TestARepeatedImportAddsEachEnvoyHitOnce(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := b.singleEnvoyMigration()
		key := m.hit("my_shop_file_/a_b/*", 365*envoyDay, 50)
		m.want(0, "1 raised", "import", m.url)
		m.leaves(49, "file", "/a_b/x")

		// stint runs the script, and the import gets no reply.
		m.hit("my_shop_file_/a_b/*", 365*envoyDay, 30)
		var lost atomic.Bool
		proxy := b.migration(m.node.Addr(), m.node)
		proxy.throughProxy(func(command []string) string {
			if command[0] != "EVALSHA" || command[2] != "2" || lost.Swap(true) {
				return ""
			}
			if _, err := proxy.target.Do(patience, command...); err != nil {
				t.Error(err)
			}
			return hangUp
		})
		m.want(0, " 0 raised", "import", m.url, "--addr", proxy.url)
		m.leaves(18, "file", "/a_b/x")

		// A source that has fallen behind, as a replica may.
		m.send(m.source, "DECRBY "+key+" 10")
		m.want(0, " 0 raised", "import", m.url)
		m.send(m.source, "INCRBY "+key+" 10")
		m.want(0, " 0 raised", "import", m.url)
		m.leaves(17, "file", "/a_b/x")

		receipt := m.send(m.target, "KEYS stint:import:{*").([]any)[0]
		m.holds(fmt.Sprint("EXPIRETIME ", receipt), fmt.Sprint((time.Now().Unix()/(365*envoyDay)+1)*365*envoyDay))
		m.send(m.target, fmt.Sprint("DEL ", m.send(m.target, "KEYS @*").([]any)[0]))
		m.want(0, "1 raised", "import", m.url)
		m.leaves(19, "file", "/a_b/x")
	})
}
