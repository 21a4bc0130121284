package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"runtime/debug"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// proposer runs batches on the leader and implements group commit. In each round it runs the waiting batches and
// commits their writes as one log entry. New batches queue up while that entry is in flight, so entries grow with
// the load without any batching delay. A proposer is used by a single goroutine.
type proposer struct {
	g       *Group
	term    uint64
	n       uint64 // sequence number of the last applied proposal in this term
	clock   *leaderClock
	overlay *engine.Overlay

	scripts     state.ScriptEdit // this round's changes to the loaded scripts, committed together with the overlay
	scriptsFull bool             // the warning about a full script store has been logged

	loggedTime  int64           // latest timestamp in the log (Unix ns), a lower bound for the next leader's clock
	taken       []*pendingBatch // batches taken from the queue for this round
	ran         []*pendingBatch // batches that have run in this round and await their reply
	audited     bool            // a request of this round has made an audited change
	fair        scheduler
	targetBytes int // target size of the next entry; see adjustEntrySize
	handover    slowDiskHandover

	slots []uint16                   // scratch buffer for hash slots
	track func(db uint8, key []byte) // called for each written key before and during a slot move; otherwise nil
}

// errDeposed reports a loss of leadership that was detected before Raft's notification.
var errDeposed = errors.New("this node is no longer the leader")

// serve is the proposer's main loop. It returns when leadership ends or an entry fails to commit.
func (p *proposer) serve(ctx context.Context) error {
	g := p.g
	for {
		select {
		case step := <-g.steps: // shard steps take priority, because requests may be paused until they finish
			if err := p.handleShardStep(ctx, step); err != nil {
				return err
			}
		default:
		}
		p.handover.handOverIfDue(ctx, g)
		var recheck <-chan time.Time
		if g.progress.isTooSlow() {
			recheck = time.After(g.cfg.ElectionTimeout) // unready nodes may get no request that would show a recovery
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-recheck:
			if err := p.propose(state.Effects, nil); err != nil {
				return err
			}
		case resume := <-g.pauses:
			select {
			case <-resume:
			case <-ctx.Done():
			}
		case pr := <-g.proposals:
			err := p.propose(pr.kind, pr.value)
			if err == nil && pr.kind == state.SetSettings {
				err = p.recordUsageGap(ctx)
			}
			pr.done <- err
			if err != nil {
				return err
			}
		case step := <-g.steps:
			if err := p.handleShardStep(ctx, step); err != nil {
				return err
			}
		case <-g.work:
			p.taken = slices.DeleteFunc(g.takeWaiting(p.taken[:0]), func(pb *pendingBatch) bool {
				pb.setMonitor(&g.deadlines.self)
				if pb.slow {
					g.readers.Go(func() { g.runSlowRead(pb) })
				}
				return pb.slow
			})
			if len(p.taken) == 0 {
				continue
			}
			first, later := p.fair.planRound(p.taken)
			rest, err := p.runRound(ctx, first)
			g.requeueAtFront(slices.Concat(rest, later))
			if err != nil {
				return err
			}
		}
	}
}

