//go:build compat && unix

package compat

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/policy"
)

const (
	headerRule = "rules: [{name: key, key: 'header:X-Api-Key', limit: token-bucket 1 1/d}]\n"
	secretRule = "rules: [{name: key, key: 'secret:X-Api-Key', limit: token-bucket 1 1/d}]\n"
)

// beforeSecrets selects the releases that store rules, and cannot read a secret key.
func beforeSecrets(old *build) bool {
	return old.level >= policy.RevisionsLevel && old.level < secretsLevel
}

func TestClusterGainsSecrets(t *testing.T) {
	eachReleaseCostly(t, beforeSecrets, func(t *testing.T, old *build) {
		long := strings.Repeat("k", 65)
		d := newCluster(t)
		for _, n := range d {
			n.withoutRules = true
		}
		d.start(old).awaitConvergence()
		must(t, d[0].applyText(headerRule))
		d.awaitConvergence()
		d[1].expectStatus("/a", long, http.StatusOK)
		d[1].expectStatus("/a", "short", http.StatusOK)
		d.replace(d[0], current)
		for _, leader := range d[:2] {
			d.lead(leader)
			if err := d[0].applyText(secretRule); !strings.Contains(fmt.Sprint(err), "a secret: key, which needs stint 0.9: upgrade them first") {
				t.Errorf("with %s as the leader: %v", leader, err)
			}
		}
		if err := d[1].applyText(secretRule); !strings.Contains(fmt.Sprint(err), "unknown key 'secret:X-Api-Key'") {
			t.Errorf("%s: %v", d[1], err)
		}
		for _, n := range d {
			n.expectStatus("/a", "short", http.StatusTooManyRequests)
		}

		d.replace(d[2], current)
		d.replace(d[1], current)
		d.awaitFormatLevel()
		must(t, d[0].applyText(secretRule))
		d.awaitConvergence()
		d[0].expectStatus("/a", "short", http.StatusOK)
		for _, n := range d {
			n.expectStatus("/a", "short", http.StatusTooManyRequests)
			n.expectStatus("/a", long, http.StatusTooManyRequests) // a long value had the same key before
		}
	})
}

// A release must reject the data, and not start without its rules.
func TestSecretsRollback(t *testing.T) {
	eachRelease(t, beforeSecrets, func(t *testing.T, old *build) {
		n := newNode(t, "single")
		n.withoutRules = true
		must(t, n.start(current).applyText(secretRule))
		n.refusesRollback(old, secretsLevel)

		must(t, n.start(current).applyText(headerRule))
		backup := filepath.Join(t.TempDir(), "backup")
		current.run(t, "backup", backup, "--from", n.addr)
		restored := newNode(t, "restored")
		restored.withoutRules = true
		old.run(t, "restore", backup, "--dir", restored.dir)
		restored.start(old).awaitDenial()
	})
}

// A cluster does not wait for sidecars, so an older one must keep its rules and say why.
func TestSidecarsOfASecretRule(t *testing.T) {
	eachReleaseCostly(t, beforeSecrets, func(t *testing.T, old *build) {
		server := newNode(t, "single")
		server.withoutRules = true
		must(t, server.start(current).applyText(headerRule))
		sidecar := newNode(t, "sidecar", "--upstream", server.addr, "--decision-timeout", "10s")
		sidecar.withoutRules = true
		sidecar.start(old).awaitDenial()

		must(t, server.applyText(secretRule))
		testnet.Eventually(t, sidecar.String()+" asks for an upgrade", func() bool {
			sidecar.expectStatus("/a", "k", http.StatusTooManyRequests)
			return strings.Contains(sidecar.log(), "upgrade this node")
		})
		sidecar.stop()

		sidecar.start(current).awaitDenial()
		server.expectStatus("/a", "k", http.StatusTooManyRequests)
		current.run(t, "block", "key:other", "--addr", server.addr)
		sidecar.expectStatus("/a", "other", http.StatusTooManyRequests)
	})
}
