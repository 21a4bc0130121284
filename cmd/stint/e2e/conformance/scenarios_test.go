//go:build (integration || packages) && unix && !race

package conformance

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// scenarioFiles has what does not fit the table: several limits in one request, and Envoy's hits. daily is the
// limit that is edited.
func scenarioFiles(daily int) files {
	f := files{
		policies: []string{
			"address: {fixed-window: {limit: 50, period: 1h}, fail: open}",
			"api-key: {fixed-window: {limit: 1000, period: 1h}, fail: open}",
			"tokens: {fixed-window: {limit: 1000, period: 1h}, ban: {after: 2, within: 1m, for: 1h}}",
			"leaky: {leaky-bucket: {capacity: 1000, rate: 1000/h}}",
			"two: {fixed-window: {limit: 2, period: 1h}, fail: local}",
			"open: {fixed-window: {limit: 9, period: 1h}, fail: open}",
			"closed: {fixed-window: {limit: 9, period: 1h}, fail: closed}",
			"error: {fixed-window: {limit: 9, period: 1h}}",
		},
		rules: []string{
			fmt.Sprintf("{name: a, match: {host: named}, limit: fixed-window %d 1d}", daily),
			fmt.Sprintf("{match: {host: unnamed}, limit: fixed-window %d 1d}", daily),
			"{match: {host: flood}, policy: address}",
			"{match: {host: flood}, policy: api-key, key: 'header:X-User'}",
			"{match: {host: flood-inline}, limit: fixed-window 1000 1h, fail: open, key: 'header:X-User'}",
			"{match: {host: flood-inline}, limit: fixed-window 50 1h, fail: open}",
		},
		domains: map[string]string{
			"d": fmt.Sprintf("{key: user, rate_limit: {unit: day, requests_per_unit: %d}}", daily),
			"hits": `{key: user, rate_limit: {unit: hour, requests_per_unit: 1000}},
  {key: shadow, rate_limit: {unit: hour, requests_per_unit: 1000}, shadow_mode: true},
  {key: leaky, policy: leaky, force: true},
  {key: policy, policy: tokens, force: true}`,
			"flood": "{key: remote_address, policy: address}, {key: user, policy: api-key}",
			"flood-inline": `{key: remote_address, rate_limit: {unit: hour, requests_per_unit: 50}},
  {key: user, rate_limit: {unit: hour, requests_per_unit: 1000}}`,
			"pair": "{key: quota, policy: two, quota_mode: true}",
		},
	}
	// The host open.two has the policies open and two.
	for _, p := range []string{"missing", "error", "open", "two", "closed"} {
		f.rules = append(f.rules, fmt.Sprintf("{match: {host: '*%s*'}, key: 'header:X-User', policy: %[1]s}", p))
		f.domains["pair"] += fmt.Sprintf(", {key: %s, policy: %[1]s}", p)
	}
	return f
}

func TestScenarios(t *testing.T) { onTopologies(t, runScenarios) }

func runScenarios(t *testing.T, on topology) {
	on.deploy(t, scenarioFiles(3), "error", func(t *testing.T, d *deployment) {
		loweredQuota(t, d)
		hitsAfterTheResponse(t, d)
		brokenRule(t, d)
		floodOfKeys(t, d)
		expectOfGateways(t, d, "oversized key", "open", strings.Repeat("x", 5000), "9*ok quota")
		if on.replicated() {
			mixedModesWithoutQuorum(t, d)
		}
	})
}

// expect sends requests. want has words of responses, each perhaps with a count: "2*ok quota".
func expect(t *testing.T, name string, p protocol, want string, send func() string) {
	t.Helper()
	var got, wanted []string
	for word := range strings.FieldsSeq(want) {
		n := 1
		_, _ = fmt.Sscanf(word, "%d*%s", &n, &word)
		for range n {
			got, wanted = append(got, send()), append(wanted, responses[word][p])
		}
	}
	if !slices.Equal(got, wanted) {
		t.Errorf("%s: got %q, want %q", name, runs(got), runs(wanted))
	}
}

func runs(all []string) (short []string) {
	n := 0
	for i, s := range all {
		n++
		if i+1 == len(all) || all[i+1] != s {
			short, n = append(short, fmt.Sprint(n, "*", s)), 0
		}
	}
	return short
}