// runRound performs one group commit: it runs batches in order, commits their write set, and replies. It returns
// the batches to retry, which either did not run or definitely were not applied.
//
// A round without writes normally just confirms leadership, as in Raft's read index protocol. It commits an empty
// entry instead if the log's latest timestamp is more than maxLogTimeLag old.
func (p *proposer) runRound(ctx context.Context, batches []*pendingBatch) (rest []*pendingBatch, err error) {
	g := p.g
	g.progress.beginRound()
	defer g.progress.endRound()
	begun := time.Now()
	data, now, rest := p.runOnOverlay(batches)
	defer func() {
		clear(p.ran)
		p.ran = p.ran[:0]
		p.audited = false
	}()
	g.count.add(&g.count.Batches, len(p.ran))
	switch {
	case data != nil && g.bugs.hasCommitBug():
		err = p.commitWithBug(data, now)
	case data != nil:
		ran := time.Now()
		err = p.commitEntry(data, now)
		p.adjustEntrySize(len(data), time.Since(ran))
	case now > p.loggedTime+maxLogTimeLag:
		// Commit the current time, so that the next leader's clock cannot start earlier than the time used for
		// these replies.
		err = p.commitEntry(p.appendEntryHeader(state.Effects, now, nil), now)
	default:
		if !g.confirmLeadership(ctx, p.term, begun) {
			err = errDeposed
		}
		g.count.add(&g.count.Confirmed, 1)
	}
	switch {
	case err == nil:
		g.deadlines.self.recordProgress()
		p.overlay.AddCounts()
		for _, pb := range p.ran {
			g.completeBatch(pb, stateInFlight, store.Decided, noReason)
		}
		p.overlay.RunAfter()
		if g.calls != nil && p.overlay.ChangesPolicies() {
			// Append an empty entry, so that a node restarting without a quorum can tell that the policy change was
			// committed; see provenCommitIndex.
			err = p.commitEntry(p.appendEntryHeader(state.Effects, now, nil), now)
		}
	default:
		again := make([]*pendingBatch, 0, len(p.ran)+len(rest))
		for _, pb := range p.ran {
			if pb.mayHaveWritten && !errors.Is(err, errNotApplied) {
				g.abandonBatch(pb, reasonDeposed)
			} else if pb.resetToQueued() {
				again = append(again, pb)
			}
		}
		rest = append(again, rest...)
	}
	return rest, err
}

// runOnOverlay runs batches on the overlay, all with the same timestamp, until the entry is full or maxRoundTime
// has passed. It appends the batches that ran to p.ran, and returns the others in rest. data is the encoded log
// entry, or nil if nothing was written.
func (p *proposer) runOnOverlay(batches []*pendingBatch) (data []byte, now int64, rest []*pendingBatch) {
	g := p.g
	g.state.Lock()
	defer g.state.Unlock()
	g.deadlines.self.executing.Store(true)
	defer g.deadlines.self.executing.Store(false)
	now = p.clock.now(g.cfg.Keyspace.Latest())
	shard := g.state.Shard()
	p.overlay.Level, p.overlay.LevelUnsure = g.policyFormatLevel(shard)
	p.overlay.KeyLevel = g.state.Level()
	for again := true; again; {
		again = false
		tx := p.overlay.Begin(now)
		now = tx.Now()
		tx.Confine(shard.Ownership())
		p.scripts = g.state.EditScripts()
		rest = nil
		begun := g.cfg.Now()
		end := begun.Add(maxRoundTime)
		for i, pb := range batches {
			if p.isEntryFull(tx) || (i > 0 && !begun.Before(end)) {
				rest = batches[i:]
				break
			}
			if pb == nil || (pb.state.Load() != stateRunning && !pb.tryClaim()) {
				continue // the batch has timed out or already failed
			}
			if shard != nil {
				if reason := g.cutAtForeignSlot(shard, pb, &p.slots); reason != noReason {
					g.completeBatch(pb, stateRunning, store.NotApplied, reason)
					batches[i] = nil
					continue
				}
			}
			writes, decisions := p.writeCount(), p.overlay.Decisions()
			p.overlay.MaxSize = maxEntryBytes - p.scripts.Size()
			if !g.executeBatch(tx, pb, end, p) {
				// A command that panicked may have left partial writes. Discard the overlay and rerun the other
				// batches.
				g.completeBatch(pb, stateRunning, store.NotApplied, reasonPanic)
				batches[i] = nil
				again = true
				break
			}
			pb.mayHaveWritten = p.writeCount() != writes
			p.audited = p.audited || slices.ContainsFunc(pb.batch.Requests, func(r store.Request) bool { return r.Audited })
			if !pb.mayHaveWritten && p.overlay.Decisions() > decisions {
				g.denials.recordDenialHint(pb.batch, &p.slots)
			}
			ended := g.cfg.Now()
			if p.fair.recordRunTime(pb, ended.Sub(begun)) {
				g.deadlines.self.recordProgress() // restart the timeouts, so that a slow script does not use up the other batches' time
			}
			begun = ended
		}
	}
	for _, pb := range batches[:len(batches)-len(rest)] {
		if pb != nil && pb.state.CompareAndSwap(stateRunning, stateInFlight) {
			p.ran = append(p.ran, pb)
		}
	}
	rest = slices.DeleteFunc(rest, func(pb *pendingBatch) bool { return pb == nil })
	for _, pb := range rest {
		if pb.state.Load() == stateRunning {
			pb.resetToQueued()
		}
	}
	if p.track != nil {
		p.overlay.EachWritten(p.track)
	}
	if shard != nil && shard.First() {
		if change := p.catalogChange(); change != nil {
			return p.overlay.Append(p.encodeShardEntry(&state.ShardEdit{Change: change}, now)), now, rest
		}
	}
	if p.scripts.Writes > 0 {
		return p.overlay.Append(p.scripts.Append(p.appendEntryHeader(state.WithScripts, now, nil))), now, rest
	}
	if p.overlay.Writes() == 0 {
		return nil, now, rest
	}
	return p.overlay.Append(p.appendEntryHeader(state.Effects, now, make([]byte, 0, p.overlay.Size()+64))), now, rest
}

