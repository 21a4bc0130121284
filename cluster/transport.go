package cluster

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// inner is what a transport must be able to do for the wrapper below.
type inner interface {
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
//     electing a leader that can decide. Nor is anything sent after a failure.
type transport struct {
	inner
	acks    *acks
	muted   atomic.Bool
	failure func() error
}

func (t *transport) silent() bool { return t.muted.Load() || t.failure() != nil }

var errMuted = errors.New("nothing is sent while the disk of this node hangs or has failed")

// SetHeartbeatHandler ignores the handler: heartbeats go the way of all requests.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}

func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if t.failure() != nil {
		return errMuted // the term may not be on disk
	}
	return t.inner.RequestVote(id, target, args, resp)
}

func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if t.silent() {
		return errMuted
	}
	sent := time.Now()
	*resp = raft.AppendEntriesResponse{} // Raft reuses it, and an answer leaves out fields that are zero
	err := t.inner.AppendEntries(id, target, args, resp)
	if err == nil {
		t.acks.note(id, sent, args, resp)
	} else {
		t.acks.noteFailure(id)
	}
	return err
}

func (t *transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	if t.silent() {
		return nil, errMuted
	}
	in, err := t.inner.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	p := &pipeline{AppendPipeline: in, t: t, id: id, out: make(chan raft.AppendFuture), done: make(chan struct{})}
	go p.pass()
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
	if p.t.silent() {
		return nil, errMuted
	}
	// The time that the future reports is taken before the request is sent.
	return p.AppendPipeline.AppendEntries(args, resp)
}

func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.out }

func (p *pipeline) Close() error {
	p.once.Do(func() { close(p.done) })
	return p.AppendPipeline.Close()
}

// pass passes answers on after recording each of them. It ends with the pipeline.
func (p *pipeline) pass() {
	in := p.AppendPipeline.Consumer()
	for {
		select {
		case f := <-in:
			if f.Error() == nil {
				p.t.acks.note(p.id, f.Start(), f.Request(), f.Response())
			}
			select {
			case p.out <- f:
			case <-p.done:
				return
			}
		case <-p.done:
			return
		}
	}
}

func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if t.silent() {
		return errMuted
	}
	return t.inner.InstallSnapshot(id, target, args, resp, data)
}
