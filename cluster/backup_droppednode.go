package cluster

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
)

// backUpDroppedNode backs up a node that was dropped by a quorum recovery. The backup holds the state that a
// recovery on this node would have produced. Without a leader, the live state lacks the last log entries, so the
// whole log is applied to a scratch copy. That doubles the memory in use until the reader is closed.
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
	g.freeze.Lock() // a concurrent snapshot would truncate the log
	err = applyWholeLog(s, g.cfg.Log, g.cfg.Snapshots)
	g.freeze.Unlock()
	if err := errors.Join(err, failed); err != nil {
		return nil, fmt.Errorf("read the state of this node: %w", err)
	}
	r, w := io.Pipe()
	written := make(chan struct{})
	go func() {
		defer close(written)
		_ = w.CloseWithError(s.WriteBackup(w)) // CloseWithError always returns nil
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

// pipedBackup is a backup stream whose Close waits for the writer goroutine to exit.
type pipedBackup struct {
	*io.PipeReader
	written <-chan struct{}
}

func (b pipedBackup) Close() error {
	err := b.PipeReader.Close()
	<-b.written
	return err
}
