package cluster

import (
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/seeded"
)

// inbox passes the requests of peers to Raft, one at a time. Where a handler of hashicorp/raft deviates from the Raft
// paper, the inbox corrects the request. raft_deviations.md lists the deviations.
type inbox struct {
	g        *Group
	requests chan raft.RPC // read by Raft's main loop
}

var errNodeFailed = errors.New("the node has failed and is stopping")

// run is the inbox's goroutine. It exits after Raft has stopped.
func (in *inbox) run(fromPeers <-chan raft.RPC) {
	for {
		select {
		case <-in.g.halted:
			return
		case rpc := <-fromPeers:
			in.handleRequest(rpc)
		}
	}
}

func (in *inbox) handleRequest(rpc raft.RPC) {
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if in.g.failure() != nil {
			// Reply with an error. On a failed node Raft would report a log mismatch, and the leader would rewind
			// past the start of this node's log.
			rpc.Respond(new(raft.AppendEntriesResponse), errNodeFailed)
			return
		}
		committed := max(in.g.state.Index(), in.g.raft.CommitIndex())
		in.g.divergence.detectConflicts(req, committed, in.g.raft.CurrentTerm())
		rpc.Command = in.fixAppendRequest(req)
	case *raft.RequestPreVoteRequest:
		if in.g.elections.isVoting() {
			rpc.Respond(&raft.RequestPreVoteResponse{Term: req.Term}, nil)
			return
		}
		in.forgetLostLeader(req.RPCHeader)
	case *raft.InstallSnapshotRequest:
		in.receiveSnapshot(rpc, req)
		return
	}
	in.sendToRaft(rpc)
}

// forgetLostLeader makes a candidate forget a leader that has gone silent. A candidate that TimeoutNow has made notes a
// leader of its own term, but does not become a follower. Only a follower's timer forgets a leader, so that candidate
// would deny every vote for good. Another TimeoutNow clears the leader, and does not restart the election.
func (in *inbox) forgetLostLeader(header raft.RPCHeader) {
	r := in.g.raft
	_, leader := r.LeaderWithID()
	if leader != "" && r.State() == raft.Candidate && time.Since(r.LastContact()) >= in.g.cfg.ElectionTimeout {
		in.callRaft(&raft.TimeoutNowRequest{RPCHeader: header}, nil)
	}
}

// fixAppendRequest adjusts an AppendEntries request to work around hashicorp/raft's deviations. It modifies a copy,
// because an in-memory transport shares the original with the sender.
func (in *inbox) fixAppendRequest(req *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	verified := req.PrevLogEntry + uint64(len(req.Entries))
	followsSnapshot := in.followsSnapshot(req)
	if req.LeaderCommitIndex <= verified && !followsSnapshot {
		return req
	}
	corrected := *req
	if !in.g.bugs.Has(seeded.NoCommitBound) {
		// Cap the commit index at the last entry that this request verifies. Otherwise Raft would commit up to this
		// node's last entry, which may be an uncommitted entry of an earlier leader.
		corrected.LeaderCommitIndex = min(req.LeaderCommitIndex, verified)
	}
	if followsSnapshot {
		// Set the previous index to 0, which skips Raft's check of the previous entry. That entry is in the
		// snapshot, but Raft would look for it in the log and reject the request forever.
		corrected.PrevLogEntry = 0
		corrected.PrevLogTerm = 0
	}
	return &corrected
}

// followsSnapshot reports whether the previous entry of a request is the last entry of this node's snapshot.
func (in *inbox) followsSnapshot(req *raft.AppendEntriesRequest) bool {
	snapshot := in.g.snapshot.newestMeta()
	if snapshot.Index == 0 || snapshot.Index != req.PrevLogEntry || snapshot.Term != req.PrevLogTerm {
		return false
	}
	return in.g.raft.AppliedIndex() >= snapshot.Index // the snapshot may be stored but not yet restored
}

func (in *inbox) sendToRaft(rpc raft.RPC) {
	select {
	case in.requests <- rpc:
	case <-in.g.halted:
	}
}

func (in *inbox) callRaft(request any, data io.Reader) raft.RPCResponse {
	responses := make(chan raft.RPCResponse, 1)
	in.sendToRaft(raft.RPC{Command: request, Reader: data, RespChan: responses})
	select {
	case response := <-responses:
		return response
	case <-in.g.halted:
		return raft.RPCResponse{Error: raft.ErrRaftShutdown}
	}
}
