//go:build integration && unix

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// leavesOf500 is leaves for a request that brings a limit of 500 per unit.
func (m envoyMigration) leavesOf500(unit string, want int, keysAndValues ...string) {
	m.b.T.Helper()
	m.leavesOf(`{"requests_per_unit": 500, "unit": "`+unit+`"}`, want, keysAndValues...)
}

func TestEnvoyRulesContinueFromImportedCounters(t *testing.T) {
	for name, start := range map[string]func(*testbed) envoyMigration{
		"one node": (*testbed).singleEnvoyMigration,
		"shards": func(b *testbed) envoyMigration {
			s := b.startShards([]int{1, 1}, func(_ int, n *node) { n.Config.HTTPAddr = b.Addr() })
			s.finish(s.nodes[0], rebalance)
			return b.envoyMigration(s.nodes[1])
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				m := start(b)
				m.hit("my_shop_login_eve", 60, 90)
				during(time.Minute)
				alice := m.hit("my_shop_api_key_sk_live_alice", envoyMonth, 80)
				m.hit("my_shop_api_key_a,b={c}", envoyMonth, 5000) // denied hits count there
				m.hit("my_shop_plan_gold_plus_user_id_7", 7*envoyDay, 10)
				m.hit("my_shop_file_/a_b/*", 365*envoyDay, 20)
				m.hit("my_shop_file_/c/d_e", envoyDay, 30)
				m.hit("my_shop_remote_address_2001:db8::1", envoyDay, 40)
				m.hit("my_shop_remote_address_2001:db8::2", envoyDay, 2)

				const counts = "7 converted, 0 not converted, 1 of past windows; "
				m.want(0, counts+"6 raised", "import", m.url, "--dry-run")
				m.holds("KEYS @*", "[]")
				m.want(0, counts+"6 raised", "import", m.url)
				m.want(0, counts+"0 raised", "import", m.url)
				m.leaves(19, "api_key", "sk_live_alice")
				m.leaves(-1, "api_key", "a,b={c}")
				m.leaves(89, "plan", "gold_plus", "user_id", "7")
				m.leaves(79, "file", "/a_b/any")
				m.leaves(69, "file", "/c/d_e")
				m.leaves(57, "remote_address", "2001:db8::3")
				m.leaves(99, "login", "eve")
				m.holds("GET "+alice, "80") // for a service that has only moved its Redis

				// Both services have counted since the last import.
				m.hit("my_shop_api_key_sk_live_alice", envoyMonth, 10)
				m.hit("my_shop_remote_address_2001:db8::2", envoyDay, 5)
				m.hit("my_shop_api_key_new", envoyMonth, 30)
				m.leaves(99, "api_key", "new")
				m.want(0, "3 raised", "import", m.url, "--dry-run")
				m.want(0, "3 raised", "import", m.url)
				m.want(0, " 0 raised", "import", m.url)
				m.leaves(8, "api_key", "sk_live_alice")
				m.leaves(51, "remote_address", "2001:db8::3")
				m.leaves(68, "api_key", "new")
				m.leaves(68, "file", "/c/d_e")
			})
		})
	}
}

func TestALimitThatEnvoySendsContinuesFromItsCounter(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		during(time.Duration(envoyDay-time.Now().Unix()%envoyDay) * time.Second) // an hour and a day begin together
		m := b.singleEnvoyMigration()
		m.hit("my_shop_file_/c/ended", 60, 40)
		during(2 * time.Minute)
		m.hit("my_shop_api_key_a", envoyDay, 400)
		m.hit("my_shop_api_key_b", 60, 300)
		m.hit("my_shop_search_a", envoyDay, 400)
		m.hit("my_shop_file_/c/a", 3600, 400)
		m.send(m.source, "EXPIRE "+m.hit("my_shop_search_jitter", 3600, 40)+" 20000")
		m.want(0, "4 with another unit", "import", m.url)
		m.want(0, "5 converted, 0 not converted, 1 of past windows; 0 raised", "import", m.url)
		m.leavesOf500("DAY", 99, "api_key", "a")
		m.leavesOf500("MINUTE", 199, "api_key", "b")
		m.leavesOf500("DAY", 99, "search", "a")
		m.leavesOf500("HOUR", 99, "file", "/c/a")
		m.leaves(99, "api_key", "a")
		m.leaves(99, "search", "a")
		m.leaves(99, "file", "/c/a")
		m.leaves(99, "file", "/c/ended")
		m.leaves(59, "search", "jitter")
	})
}

