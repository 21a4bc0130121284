//go:build compat && unix

package compat

import (
	"net/http"
	"testing"
)

const secretRule = "rules: [{name: key, key: 'secret:X-Api-Key', limit: token-bucket 1 1/d}]\n"

// TestSidecarsOfASecretRule wants both builds to derive the same key from a secret.
func TestSidecarsOfASecretRule(t *testing.T) {
	t.Parallel()
	for b, upstream := range map[*build]*build{newest: current, current: newest} {
		server := newNode(t, "single")
		server.withoutRules = true
		must(t, server.start(upstream).applyText(secretRule))
		sidecar := newNode(t, "sidecar", "--upstream", server.addr, "--decision-timeout", "10s")
		sidecar.withoutRules = true
		sidecar.start(b).awaitDenial()
		server.expectStatus("/a", "k", http.StatusTooManyRequests)
		b.run(t, "block", "key:other", "--addr", server.addr)
		sidecar.expectStatus("/a", "other", http.StatusTooManyRequests)
	}
}

// TestThisCLIResolvesCallersOnTheLastRelease wants the commands to need nothing that the last release lacks.
func TestThisCLIResolvesCallersOnTheLastRelease(t *testing.T) {
	t.Parallel()
	server := newNode(t, "single")
	server.withoutRules = true
	must(t, server.start(newest).applyText(secretRule))
	current.run(t, "block", "key:other\r", "--addr", server.addr)
	server.expectStatus("/a", "other", http.StatusTooManyRequests)
	current.run(t, "unblock", "other", "--addr", server.addr)
	server.expectStatus("/a", "other", http.StatusOK)
}
