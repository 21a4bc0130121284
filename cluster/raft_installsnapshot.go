package cluster

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/port"
)

// snapshotReadTimeout is how long the sender of a snapshot may be silent. Raft reads a snapshot on its main loop
// without a deadline, so a leader that freezes halfway would keep this node from voting for a successor.
const snapshotReadTimeout = port.SnapshotSilence

var errSnapshotStalled = fmt.Errorf("the leader has sent no snapshot data for %v", snapshotReadTimeout)

// timedPipe is a pipe whose reads time out after snapshotReadTimeout.
type timedPipe struct {
	reader *io.PipeReader
	writer *io.PipeWriter
}

func (p timedPipe) Read(b []byte) (int, error) {
	timer := time.AfterFunc(snapshotReadTimeout, func() { _ = p.writer.CloseWithError(errSnapshotStalled) })
	defer timer.Stop()
	return p.reader.Read(b)
}

// receiveSnapshot handles an InstallSnapshot request, and returns when Raft has finished with it. A separate
// goroutine drains the connection before responding, because the transport reads the next request right after the
// response.
func (in *inbox) receiveSnapshot(rpc raft.RPC, req *raft.InstallSnapshotRequest) {
	in.g.waits.installing.Store(true)
	defer in.g.waits.installing.Store(false)
	reader, writer := io.Pipe()
	defer reader.Close()
	responses := make(chan raft.RPCResponse, 1)
	in.g.wg.Go(func() {
		_, err := io.Copy(writer, rpc.Reader)
		_ = writer.CloseWithError(err)
		_, _ = io.Copy(io.Discard, rpc.Reader) // discard any bytes that Raft did not read
		rpc.RespChan <- <-responses
	})
	responses <- in.installSnapshot(req, timedPipe{reader, writer})
}

// installSnapshot passes a leader's snapshot to Raft, unless this node already has the snapshot's last entry or a
// newer snapshot. Raft itself would install a late or repeated snapshot, which would roll back the state and the
// membership but not the log.
func (in *inbox) installSnapshot(req *raft.InstallSnapshotRequest, data io.Reader) raft.RPCResponse {
	g := in.g
	select {
	case g.snapshot.writing <- struct{}{}:
		defer func() { <-g.snapshot.writing }()
	case <-time.After(snapshotReadTimeout): // give up, because vote requests are queued behind this request
		return raft.RPCResponse{Error: errors.New("the node is writing its own snapshot")}
	case <-g.halted:
		return raft.RPCResponse{Error: raft.ErrRaftShutdown}
	}

	// Send Raft an empty AppendEntries first. Raft checks the term and, if the log has the snapshot's last entry,
	// commits up to it.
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
	if outdated && own.Term < req.LastLogTerm { // terms never decrease within a log, so the logs have diverged
		g.divergence.failAsDiverged(req.LastLogIndex)
	}
	if matched.Success || outdated {
		response := &raft.InstallSnapshotResponse{RPCHeader: matched.RPCHeader, Term: matched.Term, Success: matched.Success}
		return raft.RPCResponse{Response: response}
	}
	g.divergence.conflict.Store(0) // the snapshot replaces the state, so deleting committed entries is safe
	return in.callRaft(req, data)
}

// discardReplacedEntries deletes the log entries up to the snapshot's index, unless the log contains the snapshot's
// last entry. Some of these entries may never have been committed. Raft would keep them, and could later replicate
// them as committed.
//
// Entries after the snapshot are not deleted, because Raft caches the last index. The leader will overwrite them.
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