func TestALimitThatEnvoySendsNeedsNoRateLimitToBeImported(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := b.singleEnvoyMigration()
		m.hit("my_shop_other_ended", 60, 40)
		during(2 * time.Minute)
		m.hit("my_shop_tenant_id_a_b_c_d_e_f", envoyMonth, 400) // unlimited
		m.hit("my_shop_team_a_route_b", envoyDay, 300)          // listed without a limit, and also the key of a team
		m.hit("my_shop_plan_gold_plus", 3600, 200)              // only what is below it has a limit
		m.hit("my_shop_file_/a_b/c", 365*envoyDay, 100)         // a sent limit ignores share_threshold
		m.hit("my_shop_org_id_7_page_x", envoyDay, 50)          // not listed
		m.want(0, "5 converted, 0 not converted, 1 of past windows", "import", m.url)
		m.want(0, " 0 raised", "import", m.url)
		m.leavesOf500("MONTH", 99, "tenant_id", "a_b_c_d_e_f")
		m.leavesOf500("DAY", 199, "team", "a", "route", "b")
		m.leavesOf500("HOUR", 299, "plan", "gold_plus")
		m.leavesOf500("YEAR", 399, "file", "/a_b/c")
		m.leavesOf500("DAY", 449, "org_id", "7", "page", "x")
		m.leaves(99, "file", "/a_b/c")
	})
}

func TestImportNamesTheSettingForCalendarMonths(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		now := time.Now().UTC()
		first := time.Date(now.Year(), now.Month(), 1, 0, 0, 0, 0, time.UTC)
		m := b.singleEnvoyMigration()
		m.send(m.source, fmt.Sprint("SET my_shop_api_key_a_", first.AddDate(0, -1, 0).Unix(), " 90 EX 123"))
		m.want(0, "0 not converted, 1 of past windows", "import", m.url)
		for _, descriptor := range []string{"api_key_a", "search_a", "named_a", "other_a"} {
			key := fmt.Sprint("my_shop_", descriptor, "_", first.Unix())
			m.send(m.source, fmt.Sprint("SET ", key, " 90 EXAT ", first.AddDate(0, 1, 0).Unix()+123))
			m.want(1, "USE_CALENDAR_MONTH_RATE_LIMIT", "import", m.url, "--match", key)
		}
		m.holds("KEYS @*", "[]")
	})
}

func TestKeysOfAnotherLimiterDoNotFailTheImport(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := b.singleEnvoyMigration()
		m.hit("rate_limit_alice", 3600, 5)
		m.hit("rate_limit_my_shop", 3600, 5)
		m.hit("dummy_shop_visits_alice", 3600, 5)
		m.want(0, "3 not converted: they match no domain", "import", m.url)
		m.want(1, "3 not converted: no descriptor", "import", m.url, "--envoy-key-prefix", "prod:")
	})
}

func TestImportConvertsEnvoyCountersInPlace(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := b.singleEnvoyMigration()
		m.hit("my_shop_api_key_a", envoyMonth, 50)
		m.want(0, "1 raised", "import", m.url)
		m.source, m.url = m.target, "redis://"+m.node.Addr() // the old service moves its Redis
		m.hit("rate_limit_alice", 3600, 5)
		m.want(1, "the same server", "import", m.url, "--match", "rate*")
		key := m.hit("my_shop_api_key_a", envoyMonth, 10)
		m.imports(0, "2 unchanged")
		m.imports(0, "2 unchanged")
		m.leaves(39, "api_key", "a")
		m.holds("GET "+key, "60")
	})
}

