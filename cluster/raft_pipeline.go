package cluster

import (
	"errors"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/pacing"
)

// errFarBehind makes Raft leave pipeline mode. In that mode Raft sends only one request per new entry or commit
// timeout, and requests cannot be split. Without a pipeline, Raft keeps sending until the follower has caught up.
var errFarBehind = errors.New("the follower is far behind and catches up without a pipeline")

func (t *transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	if t.isMuted() {
		return nil, errMuted
	}
	if t.g.isReady() && t.g.acks.lastAck(id).lastLog+farBehind < t.g.raft.LastIndex() {
		return nil, raft.ErrPipelineReplicationNotSupported // Raft tries to open a pipeline again after its next request
	}
	in, err := t.baseTransport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	p := &pipeline{AppendPipeline: in, t: t, id: id, pace: t.g.pacer.Follow(id), out: make(chan raft.AppendFuture), done: make(chan struct{})}
	go p.relayResponses()
	return p, nil
}

// pipeline wraps a raft.AppendPipeline to pace its requests and record its responses. Without pipelining, a slow
// response would delay the follower's next entry.
type pipeline struct {
	raft.AppendPipeline
	t    *transport
	id   raft.ServerID
	pace *pacing.Follower
	out  chan raft.AppendFuture
	done chan struct{}
	once sync.Once
}

func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.pace.HoldRepeat(args)
	if err := p.t.checkMayReplicate(args.Term); err != nil {
		return nil, err
	}
	if followerLagAfter(args) > farBehind || countEntriesThatFit(args.Entries, maxAppendBytes) < len(args.Entries) {
		return nil, errFarBehind
	}
	p.t.g.deferred.capCommitIndex(args)
	p.pace.NoteRequest(args)
	// The send time need not be recorded here. relayResponses uses the future's Start time, which Raft takes before
	// sending the request.
	future, err := p.AppendPipeline.AppendEntries(args, resp)
	if err == nil {
		p.pace.RestIfSpare(args)
	}
	return future, err
}

func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.out }

func (p *pipeline) Close() error {
	p.once.Do(func() {
		close(p.done)
		p.pace.Close()
	})
	return p.AppendPipeline.Close()
}

// relayResponses records each response and passes it on to Raft, until the pipeline is closed.
func (p *pipeline) relayResponses() {
	in := p.AppendPipeline.Consumer()
	for {
		select {
		case f := <-in:
			if f.Error() == nil {
				p.t.recordResponse(p.id, f.Start(), f.Request(), f.Response())
			}
			if f.Response().Success {
				p.pace.NoteAck(f.Request(), f.Start())
			}
			select {
			case p.out <- f:
			case <-p.done:
				return
			}
			if !f.Response().Success {
				// Raft stops reading responses after a rejection. Close the pipeline, or Raft's next requests could
				// block forever.
				_ = p.Close()
				return
			}
		case <-p.done:
			return
		}
	}
}
