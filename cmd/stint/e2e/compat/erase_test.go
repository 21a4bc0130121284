//go:build compat && unix

package compat

import (
	"fmt"
	"testing"
)

// keptErasure is a stateCase with two running requests. Only the erasure's marker keeps a report from bringing its key
// back.
func keptErasure(old *node) func(*node) {
	old.do("POLICY SET erased calendar-window 100 month HISTORY 2; LIMITALL erased gone 5 ID open erased stays 5 ID open TTL 1d")
	old.do("ERASE RECORDS erased:gone")
	return func(n *node) {
		n.expect("SETTLE erased:gone open 9 erased:stays open 9 REPORT", "[0 1]")
		n.expect("EXISTS erased:gone", "0")
	}
}

// TestErase erases a key through each node of a mixed cluster, whichever build leads.
func TestErase(t *testing.T) {
	t.Parallel()
	d := newCluster(t).start(newest)
	d[0].do("POLICY SET q calendar-window 100 month HISTORY 3")
	d.replace(d[0], current)
	for _, leader := range d[:2] {
		d.lead(leader)
		for _, n := range d[:2] {
			key := leader.name + n.name
			n.expect(fmt.Sprintf("LIMIT q %s 5; ERASE RECORDS q:%[1]s", key), "1")
			n.expect("EXISTS q:"+key, "0")
			n.awaitReply("ERASE TRACES q:"+key, "[]") // no node is missing
		}
	}
}
