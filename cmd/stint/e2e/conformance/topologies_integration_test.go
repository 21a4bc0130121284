//go:build integration && unix && !race

package conformance

import "testing"

// A real process differs in its flags, SIGHUP and kill -9, and serves the Redis port from event loops.
func TestTheBinary(t *testing.T) { runAll(t, topology{size: 1, process: true}) }

func TestAFollower(t *testing.T) { runAll(t, topology{size: 3}) }

func TestShards(t *testing.T) { runAll(t, topology{size: 3, sharded: true}) }

// The table raises limits right after denials, which this leader decides without its log.
func TestPlansWithStaleDenials(t *testing.T) { runPlans(t, topology{size: 3, stale: true}) }

func runAll(t *testing.T, on topology) {
	runTable(t, on)
	t.Run("scenarios", func(t *testing.T) { runScenarios(t, on) })
	t.Run("repeated values", func(t *testing.T) { runRepeatedValues(t, on) })
	t.Run("plans", func(t *testing.T) { runPlans(t, on) })
	t.Run("HEAD and an untrusted proxy", func(t *testing.T) { runHeadAndUntrustedProxy(t, on) })
	if !on.process { // it takes minutes
		t.Run("unknown policies", func(t *testing.T) { runUnknownPolicies(t, on) })
	}
}
