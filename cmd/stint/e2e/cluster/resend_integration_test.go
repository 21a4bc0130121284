//go:build integration && unix

package cluster

import "testing"

func TestAFailoverIsHiddenFromRequestsWithIDs(t *testing.T) {
	for _, via := range []string{"follower", "router", "sidecar"} {
		for _, end := range []string{"crash", "silence", "lost quorum"} {
			t.Run(via+"/"+end, func(t *testing.T) { checkFailoverWithIDs(t, via, end) })
		}
	}
}
