package rules

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/backend/local"
)

// synced is a store with a stopped clock, and the log of Sync.
type synced struct {
	t   *testing.T
	ks  *engine.Keyspace
	log strings.Builder
}

const syncTime = 1_893_501_000_000_000_000

func newSynced(t *testing.T) *synced {
	ks, err := engine.New(engine.Options{Shards: 4})
	if err != nil {
		t.Fatal(err)
	}
	return &synced{t: t, ks: ks}
}

// take charges a key that begins with its limit.
func (s *synced) take(key string, units int64) {
	tx := s.ks.Begin(syncTime)
	defer tx.End()
	p, _ := parseInlinePolicy([]byte(strings.Join(strings.Split(key, ":")[:3], ":")))
	if _, err := tx.Limit(new(engine.NewPolicy(p)), []byte(key), units, limit.Force, nil); err != nil {
		s.t.Fatal(err)
	}
}

// sync starts with a list of rules and the descriptors of the domain d.
func (s *synced) sync(requests, descriptors string) *Catalog {
	write := func(text string) string {
		path := filepath.Join(s.t.TempDir(), "rules.yaml")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			s.t.Fatal(err)
		}
		return path
	}
	s.log.Reset()
	c, quiet, clock := new(Catalog), slog.New(slog.DiscardHandler), local.NewClockFrom(nil, 0)
	clock.Freeze(syncTime)
	var err error
	c.Requests, err = OpenRequests(write("rules: ["+requests+"]"), quiet)
	if err == nil {
		c.Envoy, err = OpenEnvoy(write("{domain: d, descriptors: ["+descriptors+"]}"), quiet)
	}
	for i := 0; i < 2 && err == nil; i++ { // the second has nothing to do
		err = c.Sync(s.t.Context(), local.New(s.ks, clock, nil), s.ks, slog.New(slog.NewTextHandler(&s.log, nil)))
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return c
}

type usage = map[string]int64

func (s *synced) used() usage {
	tx, all := s.ks.Begin(syncTime), usage{}
	defer tx.End()
	tx.Scan(0, 1<<20, func(key []byte, _ string) { all[string(key)] = 0 })
	for key := range all {
		i, _ := tx.Inspect([]byte(key))
		all[key] = i.Used
	}
	return all
}

func TestCountersUnderFormerKeysAreMigrated(t *testing.T) {
	const daily, user = "{name: a, limit: fixed-window 3 1d}", "{key: user, rate_limit: {unit: day, requests_per_unit: 3}}"
	many, moved := usage{}, usage{}
	for i := range 10 * keysPerStep {
		many[fmt.Sprint("fixed-window:3:1d:ip=", i)], moved[fmt.Sprint("@a:ip=", i)] = 2, 2
	}
	for name, c := range map[string]struct {
		requests, descriptors string
		before, after         usage
	}{
		"many": {daily, "", many, moved},
		"scope, parts and no-key": {
			"{name: a, match: {method: POST, path: /login}, key: [header:X-Key, path], limit: sliding-log 5 1m}", "",
			usage{"sliding-log:5:1m:POST /login header:X-Key(3)=a b path=/login": 4, "sliding-log:5:1m:POST /login ip=2001:db8::/64": 1},
			usage{"@a:header:X-Key(3)=a b path=/login": 4, "@a:ip=2001:db8::/64": 1},
		},
		"keys of applications stay": {
			daily, "",
			usage{"fixed-window:3:1d:ip=1": 1, "fixed-window:3:1d:alice": 2, "fixed-window:9:1d:ip=2": 3, "sliding-log:3:1d:ip=1": 2},
			usage{"@a:ip=1": 1, "fixed-window:3:1d:alice": 2, "fixed-window:9:1d:ip=2": 3, "sliding-log:3:1d:ip=1": 2},
		},
		"edited with the upgrade": {
			daily + ", {name: b, limit: fixed-window 2 1m}", user,
			usage{"fixed-window:9:1d:ip=1": 8, "fixed-window:5:1m:ip=1": 4, "fixed-window:7:1d:d,user=x": 6},
			usage{"@a:ip=1": 8, "@b:ip=1": 4, "@d:d,user=x": 6},
		},
		"two rules had one key": {daily + ", {name: b, limit: fixed-window 3 1d}", "", usage{"fixed-window:3:1d:ip=1": 2}, usage{"@a:ip=1": 2, "@b:ip=1": 2}},
		"Envoy": {
			"", user,
			usage{"fixed-window:3:1d:d,user=x": 2, "fixed-window:9:1d:d,user=x": 9, "fixed-window:5:1m:d,user=x": 1, "fixed-window:3:1d:e,user=x": 3},
			usage{"@d:d,user=x": 2, "fixed-window:9:1d:d,user=x": 9, "@d:d,user=x,1m": 1, "fixed-window:3:1d:e,user=x": 3},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSynced(t)
			for key, n := range c.before {
				s.take(key, n)
			}
			s.ks.SetMaxMemory(1)
			s.sync(c.requests, c.descriptors)
			s.ks.SetMaxMemory(0)
			s.take("fixed-window:3:1d:ip=later", 1) // an application's: the migration is over
			c.after["fixed-window:3:1d:ip=later"] = 1
			s.sync(c.requests, c.descriptors)
			if got := s.used(); !maps.Equal(got, c.after) {
				t.Errorf("%v, want %v", got, c.after)
			}
		})
	}
}

