package diff_test

import (
	"fmt"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/config/diff"
	"github.com/stint-dev/stint/server/internal/envoy"
	"github.com/stint-dev/stint/server/internal/httpapi"
	"github.com/stint-dev/stint/server/internal/httpmatch"
	"github.com/stint-dev/stint/server/rules"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func file(t testing.TB, text string) string {
	path := filepath.Join(t.TempDir(), "file.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func parse(name, text string) policy.Policy {
	var args [][]byte
	for word := range strings.FieldsSeq(text) {
		args = append(args, []byte(word))
	}
	p, err := policy.Parse([]byte(name), args)
	if err != nil {
		panic(err)
	}
	return p
}

func handler(t testing.TB, list string) *httpapi.Handler {
	return &httpapi.Handler{Rules: must(rules.OpenRequests(file(t, "rules: ["+list+"]"), slog.New(slog.DiscardHandler)))}
}

func shop(t testing.TB, list string) *rules.Envoy {
	return must(rules.OpenEnvoy(file(t, "domain: shop\ndescriptors: ["+list+"]"), slog.New(slog.DiscardHandler))).Rules()
}

// summary is like "added, changed!", with ! for Confirm.
// compare is Compare without a budget, which cannot fail.
func compare(before, after diff.Config) []diff.Change {
	all, _ := diff.Compare(before, after, nil)
	return all
}

func summary(all []diff.Change) string {
	var words []string
	for _, c := range all {
		words = append(words, c.Action)
		if c.Confirm {
			words[len(words)-1] += "!"
		}
	}
	return strings.Join(words, ", ")
}

func says(all []diff.Change, phrases ...string) bool {
	return slices.ContainsFunc(all, func(c diff.Change) bool {
		return slices.ContainsFunc(phrases, func(p string) bool { return strings.Contains(c.Consequence, p) })
	})
}

func resets(all []diff.Change) bool { return says(all, "from zero", "loses its counters") }

// TestPoliciesAgainstEngine edits each policy into each other one, at instants around the end of a month.
func TestPoliciesAgainstEngine(t *testing.T) {
	texts := []string{
		"token-bucket 10 1/h", "token-bucket 20 1/m", "leaky-bucket 10 1/h", "fixed-window 10 1h", "fixed-window 20 1m",
		"sliding-window 10 1h", "sliding-window 10 1d", "sliding-log 10 1h", "sliding-log 5 1m", "concurrency 10 1h", "concurrency 20 1m",
		"calendar-window 10 day", "calendar-window 10 day TZ Asia/Tokyo", "calendar-window 10 week TZ Asia/Tokyo",
		"calendar-window 10 month", "calendar-window 20 month DAY 31", "calendar-window 10 month DAY 2",
		"calendar-window 10 month TZ Asia/Tokyo", "calendar-window 10 year",
		"token-bucket 10 1/h SHADOW", "token-bucket 10 1/h SCALE 50", "token-bucket 10 1/h FAIL open",
		"token-bucket 10 1/h JITTER 5", "token-bucket 10 1/h BAN 5 1m 1m", "token-bucket 10 1/h BORROW no", "token-bucket 10 1/h UNIT content-bytes",
	}
	ks := must(engine.New(engine.Options{Shards: 1}))
	lost := map[[2]string]bool{}
	for hour := 0; hour < 72; hour += 8 {
		tx := ks.Begin(time.Date(2030, 1, 31, hour, 30, 0, 0, time.UTC).UnixNano())
		for _, a := range texts {
			for _, b := range texts {
				old, p, key := engine.NewPolicy(parse("api", a)), engine.NewPolicy(parse("api", b)), fmt.Append(nil, hour, a, b)
				must(tx.Limit(&old, key, 3, limit.Consume, []byte("first")))
				used := must(tx.Limit(&p, key, 1, limit.Consume, []byte("second")))
				fresh := must(tx.Limit(&p, append(key, '!'), 1, limit.Consume, []byte("second")))
				if used.Result.Remaining == fresh.Result.Remaining {
					lost[[2]string{a, b}] = true
				}
			}
		}
		tx.End()
	}
	for _, a := range texts {
		for _, b := range texts {
			old, p := parse("api", a), parse("api", b)
			got := compare(diff.Config{Policies: []policy.Policy{old}}, diff.Config{Policies: []policy.Policy{p}})
			if a == b != (got == nil) {
				t.Fatalf("%s → %s: %+v", a, b, got)
			}
			// A new zone is said to reset only at some times, and these instants do not have all of them.
			if real := lost[[2]string{a, b}]; real != resets(got) && (real || old.Zone == p.Zone) {
				t.Errorf("%s → %s: usage is lost: %v, but %+v", a, b, real, got)
			}
			if a != b && got[0].Confirm != (resets(got) || p.Shadow || says(got, "the lower quota")) {
				t.Errorf("%s → %s: %+v", a, b, got)
			}
		}
	}
}

func TestShadowPassesBlockedKeys(t *testing.T) {
	tx := must(engine.New(engine.Options{Shards: 1})).Begin(1e18)
	defer tx.End()
	if err := tx.SetPolicy(parse("api", "1 1/h SHADOW")); err != nil {
		t.Fatal(err)
	}
	if err := engine.LayersOf(tx, tx.Policy([]byte("api")), []byte("api:a")).Push(policy.Override{Rule: policy.Block, Until: 2e18}, false); err != nil {
		t.Fatal(err)
	}
	if d := must(tx.Limit(tx.Policy([]byte("api")), []byte("api:a"), 1, limit.Consume, nil)); d.Reason != engine.ReasonShadow {
		t.Errorf("%+v", d)
	}
}

// TestRulesAgainstGateway checks each claim about counters against the keys of real requests.
func TestRulesAgainstGateway(t *testing.T) {
	const (
		log   = "limit: sliding-log 5 1m"
		user  = "policy: api, key: 'header:X-User'"
		plans = "policy: {header: X-Plan, default: api, map: "
	)
	for _, c := range []struct{ before, after, want string }{
		{"{" + log + "}", "{limit: 'sliding-log:5:60s', key: ip, cost: 1, shadow: false, prefix: {ipv6: 64}}", ""},
		{"{limit: token-bucket 5 60/m}", "{limit: token-bucket 5 1/s}", ""},
		{"{policy: a}, {policy: b}", "{policy: b, name: b}, {policy: a, no-key: pass}", ""},
		{"{policy: a, match: {method: [GET, POST], path: ['/u/{id}', /x]}}", "{policy: a, match: {method: post|get, path: [/X, '/u/:id']}}", ""},
		{"{" + user + ", no-key: pass}", "{" + user + ", no-key: pass, prefix: {ipv4: 8}}", ""},
		{"{policy: api, cost: 'header:x-cost'}", "{policy: api, cost: 'header:X-Cost'}", ""},
		{"{policy: api}", "{" + plans + "{pro: api}}}", ""},

		{"", "{policy: api}", "added"},
		{"{policy: api}", "", "removed!"},
		{"{policy: api}, {policy: api, cost: 2}", "{policy: api}", "removed!"},
		{"{policy: api, match: {path: /a}}", "{policy: api, match: {path: /b}}", "added, removed!"},
		{"{policy: api, match: {path: /u/*}}", "{policy: api, match: {path: [/u/*, /b]}}", "changed"},
		{"{policy: api}", "{policy: api, name: new}", "changed"},
		{"{policy: api}", "{policy: other}", "changed!"},
		{"{policy: api}", "{" + log + "}", "changed!"},
		{"{name: a, " + log + "}", "{name: a, policy: api}", "changed!"},
		{"{policy: api}", "{policy: api, cost: 2}", "changed"},
		{"{policy: api}", "{policy: api, fail: open}", "changed"},
		{"{policy: api}", "{policy: api, shadow: true}", "changed!"},
		{"{policy: api, shadow: true}", "{policy: api}", "changed"},
		{"{policy: api}", "{policy: api, except: {path: /health}}", "changed"},
		{"{policy: api}", "{policy: api, except: {path: /*}}", "changed!"},
		{"{policy: api}", "{policy: api, match: {ip: 192.0.2.0/24}}", "changed"},
		{"{name: a, policy: api, match: {host: a.com}}", "{name: a, policy: api, match: {host: b.com}}", "changed"},
		{"{policy: api, match: {header: {X-Plan: a}}}", "{policy: api, match: {header: {X-Plan: b}}}", "changed"},
		{`{name: a, policy: api, match: {path: '^/\d'}}`, `{name: a, policy: api, match: {path: '^/\D'}}`, "changed"},

		{"{policy: api}", "{" + user + "}", "changed!"},
		{"{policy: api, key: [ip, path]}", "{policy: api, key: [path, ip]}", "changed!"},
		{"{" + user + "}", "{" + user + ", no-key: host}", "changed!"},
		{"{" + user + "}", "{" + user + ", no-key: pass}", "changed"},
		{"{" + user + "}", "{" + user + ", no-key: refuse, prefix: {ipv4: 24}}", "changed"},
		{"{" + user + ", no-key: pass}", "{" + user + "}", "changed"},
		{"{" + user + "}", "{" + user + ", prefix: {ipv4: 24}}", "changed!"},
		{"{policy: api}", "{policy: api, prefix: {ipv6: 48}}", "changed!"},
		{"{policy: api, key: 'header:X-Real-Ip', no-key: pass}", "{policy: api, key: 'header:X-Real-Ip', no-key: pass, prefix: {ipv4: 24}}", "changed!"},
		{"{policy: api, key: 'param:id', match: {path: '/{id}/{x}'}}", "{policy: api, key: 'param:id', match: {path: '/{x}/{id}'}}", "added, removed!"},
		{"{name: a, policy: api, key: 'param:id', match: {path: '/{id}/{x}'}}", "{name: a, policy: api, key: 'param:id', match: {path: '/{x}/{id}'}}", "changed!"},
		{"{name: a, policy: api, key: 'param:id', match: {path: '/u/{id}'}}", "{name: a, policy: api, key: 'param:id', match: {path: ['/v/{id}', '/u/{id}']}}", "changed"},

		{"{policy: api}", "{" + plans + "{pro: big}}}", "changed!"},
		{"{" + plans + "{pro: big}}}", "{" + plans + "{pro: huge}}}", "changed!"},
		{"{" + plans + "{pro: big}}}", "{name: api, " + plans + "{pro: big}}}", "changed"},
		{"{" + plans + "{pro: big}}}", "{policy: {header: X-Tier, default: api, map: {pro: big}}}", "changed!"},

		{"{" + log + "}", "{limit: sliding-log 9 1h}", "changed"},
		{"{" + log + "}", "{limit: fixed-window 5 1m}", "changed!"},
		{"{" + log + "}", "{" + log + ", cost: 'header:X-Cost'}", "changed!"},
		{"{" + log + ", cost: 'header:x-cost'}", "{" + log + ", cost: 'header:X-Cost'}", "changed!"},
		{"{" + log + "}", "{" + log + ", match: {method: GET}}", "changed!"},
		{"{" + log + "}", "{" + log + ", except: {method: PUT}}", "changed"},
		{"{policy: a, match: {method: [GET, HEAD]}}", "{policy: a, match: {method: GET}}", ""},
		{"{" + log + ", match: {method: [GET, HEAD]}}", "{" + log + ", match: {method: GET}}", "changed!"},
		{"{" + log + "}", "{" + log + ", name: a}", "changed!"},
		{"{" + log + "}", "{" + log + ", name: " + handler(t, "{"+log+"}").Rules.Rules()[0].Counter[1:] + "}", "changed"},
		{"{" + log + "}", "{" + log + "}, {limit: sliding-log 50 1h}", "changed!, added"},
		{"{" + log + "}", "{" + log + "}, {limit: sliding-log 2 1s}", "added"},
		{"{name: a, " + log + "}", "{name: b, " + log + "}", "changed!"},
		{"{name: a, " + log + "}", "{name: a, limit: token-bucket 5 1/s, match: {method: GET}, cost: 'header:X-Cost'}", "changed"},
		{"{name: a, " + log + "}", "{name: a, key: path, " + log + "}", "changed!"},
		{"{name: a, " + log + "}, {name: a, key: path, " + log + "}", "{name: a, key: path, " + log + "}, {name: a, " + log + "}", "changed!, changed!"},
	} {
		before, after := handler(t, c.before), handler(t, c.after)
		got := compare(diff.Config{Requests: before.Rules.Rules()}, diff.Config{Requests: after.Rules.Rules()})
		if summary(got) != c.want {
			t.Errorf("%s → %s: want %q, got %+v", c.before, c.after, c.want, got)
		}
		if slices.ContainsFunc(got, func(c diff.Change) bool { return c.Before == c.After }) {
			t.Errorf("%s → %s shows no difference: %+v", c.before, c.after, got)
		}
		moved := false
		for i := range 4 {
			old, now := keys(before, i), keys(after, i)
			moved = moved || (len(now) > 0 && len(old) > 0 && !slices.Contains(now, old[0]))
			moved = moved || (len(now) > len(old) && len(old) > 0 && now[0] != old[0]) // the new rule has its key
		}
		if !strings.Contains(c.want, "removed") && moved != resets(got) {
			t.Errorf("%s → %s: keys move: %v, but %+v", c.before, c.after, moved, got)
		}
	}
}

// keys returns the stored keys of one of four requests: over IPv4 or IPv6, with headers or without.
func keys(h *httpapi.Handler, variant int) (all []string) {
	r := httptest.NewRequest("GET", "/check", nil)
	r.Header.Set("X-Forwarded-Uri", "/u/7")
	if variant&1 != 0 {
		r.RemoteAddr = "[2001:db8:1:2::3]:1"
	}
	if variant&2 != 0 {
		r.Header.Set("X-User", "alice")
		r.Header.Set("X-Plan", "pro")
		r.Header.Set("X-Real-Ip", "203.0.113.9")
	}
	for _, m := range h.Matches(r) {
		if m.Limit.Policy != nil {
			all = append(all, string(m.Limit.Stored()))
		}
	}
	return all
}

// TestEnvoyAgainstGateway edits each file into each other one, and checks the claims against real requests.
func TestEnvoyAgainstGateway(t *testing.T) {
	const (
		five  = "rate_limit: {unit: minute, requests_per_unit: 5}"
		nine  = "rate_limit: {unit: hour, requests_per_unit: 9}"
		user  = "{key: user, " + five + "}"
		plans = "{key: plan, descriptors: [" + user + "]}"
		ip    = "{key: remote_address, " + five + "}"
	)
	texts := []string{
		"", user, "{key: user, " + nine + "}", "{key: user, rate_limit: {unlimited: true}}",
		"{key: user, rate_limit: {unit: minute, requests_per_unit: 0}}", "{key: user, rate_limit: {unit: minute, requests_per_unit: 1}}",
		"{key: user, shadow_mode: true, " + five + "}", "{key: user, quota_mode: true, " + five + "}",
		"{key: user, policy: api}", "{key: user, policy: big}",
		user + ", {key: user, value: ab}", user + ", {key: user, value: ab, " + nine + "}", user + ", {key: user, value: ab, " + five + "}",
		"{key: user, value: 'a*', " + five + "}", "{key: user, value: 'a*', share_threshold: true, " + five + "}",
		"{key: user, value: '*b', " + five + "}",
		"{key: user, value: 'a*'}, {key: user, value: '*b', " + five + "}", "{key: user, value: '*b', " + five + "}, {key: user, value: 'a*'}",
		"{key: 'us*b', " + five + "}", "{key: user, value: 'a*'}, {key: 'us*b', " + five + "}", "{key: 'us*b'}, " + user,
		"{key: user_ab, " + five + "}", "{key: user_ab, " + five + "}, {key: user}",
		plans, plans + ", {key: plan, value: gold}", plans + ", {key: plan, value: gold, descriptors: [{key: user, policy: big}]}",
		ip, ip + ", {key: remote_address, value: '2001:db8::1', " + five + "}",
	}
	var requests [][]rules.EnvoyEntry
	for text := range strings.FieldsSeq("user=ab user=ax user=xb user=x user_ab=x usb=b plan=gold,user=x plan=x,user=x remote_address=2001:db8::1 remote_address=192.0.2.1") {
		var entries []rules.EnvoyEntry
		for entry := range strings.SplitSeq(text, ",") {
			key, value, _ := strings.Cut(entry, "=")
			entries = append(entries, rules.EnvoyEntry{Key: []byte(key), Value: []byte(value)})
		}
		requests = append(requests, entries)
	}
	var files []*rules.Envoy
	for _, text := range texts {
		files = append(files, shop(t, text))
	}
	for i, before := range files {
		for j, after := range files {
			old, now := must(envoy.Matches(before, []byte("shop"), requests)), must(envoy.Matches(after, []byte("shop"), requests))
			var differs, moved, ended bool
			for n := range requests {
				a, b := old[n].Limit, now[n].Limit
				differs = differs || !reflect.DeepEqual(a, b) || (old[n].Rule == nil) != (now[n].Rule == nil)
				moved = moved || (a.Policy != nil && b.Policy != nil && string(a.Stored()) != string(b.Stored()))
				ended = ended || (a.Policy != nil && b.Policy == nil)
			}
			got := compare(diff.Config{Envoy: before}, diff.Config{Envoy: after})
			confirms := strings.Contains(summary(got), "!")
			if differs != (got != nil) || moved != resets(got) || ended != says(got, "no longer limited") ||
				confirms != (moved || ended || says(got, "shadow mode it denies nothing", "limit ends")) {
				t.Errorf("%s → %s: differs %v, keys move %v, a limit ends %v, but %+v", texts[i], texts[j], differs, moved, ended, got)
			}
		}
	}
}

// TestEveryFieldIsCompared fails for a new field until it has a line here. Compare must see the edit of a field, unless
// a reason is given why it decides nothing.
func TestEveryFieldIsCompared(t *testing.T) {
	const stored, derived = "state of the store", "derived from other fields"
	ignored := map[string]string{
		"Policy.Overrides": stored, "Policy.lengths": stored, "Policy.days": stored, "Policy.zeros": stored, "Policy.grants": stored, "Policy.Migrated": stored, "Policy.File": stored,
		"Policy.coverage": stored, "Policy.lifetimeStart": stored, "Policy.calendarEdit": stored, "Policy.Cap": "part of Tiers",
		"Request.Origin": "a place in a file", "EnvoyLimit.Origin": "a place in a file",
		"Request.Host": derived, "Request.Path": derived, "Request.Methods": derived, "Request.Header": derived, "Request.costHeader": derived, "Request.keysByPolicy": derived,
		"Request.Scope": "part of Counter", "Param.Name": "part of Key", "Param.Segment": derived, "Param.Group": derived, "Pattern.wildcard": derived,
	}
	inTables := strings.Fields(`Policy.Kind Policy.Limit Policy.Zone Policy.Ban Policy.Tiers Request.Selector Request.Key Request.NoKey Request.Prefix Request.plans
		EnvoyLimit.Policy Selector.Match Selector.Except Condition.Methods Condition.Hosts Condition.Paths Condition.Headers Condition.Networks
		Pattern.Glob Pattern.Regexp Path.Pattern Path.Params Param.Regexp Header.Name Header.Values`)
	config := func() (diff.Config, []any) {
		c := diff.Config{
			Policies: []policy.Policy{parse("api", "calendar-window 5 month DAY 5 SCALE 50")},
			Requests: handler(t, "{policy: api, key: 'header:X-User'}").Rules.Rules(),
			Envoy:    shop(t, "{key: a, policy: api}, {key: b, rate_limit: {unit: day, requests_per_unit: 1}}"),
		}
		find := func(key string) any { return c.Envoy.Find([]byte("shop"), []rules.EnvoyEntry{{Key: []byte(key)}}) }
		return c, []any{&c.Policies[0], &c.Requests[0], find("b"), find("a"),
			new(httpmatch.Selector), new(httpmatch.Condition), new(httpmatch.Pattern), new(httpmatch.Path), new(httpmatch.Param), new(httpmatch.Header)}
	}
	before, values := config()
	seen := map[string]bool{}
	for i, value := range values {
		of := reflect.TypeOf(value).Elem()
		for n := range of.NumField() {
			name := of.Name() + "." + of.Field(n).Name
			if ignored[name] != "" || slices.Contains(inTables, name) {
				continue
			}
			after, values := config()
			switch f := reflect.ValueOf(values[i]).Elem().Field(n); {
			case !f.CanSet():
			case f.Kind() == reflect.Bool:
				f.SetBool(!f.Bool())
			case f.Kind() == reflect.String:
				f.SetString(f.String() + "x")
			case f.CanInt():
				f.SetInt(f.Int() + 1e9)
			case f.CanUint():
				f.SetUint(f.Uint() + 1)
			case f.Type() == reflect.TypeFor[[]string]():
				f.Set(reflect.ValueOf([]string{"x"}))
			}
			seen[name] = seen[name] || compare(before, after) != nil
		}
	}
	for name, ok := range seen {
		if !ok {
			t.Errorf("Compare does not see %s", name)
		}
	}
}

func TestLosingHistoryNeedsAConfirmation(t *testing.T) {
	quota := func(text string) diff.Config {
		return diff.Config{Policies: []policy.Policy{parse("plan", "calendar-window "+text)}}
	}
	for _, c := range []struct{ before, after, summary, phrase string }{
		{"5 month", "5 month HISTORY 3", "changed", "begins with the current period"},
		{"5 month HISTORY 3", "5 month HISTORY 4", "changed", "do not come back"},
		{"5 month HISTORY 3", "9 month HISTORY 3", "changed", "keeps its count."},
		{"5 month HISTORY 3", "5 month HISTORY 1", "changed!", "the last month is dropped"},
		{"5 month HISTORY 3", "5 day HISTORY 30", "changed!", "the last 30 days is dropped"},
		{"5 month HISTORY 3", "5 month", "changed!", "no longer recorded"},
	} {
		if got := compare(quota(c.before), quota(c.after)); summary(got) != c.summary || !says(got, c.phrase) {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}

func TestWording(t *testing.T) {
	before := diff.Config{
		Policies: []policy.Policy{parse("old", "5 1/s"), parse("api", "fixed-window 5 1h")},
		Requests: handler(t, "{name: login, match: {method: POST, path: /login}, limit: sliding-log 5 1m}").Rules.Rules(),
		Envoy:    shop(t, "{key: plan, descriptors: [{key: user, policy: api}]}"),
	}
	after := diff.Config{
		Policies: []policy.Policy{parse("api", "fixed-window 9 1h FAIL open")},
		Requests: handler(t, `{name: signin, match: {method: POST, path: /login}, limit: sliding-log 5 1m},
  {policy: api, key: 'query:id', no-key: pass, match: {header: {X-App: "a\nb"}}}`).Rules.Rules(),
		Envoy: shop(t, "{key: plan, descriptors: [{key: user, policy: api}]}, {key: plan, value: gold}"),
	}
	want := []diff.Change{
		{"policies", "api", "changed", "fixed-window 5 1h", "fixed-window 9 1h FAIL open", "Each key keeps its count; in an outage, requests are allowed.", false},
		{"policies", "old", "removed", "token-bucket 5 1/s", "",
			"It limits nothing any more, but keeps its counters until they expire, and its overrides and blocks for as long as a rollback can restore them.", true},
		{"rules", "signin", "changed", "name login; counter @login", "name signin; counter @signin",
			"Counters start from zero; the overrides and blocks of @login stay, but apply to nothing.", true},
		{"rules", "api", "added", "", `match header=X-App:"a\nb"; key query:id; no-key pass; policy api`, "", false},
		{"envoy-rules", "shop,plan=gold,user", "removed", "policy api (from shop,plan,user)", "",
			"These requests are no longer limited, and overrides and blocks no longer apply to them.", true},
	}
	if got := compare(before, after); !slices.Equal(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	if got := summary(compare(before, diff.Config{})); got != "removed!, removed!, removed!, removed!, removed!" {
		t.Errorf("to nothing: %s", got)
	}
	if got := summary(compare(diff.Config{}, before)); got != "added, added, added, added, added" {
		t.Errorf("from nothing: %s", got)
	}
}

// BenchmarkCompare changes each of 10,000 policies, 1,000 rules and 10,000 Envoy limits.
func BenchmarkCompare(b *testing.B) {
	var configs [2]diff.Config
	for n := range configs {
		var requests, descriptors strings.Builder
		for i := range 10_000 {
			configs[n].Policies = append(configs[n].Policies, parse(fmt.Sprint("p", i), fmt.Sprint(n+1, " 100/m")))
			fmt.Fprintf(&descriptors, "{key: user, value: u%d, rate_limit: {unit: day, requests_per_unit: %d}}, ", i, n+1)
			if i < 1000 {
				fmt.Fprintf(&requests, "{match: {path: '/v%d/{id}'}, limit: sliding-log %d 1m}, ", i, n+1)
			}
		}
		configs[n].Requests, configs[n].Envoy = handler(b, requests.String()).Rules.Rules(), shop(b, descriptors.String())
	}
	for b.Loop() {
		if n := len(compare(configs[0], configs[1])); n != 21_000 {
			b.Fatalf("%d changes", n)
		}
	}
}
