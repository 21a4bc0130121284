package cluster

import (
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/port"
)

// baseTransport is the underlying Raft transport that the transport type wraps.
type baseTransport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

// transport wraps Raft's transport, with these changes:
//
//   - The heartbeat fast path is disabled. It would change Raft's term and state outside the main loop, which is unsafe.
//   - Responses to AppendEntries are recorded, with the time at which the request was sent.
//   - The transport is muted while the disk is hung, while the leader resigns, and after a fail-stop. Heartbeats would
//     keep the other nodes from electing a working leader.
//   - The commit index sent to followers excludes entries that this node has not fsynced: see deferredLog.
//   - Incoming requests reach Raft through the inbox.
//   - A deposed leader replicates nothing: see checkMayReplicate.
//   - A restarted peer is reconnected without backoff: see retryOnStaleConn and awaitPeer.
//   - Requests that no commit waits for are delayed: see package pacing.
type transport struct {
	baseTransport
	g     *Group
	sizes appendSizes
}

func (t *transport) isMuted() bool {
	return t.g.disk.isHung() || t.g.progress.resigned.Load() || t.g.failure() != nil
}

func (t *transport) Consumer() <-chan raft.RPC { return t.g.inbox.requests }

// checkMayReplicate returns an error if the transport is muted or the given term is outdated. Call it after the
// request has been built.
//
// Raft's replication goroutines may keep reading the log after this node is deposed, while the new leader
// overwrites it. A request could then mix entries of both leaders. The term check catches this, because the new
// term is stored before the log changes.
func (t *transport) checkMayReplicate(term uint64) error {
	if t.isMuted() {
		return errMuted
	}
	if term < t.g.disk.term.Load() {
		return raft.ErrNotLeader
	}
	return nil
}

// recordResponse records a response to AppendEntries.
func (t *transport) recordResponse(id raft.ServerID, sent time.Time, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	t.g.acks.recordResponse(id, sent, req, resp)
	if resp.Success && len(req.Entries) > 0 {
		t.g.progress.replicated.Add(1)
	}
}

var errMuted = errors.New("outgoing Raft traffic is paused: this node is resigning as leader, has a hung disk, or has failed")

// SetHeartbeatHandler ignores the handler, so that heartbeats go through Raft's main loop like other requests. The
// fast path would change Raft's term and state from another goroutine.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}

func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if t.g.failure() != nil {
		return errMuted // a failed node must not campaign, because its term may not be on disk
	}
	sent := time.Now()
	err := retryOnStaleConn(func() error { return t.baseTransport.RequestVote(id, target, args, resp) })
	if err == nil && resp.Granted {
		t.g.elections.allowForVote(time.Since(sent))
	}
	return err
}

func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	for begun := time.Now(); ; {
		if t.g.progress.resigned.Load() {
			return errMuted // a resigning leader has the longest log, and would be re-elected
		}
		*resp = raft.RequestPreVoteResponse{}
		err := retryOnStaleConn(func() error { return t.baseTransport.RequestPreVote(id, target, args, resp) })
		conclusive := err == nil && (resp.Granted || resp.Term > args.Term)
		if conclusive || !t.g.elections.awaitPreVoteRetry(args.Term, begun) {
			return err
		}
	}
}

func (t *transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return retryOnStaleConn(func() error { return t.baseTransport.TimeoutNow(id, target, args, resp) })
}

// maxPool is how many idle connections Raft's transport keeps to a peer.
const maxPool = 3

// retryOnStaleConn retries send if it failed on a dead pooled connection. Raft's pool keeps connections to a peer
// that has restarted, and a vote request lost that way costs an election timeout. Raft tolerates duplicate
// requests.
func retryOnStaleConn(send func() error) error {
	err := send()
	for i := 0; i < maxPool && port.IsStale(err); i++ {
		err = send()
	}
	return err
}