func TestEditsThatResetCountersAreLogged(t *testing.T) {
	s := newSynced(t)
	for _, step := range [][2]string{
		{"{name: a, limit: fixed-window 3 1d}", ""},
		{"{name: a, limit: fixed-window 2 1h, match: {path: /x}}", ""},
		{"{name: a, limit: sliding-log 2 1h}", ""},
		{"{name: b, limit: sliding-log 2 1h}", "gone=[@a] new=[@b]"},
		{"", "overrides and blocks apply to nothing"},
	} {
		s.sync(step[0], "")
		if got := s.log.String(); !strings.Contains(got, step[1]) || strings.Count(got, "\n") != min(1, len(step[1])) {
			t.Errorf("%s: %q, want %q", step[0], got, step[1])
		}
		tx := s.ks.Begin(syncTime)
		if p := tx.Policy([]byte("@b")); p != nil {
			_ = engine.LayersOf(tx, p, []byte("@b:192.0.2.1")).Push(engine.Override{Rule: policy.Block, Until: engine.Forever}, false)
		}
		tx.End()
		if len(tx.Policies()) > 0 {
			t.Errorf("rules are listed as policies: %v", tx.Policies())
		}
	}
}

// The names are in stored keys.
func TestIdentityOfRules(t *testing.T) {
	for text, want := range map[string]string{
		"{policy: api}, {name: api, limit: 3 3/m}": " @api",
		"{limit: 3 3/m}": "@token-bucket-75868861",
		"{limit: 9 1/d, cost: 5, shadow: true, fail: open}":                           "@token-bucket-75868861",
		"{limit: 3 3/m}, {limit: 100 100/d}":                                          "@token-bucket-75868861-2 @token-bucket-75868861 warned",
		"{limit: 50 50/d}, {limit: 5 5/s}":                                            "@token-bucket-75868861 @token-bucket-75868861-2 warned",
		"{name: a, limit: sliding-log 1 1m}, {name: a, limit: 3 3/m}":                 "@a @a-75868861 warned",
		"{name: a, limit: 1 1/d}, {name: a, limit: 1 1/m}, {name: a-2, limit: 1 1/h}": "@a @a-3 @a-2 warned",
	} {
		all, f, err := decodeRequests("f", []byte("rules: ["+text+"]"), nil)
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, r := range all {
			names = append(names, r.Counter)
		}
		if got := strings.Join(names, " ") + strings.Repeat(" warned", len(f.warnings)); got != want {
			t.Errorf("%s: %s, want %s", text, got, want)
		}
	}
}

func TestCatalogKnowsKeysAndLimits(t *testing.T) {
	c := newSynced(t).sync("{key: header:X-User, policy: api}, {name: a, limit: fixed-window 3 1d}", `
{key: plan, value: gold, descriptors: [{key: user, policy: api}]}, {key: user, rate_limit: {unit: day, requests_per_unit: 5}},
{key: remote_address, rate_limit: {unit: day, requests_per_unit: 7}}`)
	for ask, want := range map[[2]string][]string{
		{"api", "alice"}:      {"api:d,plan=gold,user=alice", "api:header:X-User=alice"},
		{"api", "192.0.2.1"}:  {"api:ip=192.0.2.1"},
		{"@a", "2001:DB8::1"}: {"@a:ip=2001:db8::/64"},
		{"@d", "192.0.2.1"}:   {"@d:d,remote_address=192.0.2.1"},
		{"@a", "alice"}:       nil,
	} {
		if got := c.Keys([]byte(ask[0]), []byte(ask[1])); !slices.Equal(got, want) {
			t.Errorf("%q: %q, want %q", ask, got, want)
		}
	}
	for ask, want := range map[[2]string]int64{{"@a", "x"}: 3, {"@d", "d,user=x"}: 5, {"@d", "192.0.2.0/24"}: 7, {"@e", "x"}: 0} {
		if p, ok := c.Limit([]byte(ask[0]), []byte(ask[1])); p.Limit.A != want || ok != (want > 0) {
			t.Errorf("%q: %d %v, want %d", ask, p.Limit.A, ok, want)
		}
	}
}
