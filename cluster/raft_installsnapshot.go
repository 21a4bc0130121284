package cluster

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// snapshotReadTimeout is how long the sender of a snapshot may be silent. Raft reads a snapshot on its main loop
// without a deadline, so a leader that freezes halfway would keep this node from voting for a successor.
const snapshotReadTimeout = 5 * time.Second

var errSnapshotStalled = fmt.Errorf("the leader has sent no byte of the snapshot for %v", snapshotReadTimeout)

// timedPipe fails a read that waits for snapshotReadTimeout.
type timedPipe struct {
	reader *io.PipeReader
	writer *io.PipeWriter
}

func (p timedPipe) Read(b []byte) (int, error) {
	timer := time.AfterFunc(snapshotReadTimeout, func() { _ = p.writer.CloseWithError(errSnapshotStalled) })
	defer timer.Stop()
	return p.reader.Read(b)
}

// receiveSnapshot returns when Raft is done with a snapshot. Another goroutine reads the connection, and responds
// after the last byte, because the transport then reads the next request.
func (in *inbox) receiveSnapshot(rpc raft.RPC, req *raft.InstallSnapshotRequest) {
	reader, writer := io.Pipe()
	defer reader.Close()
	responses := make(chan raft.RPCResponse, 1)
	in.g.wg.Go(func() {
		_, err := io.Copy(writer, rpc.Reader)
		_ = writer.CloseWithError(err)
		_, _ = io.Copy(io.Discard, rpc.Reader) // what Raft has not read
		rpc.RespChan <- <-responses
	})
	responses <- in.installSnapshot(req, timedPipe{reader, writer})
}

// installSnapshot has Raft install a leader's snapshot, unless this node already has the snapshot's last entry. Raft
// would install even a late or repeated snapshot, and so roll back the state and the members, but not the log.
func (in *inbox) installSnapshot(req *raft.InstallSnapshotRequest, data io.Reader) raft.RPCResponse {
	g := in.g
	select {
	case g.snapshot.writing <- struct{}{}:
		defer func() { <-g.snapshot.writing }()
	case <-time.After(snapshotReadTimeout): // votes wait behind this request
		return raft.RPCResponse{Error: errors.New("the node is writing its own snapshot")}
	case <-g.halted:
		return raft.RPCResponse{Error: raft.ErrRaftShutdown}
	}

	// An append without entries has Raft check the term and the log, and commit what the snapshot holds.
	probe := in.callRaft(in.fixAppendRequest(&raft.AppendEntriesRequest{
		RPCHeader:         req.RPCHeader,
		Term:              req.Term,
		PrevLogEntry:      req.LastLogIndex,
		PrevLogTerm:       req.LastLogTerm,
		LeaderCommitIndex: req.LastLogIndex,
	}), nil)
	if probe.Error != nil {
		return raft.RPCResponse{Error: probe.Error}
	}
	matched := probe.Response.(*raft.AppendEntriesResponse)
	own := g.snapshot.newestMeta()
	outdated := own.Index > req.LastLogIndex
	if outdated && own.Term < req.LastLogTerm { // terms never fall along one log
		g.divergence.failAsDiverged(req.LastLogIndex)
	}
	if matched.Success || outdated {
		response := &raft.InstallSnapshotResponse{RPCHeader: matched.RPCHeader, Term: matched.Term, Success: matched.Success}
		return raft.RPCResponse{Response: response}
	}
	g.divergence.conflict.Store(0) // the snapshot replaces the state, so deleting committed entries is no fault
	return in.callRaft(req, data)
}

// discardReplacedEntries deletes the entries up to a snapshot, unless the log has the snapshot's last entry. Raft keeps
// them, although some may never have been committed, and as a leader would replicate them as committed entries.
// Entries after the snapshot stay until the leader overwrites them, because Raft remembers their last index.
func discardReplacedEntries(log raft.LogStore, snapshot raft.SnapshotMeta) error {
	first, err := log.FirstIndex()
	if err != nil || first == 0 || first > snapshot.Index {
		return err
	}
	var last raft.Log
	err = log.GetLog(snapshot.Index, &last)
	if errors.Is(err, raft.ErrLogNotFound) || (err == nil && last.Term != snapshot.Term) {
		err = log.DeleteRange(first, snapshot.Index)
	}
	if err != nil {
		return fmt.Errorf("discard the entries up to snapshot %d: %w", snapshot.Index, err)
	}
	return nil
}