func TestAnAmbiguousEnvoyCounterIsListedAndCountsForEachDescriptor(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := b.singleEnvoyMigration()
		key := m.hit("my_shop_api_key_bob_path_/x", envoyMonth, 50)
		list := filepath.Join(m.dir, "list")
		m.want(0, "1 ambiguous", "import", m.url, "--list", list)
		if text, _ := os.ReadFile(list); string(text) != fmt.Sprintf("converted\tenvoy-ambiguous\t0\t%q\n", key) {
			t.Errorf("--list has written:\n%s", text)
		}
		m.leaves(49, "api_key", "bob", "path", "/x")
		m.leaves(49, "api_key", "bob_path_/x")
		m.leaves(99, "api_key", "bob")
	})
}

func TestAnEnvoyCounterThatIsNotConvertedFailsTheImport(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := b.singleEnvoyMigration()
		during(2 * time.Minute) // past the minute that begins with the day
		for _, c := range []struct {
			joined string
			unit   int64
			want   string
		}{
			{"my_shop_other_a", envoyDay / 2, "no descriptor of stint's Envoy rules matches"},
			{"my_shop_other_a_b_c_d_e_f", envoyMonth, "no descriptor of stint's Envoy rules matches"},
			{"prod:my_shop_other_a", envoyMonth, "no descriptor of stint's Envoy rules matches"},
			{"prod:my_shop_api_key_a", envoyMonth, `it matches with --envoy-key-prefix "prod:"`},
			{"my_shop_api_key_a", envoyDay / 2, "fit no current window"},
			{"my_shop_named_a", envoyDay, "has a policy in place of rate_limit"},
			{"my_shop_api_key_a" + strings.Repeat("_path_a", 20), envoyMonth, "too many ways"},
		} {
			key := m.hit(c.joined, c.unit, 50)
			m.want(1, c.want, "import", m.url, "--match", key)
		}
		m.holds("KEYS @*", "[]")

		m.send(m.source, "SET sms_to_phone_5551234567 3 EX 60")
		m.imports(0, "1 copied", "--match", "sms*")

		m.want(0, "1 converted", "import", m.url, "--match", "prod:*_api_*", "--envoy-key-prefix", "prod:")
		m.leaves(49, "api_key", "a")

		key := m.hit("my_shop_api_key_twice", envoyMonth, 50)
		m.send(m.source, "SELECT 1")
		m.hit("my_shop_api_key_twice", envoyMonth, 50)
		m.want(1, "several databases have this counter", "import", m.url, "--match", key)
		m.send(m.target, "SET @my_shop:my_shop,api_key"+sha256Text("twice")+" text")
		m.want(1, "WRONGTYPE", "import", m.url+"/1")
	})
}

func TestImportWarnsOfEnvoyCountersWithoutRules(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := envoyMigration{singleMigration(b, nil)}
		key := m.hit("my_shop_api_key_a", envoyMonth, 50)
		m.want(0, "load the rules and import again", "import", m.url)
		m.holds("GET "+key, "50")
		m.want(1, "load the rules and import again", "import", m.url, "--envoy-key-prefix", "prod:")
	})
}

func TestImportConvertsEnvoyCountersAsTheUserOfTheManual(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/reference/import.md")
	_, rest, found := strings.Cut(string(page), "\nuser importer ")
	if !found {
		t.Fatalf("docs/reference/import.md has no user: %v", err)
	}
	rights, _, _ := strings.Cut(rest, "\n")
	simulate(t, func(t *testing.T, b *testbed) {
		users := "user default on nopass ~* +@all\nuser importer " + rights + "\nuser older " + rights + " -revision\n"
		m := b.envoyMigration(b.started("n", func(n *node) { n.Config.ACLFile = b.shell(n).file("users.acl", users) }))
		m.hit("my_shop_api_key_a", envoyMonth, 50)
		m.want(0, "cannot be read with REVISION GET", "import", m.url, "--user", "older", "--requirepass", "PASSWORD")
		m.want(1, "cannot be read with REVISION GET", "import", m.url, "--user", "older", "--requirepass", "PASSWORD", "--envoy-key-prefix", "p")
		m.want(0, "1 raised", "import", m.url, "--user", "importer", "--requirepass", "PASSWORD")
	})
}
