package operate

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/rules"
)

// overriddenKeys returns the keys that have an override.
func (n *node) overriddenKeys() string {
	var keys []string
	for _, item := range n.do("OVERRIDE FIND *").Items {
		keys = append(keys, parseFields(item).text("key"))
	}
	return strings.Join(keys, " ")
}

// formsOnly has rules with the given key forms under every policy.
type formsOnly struct {
	command.Rules
	forms []string
}

func (r formsOnly) Forms([]byte) []string { return r.forms }

func TestABlockCoversTheNetworkThatAnAddressCountsAs(t *testing.T) {
	for _, c := range []struct{ forms, typed, stored, blocked, spared string }{
		{"", "2001:db8::1", "2001:db8::/64 2001:db8::1", "2001:db8::2", "2001:db8:0:1::1"},
		{"", "[2001:DB8::1]:443", "2001:db8::/64 2001:db8::1", "2001:db8::2", "2001:db8:0:1::1"},
		{"", "2001:db8::1/128", "2001:db8::1", "2001:db8::1", "2001:db8::2"},
		{"ip=*/24/56", "2001:db8::1", "2001:db8::/56 2001:db8::1", "2001:db8:0:ff::1", "2001:db8:0:100::1"},
		{"ip=*/32/112 header:X-Real-Ip=*", "2001:db8::1", "2001:db8::/64 2001:db8::1", "2001:db8::1:0:1", "2001:db8:0:1::1"},
		{"ip=*/32/128", "2001:db8::1", "2001:db8::1", "2001:db8::1", "2001:db8::2"},
		{"ip=*/24/56", "203.0.113.9", "203.0.113.9", "203.0.113.9", "203.0.113.10"},
		{"", "::ffff:203.0.113.9", "203.0.113.9", "203.0.113.9", "203.0.113.10"},
		{"", "64:ff9b::203.0.113.9", "203.0.113.9 64:ff9b::cb00:7109", "64:ff9b::203.0.113.9", "64:ff9b::203.0.113.10"},
		{"", "64:ff9b::10.0.0.1", "64:ff9b::a00:1", "64:ff9b::10.0.0.1", "64:ff9b::10.0.0.2"},
		{"", "2002:cb00:7109::1", "2002:cb00:7109::1 203.0.113.9", "2002:cb00:7109:1::1", "2002:cb00:710a::1"},
		{"", "2001:0:1:2:3:4:34ff:8ef6", "2001:0:1:2:3:4:34ff:8ef6 203.0.113.9", "2001:0:5:6:7:8:34ff:8ef6", "2001:0:1:2:3:4:34ff:8ef5"},
	} {
		t.Run(c.forms+" "+c.typed, func(t *testing.T) {
			n := newNodeWith(t, formsOnly{&rules.Catalog{}, strings.Fields(c.forms)}).doAll("POLICY SET api 9 1/h")
			n.ok(except(t.Context(), n, "api:"+c.typed, block))
			n.has("["+n.overriddenKeys()+"]", "[api:"+strings.ReplaceAll(c.stored, " ", " api:")+"]")
			n.do("OVERRIDE SET api " + n.look("api:"+c.typed).inspector.caller + " 50 1/m KEEPBLOCK")
			k := n.look("api:" + c.typed)
			n.has(k.Reason, "blocked")
			if !slices.ContainsFunc(k.Actions, func(a Action) bool { return a.ID == "unblock" && a.Remedy }) {
				t.Errorf("unblock is no remedy: %+v", k.Actions)
			}
			n.has(n.request("api:ann", c.blocked), "blocked")
			n.has(n.request("api:ann", c.spared), "ok")
			n.ok(Unblock(t.Context(), n, "api:"+c.typed))
			n.has(n.request("api:ann", c.blocked), "ok")
		})
	}
}

