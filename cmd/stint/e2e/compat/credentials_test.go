//go:build compat && unix

package compat

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

const (
	credentialRules       = "rules:\n- {name: q, match: {path: /q}, key: 'header:X-Api-Key', policy: q}\n"
	credentialDescriptors = "domain: shop\ndescriptors:\n- {key: api_key, policy: q}\n"
	newCredentialRule     = "- {name: new, match: {path: /new}, key: 'header:X-Api-Key', limit: token-bucket 1 1/d}\n"
)

// TestOlderCredentialsKeepTheirKeys opens two shards in which 0.9 has stored spent quotas, blocks and kept credits under
// the plain keys of an HTTP rule and of an Envoy descriptor.
func TestOlderCredentialsKeepTheirKeys(t *testing.T) {
	eachRelease(t, named("0.9"), func(t *testing.T, old *build) {
		for _, next := range []*build{newest, current} {
			parallel(t, "opened by "+next.name, func(t *testing.T) { testPlainCredentials(t, old, next) })
		}
	})
}

// testPlainCredentials goes from old to next with a full stop, and then to the current build node by node.
func testPlainCredentials(t *testing.T, old, next *build) {
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		must(t, os.WriteFile(path, []byte(text), 0o644))
		return path
	}
	rules, descriptors := write("rules.yaml", credentialRules), write("envoy.yaml", credentialDescriptors)
	d := newCluster(t)
	for _, n := range d {
		n.withoutRules = true
	}
	addr := testnet.Addr(t)
	second := newNode(t, "second", "--node-id", "second", "--raft-addr", addr, "--join", addr, "--bootstrap-expect", "1", "--decision-timeout", "10s")
	second.withoutRules = true
	d.start(old).lead(d[0])
	deployment{second}.start(old).awaitFormatLevel()
	d[0].mustShards("add", second.addr, "--force")
	d[0].mustShards("rebalance")
	d[0].do("POLICY SET q calendar-window 1 month HISTORY 2")
	old.run(t, "apply", rules, descriptors, "--addr", d[0].addr)

	newSidecar := func(name string, b *build, flags ...string) *node {
		n := newNode(t, name, append(flags, "--upstream", second.addr, "--decision-timeout", "10s")...)
		n.withoutRules = true
		return n.start(b)
	}
	nodes := append(slices.Clone(d), second)
	var sidecars deployment
	awaitAll := func() {
		nodes.awaitHealthy()
		for _, n := range sidecars {
			testnet.Eventually(t, n.String()+" is ready", n.isReady)
		}
	}
	awaitAll()

	gateways := map[string]func(n *node, caller string) int{
		"header:X-Api-Key=": func(n *node, caller string) int { return n.check("/q", caller) },
		"shop,api_key=":     func(n *node, caller string) int { return n.envoy("api_key", caller) },
	}
	const callers, credits = 4, 1000 // on both shards
	for prefix, send := range gateways {
		for i := range callers {
			send(d[0], fmt.Sprint("spent", i))
			send(d[0], fmt.Sprint("credited", i))
			d[0].do(fmt.Sprintf("OVERRIDE SET q %[1]sblocked%[2]d BLOCK; GRANT q %[1]scredited%[2]d %[3]d ID order KEEP", prefix, i, credits))
		}
	}
	nodes.stop()
	nodes.startShards(next)
	sidecars = deployment{newSidecar("old", newest), newSidecar("new", current), newSidecar("own files", current, "--rules", rules, "--envoy-rules", descriptors)}
	all := slices.Concat(nodes, sidecars)
	used := 0
	verify := func(step string) {
		t.Helper()
		awaitAll()
		for _, n := range all {
			used++
			for prefix, send := range gateways {
				for i := range callers {
					for caller, want := range map[string]int{"spent": http.StatusTooManyRequests, "blocked": http.StatusTooManyRequests, "credited": http.StatusOK} {
						if got := send(n, fmt.Sprint(caller, i)); got != want {
							t.Fatalf("%s: %s responds to %s%s%d with %d, want %d", step, n, prefix, caller, i, got, want)
						}
					}
					n.expect(fmt.Sprintf("LIMIT q %scredited%d PEEK", prefix, i), fmt.Sprintf("[1 %d %d ", credits+1, credits-used))
				}
			}
		}
	}
	edit := func(comment string) {
		current.run(t, "apply", "--yes", "--addr", second.addr,
			write("rules2.yaml", credentialRules+"- {name: "+comment+", match: {path: /other}, policy: q}\n"),
			write("envoy2.yaml", credentialDescriptors+"- {key: "+comment+", policy: q, force: false}\n"))
	}
	replace := func(n *node) {
		n.stop()
		n.start(current)
		awaitAll()
	}

	verify("before")
	replace(d[2])
	d.lead(d[2])
	edit("mixed")
	verify("a new leader")
	replace(d[1])
	d.lead(d[0])
	verify("an old leader")
	replace(d[0])
	d.awaitFormatLevel()
	edit("half")
	verify("an old shard")

	withNewRule := write("rules3.yaml", credentialRules+newCredentialRule)
	replace(second)
	testnet.Eventually(t, "the new rule is applied", func() bool {
		_, err := current.try(t, "apply", "--yes", withNewRule, "--addr", d[0].addr)
		return err == nil
	})
	verify("after")
	second.expectStatus("/new", "k", http.StatusOK)
	d[0].expectStatus("/new", "k", http.StatusTooManyRequests)
	d[0].expect("EXISTS @new:header:X-Api-Key=k", "0")
	status := current.run(t, "status", "--addr", second.addr)
	if !strings.Contains(status, "q:header:X-Api-Key") || !strings.Contains(status, "q:shop,api_key") || strings.Contains(status, "@new") {
		t.Errorf("status does not name exactly the plain credentials:\n%s", status)
	}
}
