package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestAddingAShardAwaitsItsElection(t *testing.T) {
	inTwoClusters(t, func(t *testing.T, s *backupSim) {
		add := func() error { return s.add("sim1") }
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
			testnet.Eventually(t, "the node takes part", s.node(i).isReady)
			if s.node(i).Serving() {
				t.Fatal("the election is over already")
			}
			if err := s.add(string(s.addr(i))); err != nil {
				t.Errorf("through node %d: %v", i, err)
			}
		})
	}
}
