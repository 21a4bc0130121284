//go:build compat && unix

package compat

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// These tests upgrade credentials that 0.9 has counted under rules that no revision stored.

func writeRules(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "rules.yaml")
	must(t, os.WriteFile(path, []byte(text), 0o644))
	return path
}

// spendAndBlock leaves a spent and a blocked caller under credentialRules.
func spendAndBlock(gateway, server *node) {
	server.do("POLICY SET q calendar-window 1 month; OVERRIDE SET q header:X-Api-Key=blocked BLOCK")
	testnet.Eventually(gateway.t, "the quota is spent", func() bool { return gateway.check("/q", "spent") == http.StatusTooManyRequests })
}

func (n *node) expectSpentAndBlocked() {
	n.t.Helper()
	n.expectStatus("/q", "spent", http.StatusTooManyRequests)
	n.expectStatus("/q", "blocked", http.StatusTooManyRequests)
}

func TestOlderSidecarRulesKeepTheirKeysWhenApplied(t *testing.T) {
	eachRelease(t, named("0.9"), func(t *testing.T, old *build) {
		rules := writeRules(t, credentialRules)
		server := newNode(t, "single")
		server.withoutRules = true
		server.start(old)
		sidecar := newNode(t, "sidecar", "--upstream", server.addr, "--decision-timeout", "10s", "--rules", rules)
		sidecar.withoutRules = true
		spendAndBlock(sidecar.start(old), server)

		sidecar.stop()
		server.stop()
		server.start(current)
		testnet.Eventually(t, "the sidecar is ready", sidecar.start(current).isReady)
		sidecar.expectSpentAndBlocked()

		out := current.run(t, "apply", writeRules(t, credentialRules+newCredentialRule), "--addr", server.addr)
		if !strings.Contains(out, "the keys q:header:X-Api-Key=… are not hashed") {
			t.Errorf("apply does not name the plain credential:\n%s", out)
		}
		testnet.Eventually(t, "the sidecar has the revision", func() bool { return sidecar.info()["revision"] == "1" })
		sidecar.expectSpentAndBlocked()
		server.expectSpentAndBlocked()
		server.expect("RULES FORMS @new", "[header:X-Api-Key(sha256)=* ip=*]")
	})
}

func TestOlderFilesWithoutAMajorityKeepTheirKeys(t *testing.T) {
	eachRelease(t, named("0.9"), func(t *testing.T, old *build) {
		d := newCluster(t)
		for _, n := range d {
			n.withoutRules = true
			n.flags = append(n.flags, "--rules", writeRules(t, credentialRules+"# "+n.name+"\n- {name: "+n.name+", match: {path: /other}, policy: q}\n"))
		}
		d.start(old).lead(d[0])
		spendAndBlock(d[0], d[0])
		d.upgradeAtOnce().awaitFormatLevel()
		for _, n := range d {
			n.expectSpentAndBlocked()
		}
	})
}

// Plain keys that are left from before a rule said "secret:" must not make the rule store credentials again.
func TestOlderSecretRuleStaysHashedWithoutThatWord(t *testing.T) {
	eachRelease(t, named("0.9"), func(t *testing.T, old *build) {
		server := newNode(t, "single")
		server.withoutRules = true
		server.start(old).do("POLICY SET q calendar-window 1 month; OVERRIDE SET q header:X-Api-Key=old BLOCK")
		must(t, server.applyText(strings.Replace(credentialRules, "header:", "secret:", 1)))
		server.expectStatus("/q", "spent", http.StatusOK)
		server.stop()
		must(t, server.start(current).applyText(credentialRules))
		server.expectStatus("/q", "spent", http.StatusTooManyRequests)
	})
}

func TestOlderSentLimitKeepsItsKeysUnderANewDescriptor(t *testing.T) {
	eachRelease(t, named("0.9"), func(t *testing.T, old *build) {
		const descriptors = "domain: shop\ndescriptors:\n- {key: %s, rate_limit: {unit: day, requests_per_unit: 1}}\n"
		const body = `{"domain": "shop", "descriptors": [{"entries": [{"key": "api_key", "value": "k"}], "limit": {"requests_per_unit": 1, "unit": "DAY"}}]}`
		server := newNode(t, "single")
		server.withoutRules = true
		must(t, server.start(old).applyText(fmt.Sprintf(descriptors, "user")))
		server.do("OVERRIDE SET @shop shop,api_key=k BLOCK")
		server.stop()
		must(t, server.start(current).applyText(fmt.Sprintf(descriptors, "api_key")))
		if reply, _ := server.request(server.http+"/json", body); reply.StatusCode != http.StatusTooManyRequests {
			t.Errorf("the blocked key gets %d", reply.StatusCode)
		}
	})
}
