package recovery

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// logPosition is the term and index of a log's last entry.
type logPosition struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// compare applies Raft's up-to-date rule: term first, then index.
func (p logPosition) compare(o logPosition) int {
	return cmp.Or(cmp.Compare(p.Term, o.Term), cmp.Compare(p.Index, o.Index))
}

// newestSnapshot returns the metadata of the newest snapshot, or the zero value if there is none.
func newestSnapshot(snapshots raft.SnapshotStore) (raft.SnapshotMeta, error) {
	list, err := snapshots.List()
	if err != nil || len(list) == 0 {
		return raft.SnapshotMeta{}, err
	}
	return *list[0], nil
}

// lastLogPosition returns the position of the last stored entry, in the log or the newest snapshot.
func lastLogPosition(log raft.LogStore, snapshots raft.SnapshotStore) (logPosition, error) {
	snapshot, err1 := newestSnapshot(snapshots)
	last, err2 := log.LastIndex()
	if err := errors.Join(err1, err2); err != nil || last <= snapshot.Index {
		return logPosition{snapshot.Term, snapshot.Index}, err
	}
	var e raft.Log
	err := log.GetLog(last, &e)
	return logPosition{e.Term, e.Index}, err
}

// StoredConfiguration returns the members with which Raft would start.
func StoredConfiguration(log raft.LogStore, snapshots raft.SnapshotStore) (raft.Configuration, error) {
	snapshot, err1 := newestSnapshot(snapshots)
	last, err2 := log.LastIndex()
	err := errors.Join(err1, err2)
	for i := last; i > snapshot.Index && err == nil; i-- {
		var e raft.Log
		if err = log.GetLog(i, &e); err == nil && e.Type == raft.LogConfiguration {
			return raft.DecodeConfiguration(e.Data), nil
		}
	}
	if err != nil {
		return raft.Configuration{}, fmt.Errorf("read the members from the Raft log: %w", err)
	}
	return snapshot.Configuration, nil
}
