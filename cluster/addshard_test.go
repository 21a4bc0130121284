package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"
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
