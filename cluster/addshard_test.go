package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestAddingAShardAwaitsItsElection(t *testing.T) {
	inTwoClusters(t, func(t *testing.T, s *backupSim) {
		add := func() error { return s.node(0).askFirst(opAdd, addRequest{Addr: "sim1"}, nil) }
		time.Sleep(20 * time.Second)
		s.halt(2)
		time.Sleep(5 * time.Second)
		if err := add(); !strings.Contains(fmt.Sprint(err), "is not added: no leader can be elected") {
			t.Fatalf("without a majority: %v", err)
		}
		s.start(2)
		if s.node(1).Serving() {
			t.Fatal("the election is over already")
		}
		if err := add(); err != nil {
			t.Errorf("during an election: %v", err)
		}
	})
}

// Until the first election, only the founder of a cluster knows the other nodes.
func TestAddingAShardAwaitsItsFirstElection(t *testing.T) {
	for i := 1; i <= 2; i++ {
		inTwoClusters(t, func(t *testing.T, s *backupSim) {
			// Node 0 must lead before the others begin.
			s.halt(1)
			s.halt(2)
			time.Sleep(20 * time.Second)
			s.start(1)
			s.start(2)
			target := state.Server{Addr: string(s.addr(i))}
			testnet.Eventually(t, "the node takes part", func() bool {
				return s.node(0).askNode(t.Context(), target, shardCall{Op: opReport}, reportRequest{}, nil) == nil
			})
			if s.node(i).Serving() {
				t.Fatal("the election is over already")
			}
			if err := s.node(0).askFirst(opAdd, addRequest{Addr: target.Addr}, nil); err != nil {
				t.Errorf("through node %d: %v", i, err)
			}
		})
	}
}