// writeCount returns the number of writes so far in this round.
func (p *proposer) writeCount() uint64 { return p.overlay.Writes() + uint64(p.scripts.Writes) }

// appendEntryHeader appends the header of the next log entry to dst.
func (p *proposer) appendEntryHeader(kind state.Kind, now int64, dst []byte) []byte {
	return state.AppendEntry(dst, kind, p.term, p.n+1, now)
}

// executeBatch runs a batch's requests until the deadline (end) passes, the reply buffer is full, or the log entry
// is full. An Atomic batch always runs completely. p is nil for a slow read. executeBatch returns false if a
// command panicked.
func (g *Group) executeBatch(tx *engine.Tx, pb *pendingBatch, end time.Time, p *proposer) (ok bool) {
	b := pb.batch
	b.Out, pb.ran = b.Out[:pb.outStart], 0
	tx.Prepare(b.Prepare)
	defer func() {
		if v := recover(); v != nil {
			g.log.Error("a command has panicked: this is a bug in stint; the client gets an error reply", "panic", v, "stack", string(debug.Stack()))
			b.Out = b.Out[:pb.outStart]
		}
	}()
	if pb.run != nil {
		pb.run(tx)
		return true
	}
	for more := len(b.Requests) > 0; more; {
		step, ran := nextRequestChunk(b.Requests[pb.ran:]), 1
		switch {
		case step[0].Cmd == scriptCmd:
			b.Out = p.runScriptOp(step[0].Args, b.Out)
		case step[0].Atomic && pb.ran > 0 && !b.Atomic:
			b.Out, ran = p.runWithSavepoint(tx, step, b.Out)
		default:
			b.Out, ran = g.cfg.Executor.Execute(tx, step, b.Out)
		}
		pb.ran += ran
		full := ran == 0 || (p != nil && p.isEntryFull(tx))
		more = pb.ran < len(b.Requests) && (b.Atomic || (!full && len(b.Out)-pb.outStart < store.ReplyBytes && g.cfg.Now().Before(end)))
	}
	g.count.add(&g.count.Commands, pb.ran)
	return true
}

// runWithSavepoint runs a script or transaction that is not the first request of its batch. It rolls the request
// back if sharing the log entry could change the result: either the writes do not fit into the entry, or the
// request read only the committed state, as TOP does, and so missed earlier writes in the overlay. After a rollback
// ran is 0, and the request starts the connection's next batch.
func (p *proposer) runWithSavepoint(tx *engine.Tx, request []store.Request, out []byte) (reply []byte, ran int) {
	o := p.overlay
	maxSize, walks, clean := o.MaxSize, o.Walks(), o.Writes() == 0
	o.MaxSize = o.Size() + maxEntryBytes
	kept := tx.Savepoint(func() bool {
		reply, ran = p.g.cfg.Executor.Execute(tx, request, out)
		return o.Size() <= maxSize && (clean || o.Walks() == walks)
	})
	o.MaxSize = maxSize
	if !kept {
		return out, 0
	}
	return reply, ran
}

