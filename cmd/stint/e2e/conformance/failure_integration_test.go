//go:build integration && unix && !race

package conformance

import (
	"slices"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// TestFailureRuleUnderFail has the pairs in which --fail shows: it is the mode of a policy without FAIL, and of no other.
func TestFailureRuleUnderFail(t *testing.T) {
	for serverFail, shown := range map[string][]string{"open": {"", "error"}, "closed": {""}, "local": {""}} {
		pairs := slices.DeleteFunc(pairsOf(failModes...), func(p pair) bool { return !slices.Contains(shown, p[0]) && !slices.Contains(shown, p[1]) })
		for _, f := range faults {
			t.Run(serverFail+"/"+f.name, func(t *testing.T) { f.run(t, serverFail, pairs, pairFrontEnds) })
		}
	}
}

// A follower learns of full memory only from its leader's reply.
func TestFailureRuleWithAFullLeader(t *testing.T) {
	f := faults[fullMemory]
	f.on = topology{size: shares}
	f.run(t, "error", everyPair, pairFrontEnds)
}

// The fault of TestFailureRule lies behind the sidecar's upstream. Here the sidecar itself gets no reply.
func TestFailureRuleWithASilentUpstream(t *testing.T) {
	nothing := func(*deployment) {}
	f := fault{failure: lostReply, on: topology{size: 1}, placements: bothAffected, begin: nothing, end: nothing, atSidecar: dropReplies}
	// The command that a client sends after the lost reply cannot reach the upstream, and so meets another failure.
	ofServer := slices.DeleteFunc(slices.Clone(pairFrontEnds), func(f pairFrontEnd) bool { return f.cancels })
	f.run(t, "error", everyPair, ofServer)
}

// dropReplies partitions the sidecar from its upstream in one direction, once it has a connection for checks.
func dropReplies(sidecar *route, send func()) {
	d := sidecar.d
	connected := func() bool { return sidecar.limit(check{Policy: "version", Key: "k"}, "") != "CLUSTERDOWN" }
	if !testnet.Await(testnet.Patience, connected) {
		d.t.Error("the sidecar does not reach its upstream")
	}
	d.cluster.SetFault(d.entry.Name, sidecar.node.Name, testnet.Fault{Drop: true})
	send()
	d.cluster.Heal()
}