func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if isHeartbeat(args) {
		t.g.pacer.HoldHeartbeat(id)
	}
	t.g.deferred.capCommitIndex(args)
	err := t.appendInParts(id, target, args, resp)
	if err != nil && !isHeartbeat(args) {
		t.awaitPeer(id, &raft.AppendEntriesRequest{RPCHeader: args.RPCHeader, Term: args.Term})
	}
	return err
}

func (t *transport) sendAppend(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := t.checkMayReplicate(args.Term); err != nil {
		return err
	}
	sent := time.Now()
	err := retryOnStaleConn(func() error {
		*resp = raft.AppendEntriesResponse{} // Raft reuses resp, and decoding does not overwrite omitted zero fields
		return t.baseTransport.AppendEntries(id, target, args, resp)
	})
	if err == nil {
		t.recordResponse(id, sent, args, resp)
	} else {
		t.g.acks.recordFailure(id)
		t.sizes.reset(id)
	}
	return err
}

// farBehind is the replication lag, in entries, above which a follower catches up without a pipeline. A smaller lag is
// normal under load.
const farBehind = maxAppendEntries

// appendInParts splits an oversized AppendEntries request into several. resp receives the last response, or the
// first rejection. After a rejection Raft resends the entries, and the follower skips those that it already has.
func (t *transport) appendInParts(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	for {
		n := countEntriesThatFit(args.Entries, t.sizes.limit(id))
		if n == 0 {
			return t.sendAppend(id, target, args, resp)
		}
		part, rest, last := *args, *args, args.Entries[n-1]
		part.Entries = args.Entries[:n]
		cut, sent := n < len(args.Entries), time.Now()
		if err := t.sendAppend(id, target, &part, resp); err != nil || !resp.Success {
			return err
		}
		t.sizes.adjust(id, cut, time.Since(sent), t.g.cfg.ElectionTimeout/2)
		if !cut {
			return nil
		}
		rest.Entries, rest.PrevLogEntry, rest.PrevLogTerm = args.Entries[n:], last.Index, last.Term
		args = &rest
	}
}

// awaitPeer sends heartbeats to an unreachable follower until it responds or is removed, or this node stops
// leading. The heartbeat argument carries the header and term of the failed request.
//
// Callers wait here before returning a replication error, so that Raft sees only one error per outage. Otherwise
// Raft would back off exponentially, up to 10 s, and that backoff cannot be interrupted.
func (t *transport) awaitPeer(id raft.ServerID, heartbeat *raft.AppendEntriesRequest) {
	g := t.g
	for g.ctx.Err() == nil && g.isReady() && g.raft.State() == raft.Leader && g.raft.CurrentTerm() == heartbeat.Term {
		follower, err := g.findMember(string(id))
		if err != nil || t.sendAppend(id, follower.Address, heartbeat, new(raft.AppendEntriesResponse)) == nil {
			return
		}
		select {
		case <-g.ctx.Done():
		case <-time.After(min(g.cfg.ElectionTimeout/10, 100*time.Millisecond)):
		}
	}
}

func isHeartbeat(r *raft.AppendEntriesRequest) bool {
	return r.PrevLogEntry == 0 && len(r.Entries) == 0 && r.LeaderCommitIndex == 0
}

// followerLagAfter is how many committed entries a follower still lacks once it has accepted a request.
func followerLagAfter(r *raft.AppendEntriesRequest) uint64 {
	return r.LeaderCommitIndex - min(r.LeaderCommitIndex, r.PrevLogEntry+uint64(len(r.Entries)))
}

func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if err := t.checkMayReplicate(args.Term); err != nil {
		return err
	}
	err := t.baseTransport.InstallSnapshot(id, target, args, resp, data)
	if err == nil && !resp.Success && resp.Term == args.Term {
		t.g.snapshot.wanted.Store(true) // the follower has a newer snapshot; take a fresh one, or Raft keeps resending the old one
	}
	if err != nil {
		if file, ok := data.(io.Closer); ok {
			_ = file.Close() // an open snapshot would pin its disk space while awaitPeer blocks
		}
		t.awaitPeer(id, &raft.AppendEntriesRequest{RPCHeader: args.RPCHeader, Term: args.Term})
	}
	return err
}