// errNotApplied means that an entry was certainly not applied and never will be.
var errNotApplied = errors.New("the entry was not applied")

// isNotApplied reports whether err guarantees that the entry was not applied and never will be.
func isNotApplied(err error) bool {
	return errors.Is(err, errNotApplied) || errors.Is(err, raft.ErrNotLeader) ||
		errors.Is(err, raft.ErrLeadershipTransferInProgress) || errors.Is(err, raft.ErrEnqueueTimeout)
}

// commitEntry proposes an entry and waits until this node has applied it. After any error other than errNotApplied,
// the entry's outcome is unknown.
func (p *proposer) commitEntry(data []byte, now int64) error {
	g := p.g
	// Call Apply inside awaitRaftCall's goroutine. Go's scheduler runs the most recently woken goroutine first, and
	// that should be Raft's. Otherwise Raft would queue behind all the connections woken by the previous round's
	// replies.
	var f raft.ApplyFuture
	begun := time.Now()
	g.pacer.BeginCommit(p.isUrgent(data))
	err := g.awaitRaftCall(func() error {
		f = g.raft.Apply(data, enqueueTimeout)
		return f.Error()
	})
	g.pacer.EndCommit()
	if isNotApplied(err) {
		return errNotApplied
	}
	if err != nil {
		return err
	}
	late := time.Since(begun) >= g.cfg.DecisionTimeout
	g.progress.recordCommit(late)
	p.handover.recordCommit(g, late)
	if _, refused := f.Response().(state.Fenced); refused {
		return errNotApplied
	}
	p.n++
	p.loggedTime = max(p.loggedTime, now)
	g.count.add(&g.count.Entries, 1)
	g.count.add(&g.count.EntryBytes, len(data))
	return nil
}

// awaitFuture waits until f completes or Raft has stopped. Some futures never complete after a shutdown.
func (g *Group) awaitFuture(f raft.Future) error { return g.awaitRaftCall(f.Error) }

func (g *Group) awaitRaftCall(wait func() error) error {
	done := make(chan error, 1)
	go func() { done <- wait() }()
	select {
	case err := <-done:
		if err == nil && g.failure() != nil {
			return raft.ErrRaftShutdown // the entry is committed, but this failed node may not have applied it
		}
		return err
	case <-g.halted:
		return raft.ErrRaftShutdown
	}
}

// enqueueTimeout limits the wait for Raft to accept an entry.
const enqueueTimeout = 5 * time.Second

// proposal is a request to commit a log entry that does not come from a batch, such as a change of the settings.
type proposal struct {
	kind  state.Kind
	value any // the payload: a string, a value to encode as JSON, or nil for none
	done  chan error
}

// propose asks the proposer to put an entry into the log.
func (g *Group) propose(ctx context.Context, kind state.Kind, value any) error {
	pr := proposal{kind, value, make(chan error, 1)}
	select {
	case g.proposals <- pr:
	case <-ctx.Done():
		return errNoLeader
	}
	select {
	case err := <-pr.done:
		if err == nil || errors.Is(err, errNotApplied) {
			return toAdminError(err)
		}
		return &adminError{Text: "the leadership was lost before the change was committed", Unclear: true}
	case <-ctx.Done():
		return &adminError{Text: "the change was not committed in time", Unclear: true}
	}
}

func (p *proposer) propose(kind state.Kind, value any) (err error) {
	p.g.progress.beginRound()
	defer p.g.progress.endRound()
	var payload []byte
	switch v := value.(type) {
	case nil:
	case string:
		payload = []byte(v)
	default:
		if payload, err = json.Marshal(v); err != nil {
			return err
		}
	}
	p.g.state.Lock()
	now := p.clock.now(p.g.cfg.Keyspace.Latest())
	p.g.state.Unlock()
	err = p.commitEntry(append(p.appendEntryHeader(kind, now, nil), payload...), now)
	if err == nil {
		p.g.deadlines.self.recordProgress() // the waiting batches need the whole decision timeout for their own commit
	}
	if kind == state.ResetAll && err == nil {
		p.loggedTime = 0
		p.clock.reset()
	}
	return err
}
