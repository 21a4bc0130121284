//go:build integration && unix

package e2e

import (
	"strings"
	"testing"
)

func TestWhyAfterLoweredLimit(t *testing.T) {
	t.Parallel()
	n := newNight(t, "2030-01-01 22:00:00")
	n.Do("POLICY", "SET", "api", "fixed-window", "3", "1d")
	n.Do("LIMIT", "api", "k", "3")
	n.Do("POLICY", "SET", "api", "fixed-window", "2", "1d")
	n.Do("LIMIT", "api", "k")
	if text := n.says(1, "api:k is denied", "why", "api:k"); !strings.Contains(text, "It has used 1 more than its limit of 2.") {
		t.Error(text)
	}
}

func TestWhyOfRefusedNetwork(t *testing.T) {
	t.Parallel()
	const network = "api:198.51.100.0/24"
	n := newNight(t, "2030-01-01 22:00:00")
	n.Do("POLICY", "SET", "api", "2", "2/m")
	n.says(0, network, "block", network)
	n.clock("2030-01-01 22:05:10")
	n.Do("LIMIT", "api", "198.51.100.1")
	const noDenial = "No denial is on record"
	if text := n.says(0, "api:203.0.113.1 passes", "why", "api:203.0.113.1"); !strings.Contains(text, noDenial) {
		t.Error(text)
	}
	if text := n.says(1, network, "why", network); strings.Contains(text, noDenial) {
		t.Error(text)
	}
	n.says(2, network+" at 22:05 UTC: not known", "why", network, "--at", "22:05")
}