func loweredQuota(t *testing.T, d *deployment) {
	both := func(name, want string) {
		for _, rule := range []string{"named", "unnamed"} {
			expect(t, name+", "+rule+" rule", overHTTP, want, func() string { return d.gatewayCheck(rule, "", "203.0.113.9") })
		}
		expect(t, name+", Envoy", overGRPC, want, func() string { return d.envoy("d", 0, descriptor("user", "ann")) })
	}
	both("3 a day", "3*ok")
	d.reload(scenarioFiles(2))
	both("lowered to 2", "2*quota")
}

// hitsAfterTheResponse charges 600 of 1,000 an hour after each request that passes. envoyproxy/ratelimit lets 2
// of 50 pass.
func hitsAfterTheResponse(t *testing.T, d *deployment) {
	charge := func(key, user string) func() string {
		return func() string { return d.envoy("hits", 600, descriptor(key, user)) }
	}
	inDescriptor := descriptor("user", "bob")
	inDescriptor.HitsAddend = wrapperspb.UInt64(600)
	for _, c := range []struct {
		name, key, user string
		charge          func() string
		want, policy    string
		stats           stats // of requests and charges
	}{
		{"hits of the request", "user", "ann", charge("user", "ann"), "2*ok 48*quota", "fixed-window", stats{allowed: 3, refused: 49}},
		{"hits of the descriptor", "user", "bob", func() string { return d.envoy("hits", 0, inDescriptor) }, "2*ok 48*quota", "fixed-window", stats{allowed: 3, refused: 49}},
		{"hits in shadow_mode", "shadow", "ann", charge("shadow", "ann"), "50*ok", "fixed-window", stats{allowed: 3, shadow: 97}},
		{"hits with force fill a leaky bucket", "leaky", "ann", charge("leaky", "ann"), "2*ok 48*quota", "leaky", stats{allowed: 3, refused: 49}},
		{"hits with force and a ban", "policy", "ann", charge("policy", "ann"), "2*ok 48*banned", "tokens", stats{allowed: 3, refused: 1, banned: 48}},
	} {
		want := d.stats(t)[c.policy].plus(c.stats)
		expect(t, c.name, overGRPC, c.want, func() string {
			got := d.envoy("hits", 0, descriptor(c.key, c.user))
			if got == "OK" {
				c.charge()
			}
			return got
		})
		if got := d.stats(t)[c.policy]; got != want {
			t.Errorf("%s: STATS has %+v, want %+v", c.name, got, want)
		}
	}
	expect(t, "hits of a banned key", overGRPC, "banned", charge("policy", "ann"))
	for key, policy := range map[string]string{"user": "@hits", "policy": "tokens"} {
		d.run("OVERRIDE SET", policy, "hits,"+key+"=eve BLOCK")
		expect(t, "hits of a blocked key of "+policy, overGRPC, "blocked", charge(key, "eve"))
		d.run("OVERRIDE DEL", policy, "hits,"+key+"=eve BLOCK")
		expect(t, "hits were charged during the block of "+policy, overGRPC, "quota", charge(key, "eve"))
	}
}

func (d *deployment) run(command ...any) {
	if _, err := d.do(command...); err != nil {
		d.t.Errorf("%v: %v", command, err)
	}
}

// expectOfGateways checks requests that match the rules of several policies, such as "open.two".
func expectOfGateways(t *testing.T, d *deployment, name, policies, user, want string) {
	expect(t, name+", check", overHTTP, want, func() string { return d.gatewayCheck(policies, user, "") })
	expectOfEnvoy(t, d, name, policies, user, want)
}

func expectOfEnvoy(t *testing.T, d *deployment, name, policies, user, want string) {
	var all []*common.RateLimitDescriptor
	for p := range strings.SplitSeq(policies, ".") {
		all = append(all, descriptor(p, user))
	}
	expect(t, name+", Envoy", overGRPC, want, func() string { return d.envoy("pair", 0, all...) })
}

