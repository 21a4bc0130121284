//go:build integration && unix

package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

const (
	tokenPolicies = "policies:\n  token: {capacity: 1, rate: 1/d}\n  other: {capacity: 1, rate: 1/d}\n"
	unhashed      = "store credentials unhashed"
)

// gatewaysOf returns the front ends of the nodes that apply rules.
func (f *fronts) gatewaysOf(nodes ...*node) (all []front) {
	for _, n := range nodes {
		all = append(all, slices.DeleteFunc(f.of(n), func(x front) bool { return !x.gateway })...)
	}
	return all
}

// wantKeys has a new caller use up its limit at each gateway, and wants all of them to share the counter, whose key
// has the caller's token only if plain is set.
func wantKeys(t *testing.T, n *node, gateways []front, token string, plain bool) {
	t.Helper()
	seen := map[string]bool{}
	for _, g := range gateways {
		want := map[bool]verdict{false: allowed, true: denied}[seen[g.name]]
		if got := g.send(charge{"token", token}); got != want {
			t.Fatalf("%s: %s is %s, want %s", token, g.name, got, want)
		}
		seen[g.name] = true
		if exists, err := n.Do("EXISTS", "token:"+g.key(charge{"token", token})); err != nil || (exists == int64(1)) != plain {
			t.Fatalf("%s: the plain key of %s exists: %v, %v; want %v", token, g.name, exists, err, plain)
		}
	}
}

func TestNewRulesHashCredentialsOnEveryNode(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		d := &deployment{Cluster: b.Cluster, shards: []harness.Group{b.AddGroup("a", 3), b.AddGroup("b", 1)}}
		all := slices.Concat(d.shards...)
		f, s := b.newFronts("token"), b.shell(all[0])
		for i, n := range all {
			f.serve(i, n)
			n.Config.PoliciesFile = s.file("policies.yaml", tokenPolicies)
		}
		d.start()
		during(adoptionTime)
		follower := b.AddSidecar("follower", d.shards[0])
		follower.Config.HTTPAddr = b.Addr()
		follower.Start()
		ownFiles := f.sidecar(all[1])
		during(2 * time.Second)

		wantKeys(t, all[0], f.gatewaysOf(append(all, follower, ownFiles)...), "sk_1", false)
		if out := s.want(0, "", "status"); strings.Contains(out, unhashed) {
			t.Errorf("status: %s", out)
		}
	})
}

func TestASidecarsOwnFilesHashCredentialsOnANewCluster(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		nodes := b.AddGroup("a", 3)
		d := &deployment{Cluster: b.Cluster, shards: []harness.Group{nodes}}
		d.start()
		if _, err := nodes[0].Do("POLICY", "SET", "token", "1", "1/d"); err != nil {
			t.Fatal(err)
		}
		f := b.newFronts("token")
		wantKeys(t, nodes[0], f.gatewaysOf(f.sidecar(nodes[1])), "sk_1", false)
	})
}

func TestRulesWithPlainKeysKeepThemUntilMarkedSecret(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		n := b.Add("n")
		f, s := b.newFronts("token"), b.shell(n)
		n.Config.PoliciesFile = s.file("policies.yaml", tokenPolicies)
		n.Start()
		// These are the keys that a release without revisions leaves.
		checkOverRESP(n, []charge{{"token", "header:X-Token=spent"}, {"token", "d,token=spent"}})
		n.Stop()
		f.serve(0, n)
		n.Start()
		sidecar := b.AddSidecar("sidecar", harness.Group{n})
		sidecar.Config.HTTPAddr = b.Addr()
		sidecar.Start()
		gateways := f.gatewaysOf(n, sidecar)

		step := 0
		expect := func(plain bool) {
			t.Helper()
			during(2 * time.Second)
			step++
			wantKeys(t, n, gateways, fmt.Sprint("sk_", step), plain)
			for _, g := range gateways {
				if plain && g.send(charge{"token", "spent"}) != denied {
					t.Errorf("step %d: %s has lost the old counter", step, g.name)
				}
			}
			want := map[bool]int{true: 2}[plain]
			if out := s.want(0, "", "status"); strings.Count(out, unhashed) != want {
				t.Errorf("step %d: status names %d kinds of rules: %s", step, want, out)
			}
		}
		apply := func(rules, descriptors string) string {
			t.Helper()
			return s.want(0, "Revision", "apply", "--yes", s.file("r.yaml", "rules: ["+rules+"]\n"), s.file("e.yaml", "domain: d\ndescriptors: ["+descriptors+"]\n"))
		}
		const (
			rule       = "{name: renamed, policy: token, key: 'header:X-Token', no-key: pass}"
			descriptor = "{key: token, policy: token}"
			newRule    = ", {policy: other, key: 'cookie:sid', no-key: pass}"
		)
		expect(true)

		apply(rule+newRule, descriptor+", {key: session, policy: other}")
		expect(true)
		if forms, _ := n.Do("RULES", "FORMS", "other"); fmt.Sprint(forms) != "[cookie:sid(sha256)=* d,session(sha256)=*]" {
			t.Errorf("the new rules have the forms %v", forms)
		}

		apply("", "")
		apply(rule, descriptor)
		expect(true)

		out := apply(strings.Replace(rule, "header:", "secret:", 1), "{key: token, policy: token, secret: true}")
		if strings.Count(out, "! Counters start from zero") != 2 {
			t.Errorf("apply does not mark both switches:\n%s", out)
		}
		expect(false)

		s.want(0, "are not hashed", "config", "rollback", "--yes")
		expect(true)
	})
}
