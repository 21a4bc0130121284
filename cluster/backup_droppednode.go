package cluster

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
)

// backUpDroppedNode returns the state of a node that a recovery has dropped, as a recovery on this node would have made it.
// The node may have no leader, and its own state then lacks the end of its log. So the log is applied to a second state,
// which takes as much memory again until the reader is closed.
func backUpDroppedNode(g *Group) (io.ReadCloser, error) {
	scratch, err := engine.New(engine.Options{})
	if err != nil {
		return nil, err
	}
	var failed error
	s := state.New(state.Options{
		Keyspace: scratch, Level: formatLevel(), Now: g.cfg.Now, Changed: func() {}, Fenced: func() {},
		Fatal: func(err error) { failed = errors.Join(failed, err) },
	})
	g.freeze.Lock() // a snapshot would shorten the log
	err = applyWholeLog(s, g.cfg.Log, g.cfg.Snapshots)
	g.freeze.Unlock()
	if err := errors.Join(err, failed); err != nil {
		return nil, fmt.Errorf("read the state of this node: %w", err)
	}
	r, w := io.Pipe()
	written := make(chan struct{})
	go func() {
		defer close(written)
		_ = w.CloseWithError(s.WriteBackup(w)) // always nil
	}()
	return pipedBackup{r, written}, nil
}

// applyWholeLog fills an empty state with the newest snapshot and all entries after it, committed or not.
func applyWholeLog(s *state.State, log raft.LogStore, snapshots raft.SnapshotStore) error {
	from, err := loadSnapshot(s, snapshots)
	if err != nil {
		return err
	}
	last, err := log.LastIndex()
	if err != nil {
		return err
	}
	for index := from + 1; index <= last; index++ {
		var e raft.Log
		if err := log.GetLog(index, &e); err != nil {
			return fmt.Errorf("entry %d: %w", index, err)
		}
		s.ApplyAhead(&e)
	}
	return nil
}

// pipedBackup ends its writer when it is closed.
type pipedBackup struct {
	*io.PipeReader
	written <-chan struct{}
}

func (b pipedBackup) Close() error {
	err := b.PipeReader.Close()
	<-b.written
	return err
}