// brokenRule: gateways pass requests after an error, so the other rules must count them and refuse in time.
func brokenRule(t *testing.T, d *deployment) {
	for _, p := range []string{"error", "open", "closed"} {
		d.run("SET", p+":header:X-User="+p, "text")
		d.run("SET", p+":pair,"+p+"="+p, "text")
	}
	expectOfGateways(t, d, "missing policy", "missing.two", "ann", "2*invalid 2*quota")
	expectOfEnvoy(t, d, "missing policy beside quota_mode", "missing.quota", "ann", "2*invalid 2*quota")
	expectOfGateways(t, d, "WRONGTYPE", "error.two", "error", "2*invalid 2*quota")
	expectOfGateways(t, d, "WRONGTYPE, open", "open.two", "open", "2*open 2*quota")
	expectOfGateways(t, d, "WRONGTYPE, closed", "two.closed", "closed", "3*closed")
	d.run("SET open:header:X-User=closed text")
	expectOfGateways(t, d, "WRONGTYPE, open and closed", "open.closed", "closed", "closed")
	expectOfGateways(t, d, "closed has charged nothing", "two", "closed", "2*ok quota")
}

// floodOfKeys sends 300 requests from an address with a limit of 50, each with a new API key. Memory fills after
// the first.
func floodOfKeys(t *testing.T, d *deployment) {
	const from = "203.0.113.9"
	prefix, n := "key", 0
	newKey := func() string { n++; return fmt.Sprint(prefix, n) }
	address := func(key string) check { return check{Policy: "address", Key: key} }
	apiKey := func() check { return check{Policy: "api-key", Key: newKey()} }
	inTurn := func(p protocol, send func(check) string) string {
		if got := send(address(fmt.Sprint(p))); got != responses["ok"][p] {
			return got
		}
		return send(apiKey())
	}
	envoy := func(domain string) string {
		return d.envoy(domain, 0, descriptor("user", newKey()), descriptor("remote_address", from))
	}
	all := []struct {
		name     string
		protocol protocol
		want     string
		send     func() string
	}{
		{"LIMIT", overRESP, "49*open 250*quota", func() string { return inTurn(overRESP, func(k check) string { return d.limit(k, "") }) }},
		{"LIMITALL", overRESP, "49*open 250*quota", func() string { return d.limitAll(address("all"), apiKey()) }},
		{"limit", overHTTP, "49*open 250*quota", func() string { return inTurn(overHTTP, d.httpLimit) }},
		{"v1 check", overHTTP, "49*open 250*quota", func() string { return d.v1Check(apiKey(), address("v1")) }},
		{"check", overHTTP, "49*open 250*quota", func() string { return d.gatewayCheck("flood", newKey(), from) }},
		{"check, inline limits", overHTTP, "49*open 250*quota", func() string { return d.gatewayCheck("flood-inline", newKey(), from) }},
		{"Envoy", overGRPC, "49*open 250*quota", func() string { return envoy("flood") }},
		{"Envoy, rate_limit", overGRPC, "49*oom 250*quota", func() string { return envoy("flood-inline") }},
	}
	for _, f := range all {
		expect(t, "before the flood, "+f.name, f.protocol, "ok", f.send)
	}
	d.fillMemory()
	defer d.setMaxMemory("0")
	prefix = fresh
	for _, f := range all {
		expect(t, "flood, "+f.name, f.protocol, f.want, f.send)
	}
	if got, want := d.stats(t)["address"], (stats{allowed: 6 * 50, refused: 6 * 250}); got != want {
		t.Errorf("STATS after the flood: %+v, want %+v", got, want)
	}
	for _, order := range []string{"open.closed", "closed.open", "error.closed", "closed.error"} {
		name := "full memory, " + order
		first, second, _ := strings.Cut(order, ".")
		checks := []check{{Policy: first, Key: fresh}, {Policy: second, Key: fresh}}
		expect(t, name+", LIMITALL", overRESP, "closed", func() string { return d.limitAll(checks...) })
		expect(t, name+", v1 check", overHTTP, "closed", func() string { return d.v1Check(checks...) })
		expectOfGateways(t, d, name, order, fresh, "closed")
	}
}

// mixedModesWithoutQuorum: for the reason of brokenRule, the mode error must not outrank a refusal.
func mixedModesWithoutQuorum(t *testing.T, d *deployment) {
	d.loseQuorum()
	expectOfGateways(t, d, "no quorum, open and closed", "open.closed", "a", "closed")
	expectOfGateways(t, d, "no quorum, open and error", "error.open", "b", "down")
	expectOfGateways(t, d, "no quorum, error and closed", "error.closed", "c", "closed")
	expectOfGateways(t, d, "no quorum, error and local", "error.two", "d", "down local-refused")
	expectOfGateways(t, d, "no quorum, missing policy and local", "missing.two", "e", "down local-refused")
}
