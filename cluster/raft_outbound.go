package cluster

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/port"
)

// baseTransport is what a transport must be able to do for the wrapper below.
type baseTransport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

// transport wraps Raft's transport:
//
//   - Heartbeats take no short cut. Raft would handle them beside its main loop, and change
//     term and state from another goroutine, which is not safe.
//   - Answers to AppendEntries are noted with the time at which the request was sent.
//   - While this node's disk hangs, nothing is sent: heartbeats would keep the others from
//     electing a leader that can decide. Nor is anything sent after a failure, or while a leader resigns.
//   - The commit index that followers get leaves out what this node has not synced: see deferredLog.
//   - Requests reach Raft through the inbox.
//   - A deposed leader replicates nothing: see checkMayReplicate.
//   - A peer that has restarted is reached at once: see redial and awaitPeer.
type transport struct {
	baseTransport
	g *Group
}

func (t *transport) isMuted() bool {
	return t.g.disk.isHung() || t.g.progress.resigned.Load() || t.g.failure() != nil
}

func (t *transport) Consumer() <-chan raft.RPC { return t.g.inbox.requests }

// checkMayReplicate returns an error if a request of the leader of this term must not be sent. Raft's replication
// goroutines outlive a leadership, and read the log while the next leader overwrites it, so a request could mix two
// logs. The new term is stored before the log changes, so a request that was built before this check is consistent.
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

var errMuted = errors.New("nothing is sent while this node resigns, or its disk hangs or has failed")

// SetHeartbeatHandler ignores the handler, so heartbeats go the way of all requests. On its fast path, Raft would
// change its term and state outside its main loop.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}

func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if t.g.failure() != nil {
		return errMuted // the term may not be on disk
	}
	return retryOnStaleConn(func() error { return t.baseTransport.RequestVote(id, target, args, resp) })
}

func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if t.g.progress.resigned.Load() {
		return errMuted // it has the longest log, and would win again
	}
	return retryOnStaleConn(func() error { return t.baseTransport.RequestPreVote(id, target, args, resp) })
}

func (t *transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return retryOnStaleConn(func() error { return t.baseTransport.TimeoutNow(id, target, args, resp) })
}

// maxPool is how many idle connections Raft's transport keeps to a peer.
const maxPool = 3

// retryOnStaleConn repeats a request whose connection was dead. Raft's pool keeps connections to a peer that has restarted, and
// a vote that is lost in one costs an election timeout. Raft tolerates duplicates.
func retryOnStaleConn(send func() error) error {
	err := send()
	for i := 0; i < maxPool && port.IsStale(err); i++ {
		err = send()
	}
	return err
}

func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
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
		*resp = raft.AppendEntriesResponse{} // Raft reuses it, and an answer leaves out fields that are zero
		return t.baseTransport.AppendEntries(id, target, args, resp)
	})
	if err == nil {
		t.recordResponse(id, sent, args, resp)
	} else {
		t.g.acks.recordFailure(id)
	}
	return err
}

const (
	// A follower gets one request per round trip, so it keeps up only if a request holds the entries of that time.
	// Raft counts entries alone. The bytes must arrive within the transport's timeout, and the follower handles no
	// heartbeat while it writes them.
	maxAppendEntries = 256
	maxAppendBytes   = 4 << 20

	// farBehind is a lag, in entries, that is more than the noise of a loaded cluster.
	farBehind = maxAppendEntries
)

// countEntriesThatFit is how many of the entries go into one request: at least one, if there is any.
func countEntriesThatFit(entries []*raft.Log) int {
	size := 0
	for i, e := range entries {
		size += len(e.Data)
		if size > maxAppendBytes && i > 0 {
			return i
		}
	}
	return len(entries)
}

// appendInParts sends a request as several if it is too large. resp is the response to the last one, or the first
// rejection. Raft then starts over, and the follower skips the entries that it has.
func (t *transport) appendInParts(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	for {
		n := countEntriesThatFit(args.Entries)
		if n == len(args.Entries) {
			return t.sendAppend(id, target, args, resp)
		}
		part, rest, last := *args, *args, args.Entries[n-1]
		part.Entries = args.Entries[:n]
		if err := t.sendAppend(id, target, &part, resp); err != nil || !resp.Success {
			return err
		}
		rest.Entries, rest.PrevLogEntry, rest.PrevLogTerm = args.Entries[n:], last.Index, last.Term
		args = &rest
	}
}

// awaitPeer delays the error of a replication request until the peer responds again, or this node need not reach it
// any more. Raft doubles its pause after each error, up to 10 s, and cannot be woken; this way it sees one error
// for each outage. heartbeat carries the header and term of the request.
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

// errFarBehind ends a pipeline. There Raft sends only one request for each new entry or commit timeout, and it
// cannot be split. Outside, it sends until the follower has them all.
var errFarBehind = errors.New("the follower is far behind and catches up without a pipeline")

func (t *transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	if t.isMuted() {
		return nil, errMuted
	}
	if t.g.isReady() && t.g.acks.lastAck(id).lastLog+farBehind < t.g.raft.LastIndex() {
		return nil, raft.ErrPipelineReplicationNotSupported // Raft asks again after its next request
	}
	in, err := t.baseTransport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	p := &pipeline{AppendPipeline: in, t: t, id: id, out: make(chan raft.AppendFuture), done: make(chan struct{})}
	go p.relayResponses()
	return p, nil
}

// pipeline records the answers that come through a pipeline of Raft's transport. Without pipelines, commits
// take some percent longer, because a follower that is slow once would also get the next entry late.
type pipeline struct {
	raft.AppendPipeline
	t    *transport
	id   raft.ServerID
	out  chan raft.AppendFuture
	done chan struct{}
	once sync.Once
}

func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if err := p.t.checkMayReplicate(args.Term); err != nil {
		return nil, err
	}
	if followerLagAfter(args) > farBehind || countEntriesThatFit(args.Entries) < len(args.Entries) {
		return nil, errFarBehind
	}
	p.t.g.deferred.capCommitIndex(args)
	// The time that the future reports is taken before the request is sent.
	return p.AppendPipeline.AppendEntries(args, resp)
}

func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.out }

func (p *pipeline) Close() error {
	p.once.Do(func() { close(p.done) })
	return p.AppendPipeline.Close()
}

// relayResponses passes answers on after recording each of them. It ends with the pipeline.
func (p *pipeline) relayResponses() {
	in := p.AppendPipeline.Consumer()
	for {
		select {
		case f := <-in:
			if f.Error() == nil {
				p.t.recordResponse(p.id, f.Start(), f.Request(), f.Response())
			}
			select {
			case p.out <- f:
			case <-p.done:
				return
			}
			if !f.Response().Success {
				// Raft reads no more responses, so its next requests could block forever.
				_ = p.Close()
				return
			}
		case <-p.done:
			return
		}
	}
}

func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if err := t.checkMayReplicate(args.Term); err != nil {
		return err
	}
	t.g.progress.installing.Add(1)
	err := t.baseTransport.InstallSnapshot(id, target, args, resp, data)
	t.g.progress.installing.Add(-1)
	if err == nil && !resp.Success && resp.Term == args.Term {
		t.g.snapshot.wanted.Store(true) // the follower has a newer snapshot, and Raft would repeat this one
	}
	if err != nil {
		if file, ok := data.(io.Closer); ok {
			_ = file.Close() // or its disk space would be held for the whole outage
		}
		t.awaitPeer(id, &raft.AppendEntriesRequest{RPCHeader: args.RPCHeader, Term: args.Term})
	}
	return err
}
