package splitbrain

import (
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/state"
)

func TestWhichSideGoesOn(t *testing.T) {
	// A letter is an address, and with the name of its cluster an ID.
	servers := func(cluster, addrs string) (list []state.Server) {
		for addr := range strings.FieldsSeq(addrs) {
			list = append(list, state.Server{ID: addr + "." + cluster, Addr: addr})
		}
		return list
	}
	own := func(members, listed string) Side {
		return Side{Addr: "a", Cluster: "own", Members: servers("own", members), Listed: strings.Fields(listed), HasLeader: true}
	}
	other := func(addr, members string) peer.Info {
		return peer.Info{Node: addr, Addr: addr, ProbedAddr: addr, Cluster: "other", Leader: addr + ".other", Servers: servers("other", members)}
	}
	dropped, renamed := other("b", ""), other("b", "a b c")
	dropped.Servers, renamed.Addr = servers("own", "a b c"), "x"
	leaderless := other("b", "a b c")
	leaderless.Leader = ""
	stale, outvoted, joined := own("a b c", "a b c"), own("a", "a b c"), own("a", "a b c")
	stale.HasLeader, outvoted.outvoted, joined.ByJoin = false, true, true
	const emptyThis, emptyThat = "stop this node", "stop the node at b"
	for name, c := range map[string]struct {
		side     Side
		found    peer.Info
		want     string // a part of the text; empty: there is none
		outvoted bool
	}{
		"a stray at a member's address":    {own("a b c", "a b c"), other("b", "b"), emptyThat, false},
		"a stray that lists only itself":   {own("a", "a"), other("b", "a b c"), "disagree about the members", false},
		"a stray with the whole list":      {own("a", "a b c"), other("b", "a b c"), emptyThis, true},
		"the last node of an old cluster":  {own("a b", "a b"), other("b", "a b"), "No side has a majority", false},
		"a state that waits for founders":  {Side{Addr: "a", Waiting: true, Listed: []string{"a", "b", "c"}}, other("b", "b"), "No side has a majority", false},
		"a state that comes too late":      {Side{Addr: "a", Waiting: true, Listed: []string{"a", "b", "c"}}, other("b", "a b c"), emptyThis, true},
		"growth beside a former member":    {own("a", "a b c"), leaderless, "No side has a majority", false},
		"that former member":               {stale, other("b", "b"), "No side has a majority", false},
		"an election on the other side":    {outvoted, leaderless, emptyThis, true},
		"a reused address of --join":       {joined, other("b", "b c d"), "", false},
		"a stray with the whole --join":    {joined, other("b", "a b c"), emptyThis, true},
		"growth beside a stale directory":  {own("a", "a b c"), other("b", "b"), "No side has a majority", false},
		"the survivor of a recovery":       {own("a", "a b c"), dropped, "quorum recovery", false},
		"the list of another cluster":      {own("a x y", "b c d"), other("b", "b c d"), "disagree about the members", false},
		"an unlisted caller that lists us": {own("a", "a b c"), other("x", "a b c x"), "disagree about the members", false},
		"an unrelated caller":              {own("a", "a b c"), other("x", "x y z"), "", false},
		"a stale name":                     {own("a", "a b c"), renamed, "", false},
		"an empty node":                    {own("a", "a b c"), peer.Info{Addr: "b", ProbedAddr: "b"}, "", false},
		"this node is empty":               {own("", "a b c"), other("b", "a b c"), "", false},
	} {
		v := c.side.verdictForConflicts(slices.DeleteFunc([]peer.Info{c.found}, func(n peer.Info) bool { return !c.side.conflictsWith(n) }))
		advisesEmptying := c.want == emptyThis || c.want == emptyThat
		if v.Outvoted != c.outvoted || !strings.Contains(v.Text, c.want) || (v.Text == "") != (c.want == "") || strings.Contains(v.Text, "directory") != advisesEmptying {
			t.Errorf("%s: %+v", name, v)
		}
	}
}