func TestABlockOfAnAddressOutranksNarrowerOverrides(t *testing.T) {
	const counter = "api:ip=2001:db8::/64"
	for _, exempted := range []string{"2001:db8::1", "2001:db8::/112", "2001:db8::/64", "ip=2001:db8::/64"} {
		n := newRulesNode(t).doAll("OVERRIDE SET api " + exempted + " OPEN")
		n.ok(except(t.Context(), n, "api:2001:db8::1", block))
		for _, from := range []string{"2001:db8::1", "2001:db8::1:0:1"} {
			n.has(exempted+" "+n.request(counter, from), "blocked")
		}
		n.ok(Unblock(t.Context(), n, "api:2001:db8::1"))
		n.has(exempted+" "+n.request(counter, "2001:db8::1"), "exempt")
		n.has("["+n.overriddenKeys()+"]", "[api:"+exempted+"]")
	}
}

func TestOnlyABlockIsWidened(t *testing.T) {
	const host, neighbour = "2001:db8::1", "2001:db8::2"
	n, ctx := newNode(t).doAll("POLICY SET api 9 1/h"), t.Context()
	limit := Rule{Words: []string{"50"}}
	for _, r := range []Rule{raise, limit, exempt} {
		n.ok(except(ctx, n, "api:"+host, r))
		n.has("["+n.overriddenKeys()+"]", "[api:"+host+"]")
	}
	n.ok(endTop(ctx, n, "api:"+host))

	n.ok(except(ctx, n, "api:"+host, block))
	n.has(Unblock(ctx, n, "api:"+host+"/128"), "stint unblock api:2001:db8::/64")
	n.has(n.request("api:ann", host), "blocked")
	for want, change := range map[string]func() error{
		"ok":     func() error { return except(ctx, n, "api:"+host, limit) },
		"exempt": func() error { return except(ctx, n, "api:"+host, exempt) },
	} {
		n.ok(change())
		n.has(n.request("api:ann", host), want)
		n.has(n.request("api:ann", neighbour), "blocked")
	}
}

func TestTheSuffixOfOneHostIsKept(t *testing.T) {
	const host = "api:2001:db8::1/128"
	n := newNode(t).doAll("POLICY SET api 9 1/h")
	for _, typed := range []string{host, "2001:DB8::1/128"} {
		n.has(fmt.Sprint(findNamedKeys(t.Context(), n, typed)), "["+host+"]")
		found, err := Search(t.Context(), n, typed, "")
		n.ok(err)
		n.has(found.Keys, host)
	}
	n.has(n.look(host).Actions, "stint block "+host)
	n.ok(n.look(host).Act(t.Context(), n, "block"))
	n.has(n.look("api:2001:db8::1").Restore, "stint block "+host)
}

func TestEndRemovesOneLayerOfANetwork(t *testing.T) {
	for _, network := range []string{"10.0.0.0/24", "2001:db8::1"} {
		n := newNode(t).doAll("POLICY SET api 9 1/h")
		n.do("OVERRIDE SET api " + network + " 50 1/h")
		n.do("OVERRIDE SET api " + network + " OPEN FOR 1h")
		n.ok(endTop(t.Context(), n, "api:"+network))
		n.has(n.look("api:"+network).Layers, "[{50 1/h")
	}
}

// Releases before 0.10 stored a temporary exemption on top of a block.
func TestAStoredExemptionStillCoversItsBlock(t *testing.T) {
	n := newNode(t).doAll("POLICY SET p calendar-window 100 day; OVERRIDE SET p k BLOCK")
	tx := n.keys.Begin(n.clock.Now())
	err := engine.LayersOf(tx, tx.Policy([]byte("p")), []byte("p:k")).Push(engine.Override{Rule: policy.Open, Until: (start + hourMs) * 1e6}, false)
	tx.End()
	n.ok(err)
	k := n.look("p:k")
	n.has(k.Why, "suspends a block")
	n.has(k.Forecast, "[{0 100 now} {3600000 100 } {3600000 0 blocked again}]")
	n.ok(endTop(t.Context(), n, "p:k"))
	n.has(n.look("p:k").Reason, "blocked")
}
