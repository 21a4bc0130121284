//go:build integration

package cluster

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/engine/store"
)

// The two near nodes commit without the third, so nothing slows the load down for it.
func TestADistantFollowerCatchesUpUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var roundTrips sync.Map
		s := newSim(t, 3, 0, func(_ int, c *Config) { c.transport = distant{c.transport, &roundTrips} })
		defer s.stop()
		leader := s.leader()
		far := s.after(leader)
		roundTrips.Store(s.nodes[far].id, 80*time.Millisecond)
		load := func(entries int) {
			for range entries {
				if got, o := do(s.node(leader), "take k 1"); o != store.Decided {
					t.Fatal(got)
				}
				time.Sleep(time.Millisecond)
			}
		}
		s.halt(far)
		load(2000)
		s.start(far)
		load(3000)
		behind := s.node(leader).state.Index() - s.node(far).state.Index()
		if !isReady(s.node(far)) || behind > 250 {
			t.Errorf("ready %v, %d entries behind at 1,000 a second", isReady(s.node(far)), behind)
		}
	})
}

// largestAppend records the most data in one write to the log, which is what one request has brought.
type largestAppend struct {
	LogStore
	bytes *atomic.Int64
}

func (l largestAppend) StoreLogs(entries []*raft.Log) error {
	n := 0
	for _, e := range entries {
		n += len(e.Data)
	}
	l.bytes.Store(max(l.bytes.Load(), int64(n)))
	return l.LogStore.StoreLogs(entries)
}

// A request must arrive within the transport's timeout, and the follower handles no heartbeat while it writes one.
func TestLargeEntriesArriveInBoundedRequests(t *testing.T) {
	for _, away := range []string{"down", "slow"} { // a slow follower has a pipeline
		t.Run(away, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var largest atomic.Int64
				s := newSim(t, 3, 0, nil)
				defer s.stop()
				leader := s.leader()
				late := s.after(leader)
				s.halt(late)
				conf := s.nodes[late].conf
				s.nodes[late].conf = func(c *Config) { conf(c); c.Log = largestAppend{slowAppends{c.Log}, &largest} }
				if away == "slow" {
					s.start(late)
					soon(t, 2*time.Second, "it is ready", func() bool { return isReady(s.node(late)) })
				}
				value := strings.Repeat("v", 60<<10)
				for i := range 200 {
					if got, _ := do(s.node(leader), fmt.Sprint("put k", i%3, " ", i, value)); got != "put;" {
						t.Fatal(got)
					}
				}
				if away == "down" {
					s.start(late)
				}
				soon(t, 10*time.Second, "the states are equal", func() bool {
					want, wantAt := s.node(leader).StateHash()
					got, at := s.node(late).StateHash()
					return got == want && at == wantAt && at > 200
				})
				if n := largest.Load(); n > maxAppendBytes || n < maxAppendBytes/2 {
					t.Errorf("the largest request had %d bytes, want nearly %d", n, maxAppendBytes)
				}
			})
		})
	}
}
