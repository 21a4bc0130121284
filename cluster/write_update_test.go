package cluster

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// Callers go to the new leader only after ErrNotLeader. Any other error tells them that the update may have been made.
func TestAnUpdateThatWaitsThroughATransferIsNotInDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 3, 0, nil)
		defer s.stop()
		leader := s.leader()
		g, successor := s.node(leader), s.node(s.after(leader))
		takeKeys(t, g, "before", 1)

		resume := make(chan struct{})
		if err := g.pauseProposer(t.Context(), resume); err != nil {
			t.Fatal(err)
		}
		result := make(chan error, 1)
		go func() { result <- g.Update(t.Context(), func(*engine.Tx) {}) }()
		synctest.Wait()
		if len(result) > 0 {
			t.Fatalf("the update has not waited: %v", <-result)
		}
		to, err := g.awaitSuccessor(t.Context(), successor.cfg.NodeID, func(a ack) bool { return a.match == g.raft.LastIndex() })
		if err == nil {
			err = g.raft.LeadershipTransferToServer(to.ID, to.Address).Error()
		}
		close(resume)
		if err != nil {
			t.Fatal(err)
		}
		if err := <-result; !errors.Is(err, store.ErrNotLeader) {
			t.Errorf("got %v, want ErrNotLeader", err)
		}
	})
}

// The function writes to its caller's variables, so it must not run after the caller has gone on.
func TestAnAbandonedUpdateNeverRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 3, 0, nil)
		defer s.stop()
		g := s.node(s.leader())
		takeKeys(t, g, "before", 1)

		resume := make(chan struct{})
		if err := g.pauseProposer(t.Context(), resume); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		ran := false
		err := g.Update(ctx, func(*engine.Tx) { ran = true })
		close(resume)
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("got %v, want Canceled", err)
		}
		if err := g.Update(t.Context(), func(*engine.Tx) {}); err != nil {
			t.Fatal(err)
		}
		if ran {
			t.Error("the function has run after Update returned")
		}
	})
}
