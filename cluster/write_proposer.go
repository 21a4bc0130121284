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

// proposer decides batches while this node leads. One goroutine uses it. It has one entry in flight, and the
// next batches collect meanwhile. So entries grow with the load, and no batch waits just to fill one.
type proposer struct {
	g       *Group
	term    uint64
	n       uint64 // number of the last entry of this term that was applied
	clock   *leaderClock
	overlay *engine.Overlay

	scripts     state.ScriptEdit // committed together with the overlay
	scriptsFull bool             // that was logged

	logged int64     // latest time in the log, unix ns: the next leader does not start before it
	taken  []*ticket // from the queue
	ran    []*ticket // and not answered yet
	fair   scheduler
	room   int // bytes of effects that are enough for the next entry: see resize

	slots []uint16                   // memory for admit
	track func(db uint8, key []byte) // is told of written keys; nil: no slots are about to move
}

// errDeposed ends a leadership before Raft reports its end.
var errDeposed = errors.New("the leadership is over")

// serve decides until the leadership ends or the outcome of an entry is unknown.
func (p *proposer) serve(ctx context.Context) error {
	g := p.g
	for {
		select {
		case step := <-g.steps: // before other work, because requests may be paused for it
			if err := p.serveStep(ctx, step); err != nil {
				return err
			}
		default:
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case resume := <-g.pauses:
			select {
			case <-resume:
			case <-ctx.Done():
			}
		case pr := <-g.proposals:
			err := p.propose(pr.kind, pr.value)
			if err == nil && pr.kind == state.SetSettings {
				err = p.recordLoss(ctx)
			}
			pr.done <- err
			if err != nil {
				return err
			}
		case step := <-g.steps:
			if err := p.serveStep(ctx, step); err != nil {
				return err
			}
		case <-g.work:
			p.taken = slices.DeleteFunc(g.takeWaiting(p.taken[:0]), func(t *ticket) bool {
				t.waitFor(&g.deadlines.self)
				if t.slow {
					g.readers.Go(func() { g.read(t) })
				}
				return t.slow
			})
			if len(p.taken) == 0 {
				continue
			}
			first, later := p.fair.order(p.taken)
			rest, err := p.runRound(ctx, first)
			g.putBack(slices.Concat(rest, later))
			if err != nil {
				return err
			}
		}
	}
}

// runRound runs tickets in order, commits their effects or confirms the leadership, and answers them. It returns
// those that it did not reach, and those that were certainly not applied, for the next round.
func (p *proposer) runRound(ctx context.Context, tasks []*ticket) (rest []*ticket, err error) {
	g := p.g
	g.progress.beginRound()
	defer g.progress.endRound()
	begun := time.Now()
	data, now, rest := p.runOnOverlay(tasks)
	defer func() {
		clear(p.ran)
		p.ran = p.ran[:0]
	}()
	g.count.add(&g.count.Batches, len(p.ran))
	switch {
	case data != nil && g.bugs.breaksCommits():
		err = p.commitWithBug(data, now)
	case data != nil:
		ran := time.Now()
		err = p.commitEntry(data, now)
		p.resize(len(data), time.Since(ran))
	case now > p.logged+timeLag:
		// The next leader must not decide before what was answered here.
		err = p.commitEntry(p.entry(state.Effects, now, nil), now)
	default:
		if !g.confirm(ctx, p.term, begun) {
			err = errDeposed
		}
		g.count.add(&g.count.Confirmed, 1)
	}
	switch {
	case err == nil:
		g.deadlines.self.noteProgress()
		p.overlay.AddCounts()
		for _, t := range p.ran {
			g.completeTicket(t, pending, store.Decided, noReason)
		}
		p.overlay.RunAfter()
		if g.calls != nil && p.overlay.ChangesPolicies() {
			// A node that restarts alone knows an entry to be committed only by the next one: see replay.
			err = p.commitEntry(p.entry(state.Effects, now, nil), now)
		}
	default:
		again := make([]*ticket, 0, len(p.ran)+len(rest))
		for _, t := range p.ran {
			if t.effects && !errors.Is(err, errNotApplied) {
				g.giveUp(t, whyDeposed)
			} else if t.undo() {
				again = append(again, t)
			}
		}
		rest = append(again, rest...)
	}
	return rest, err
}

// runOnOverlay runs tickets on the overlay, all at the same time of the clock, until their effects fill an entry or
// runTime is over. Afterwards p.ran has the tickets that were run, rest the others, and data the entry, or
// nil if there are no effects.
func (p *proposer) runOnOverlay(tasks []*ticket) (data []byte, now int64, rest []*ticket) {
	g := p.g
	g.state.Lock()
	defer g.state.Unlock()
	g.deadlines.self.executing.Store(true)
	defer g.deadlines.self.executing.Store(false)
	now = p.clock.now(g.cfg.Keyspace.Latest())
	shard := g.state.Shard()
	p.overlay.Level, p.overlay.LevelUnsure = g.writeLevel(shard)
	p.overlay.KeyLevel = g.state.Level()
	for again := true; again; {
		again = false
		tx := p.overlay.Begin(now)
		now = tx.Now()
		tx.Confine(shard.Ownership())
		p.scripts = g.state.EditScripts()
		rest = nil
		begun := g.cfg.Now()
		end := begun.Add(runTime)
		for i, t := range tasks {
			if p.full(tx) || (i > 0 && !begun.Before(end)) {
				rest = tasks[i:]
				break
			}
			if t == nil || (t.state.Load() != running && !t.claim()) {
				continue // its time was over
			}
			if shard != nil {
				if why := g.cutAtForeignSlot(shard, t, &p.slots); why != noReason {
					g.completeTicket(t, running, store.NotApplied, why)
					tasks[i] = nil
					continue
				}
			}
			writes, decisions := p.writes(), p.overlay.Decisions()
			p.overlay.MaxSize = maxEntryBytes - p.scripts.Size()
			if !g.runOne(tx, t, end, p) {
				// Nobody knows what a command has changed before it panicked. So the overlay is dropped, and
				// the others run again.
				g.completeTicket(t, running, store.NotApplied, whyPanic)
				tasks[i] = nil
				again = true
				break
			}
			t.effects = p.writes() != writes
			if !t.effects && p.overlay.Decisions() > decisions {
				g.denials.expect(t.batch, &p.slots)
			}
			ended := g.cfg.Now()
			if p.fair.ran(t, ended.Sub(begun)) {
				g.deadlines.self.noteProgress() // the others still have their whole time for the commit
			}
			begun = ended
		}
	}
	for _, t := range tasks[:len(tasks)-len(rest)] {
		if t != nil && t.state.CompareAndSwap(running, pending) {
			p.ran = append(p.ran, t)
		}
	}
	rest = slices.DeleteFunc(rest, func(t *ticket) bool { return t == nil })
	for _, t := range rest {
		if t.state.Load() == running {
			t.undo()
		}
	}
	if p.track != nil {
		p.overlay.EachWritten(p.track)
	}
	if shard != nil && shard.First() {
		if change := p.catalogChange(); change != nil {
			return p.overlay.Append(p.shardEntry(&state.ShardEdit{Change: change}, now)), now, rest
		}
	}
	if p.scripts.Writes > 0 {
		return p.overlay.Append(p.scripts.Append(p.entry(state.WithScripts, now, nil))), now, rest
	}
	if p.overlay.Writes() == 0 {
		return nil, now, rest
	}
	return p.overlay.Append(p.entry(state.Effects, now, make([]byte, 0, p.overlay.Size()+64))), now, rest
}

// writes counts the changes of this round.
func (p *proposer) writes() uint64 { return p.overlay.Writes() + uint64(p.scripts.Writes) }

// entry appends the head of the next entry.
func (p *proposer) entry(kind state.Kind, now int64, dst []byte) []byte {
	return state.AppendEntry(dst, kind, p.term, p.n+1, now)
}

// runOne runs the requests of a batch until the time end, or until it has enough replies or effects. If the
// batch is Atomic, it runs all of them. p is nil if the batch only reads. It returns false if a command
// has panicked.
func (g *Group) runOne(tx *engine.Tx, t *ticket, end time.Time, p *proposer) (ok bool) {
	b := t.batch
	b.Out, t.ran = b.Out[:t.before], 0
	tx.Prepare(b.Prepare)
	defer func() {
		if v := recover(); v != nil {
			g.log.Error("a command has panicked: this is a fault of the program; its connection gets an error", "panic", v, "stack", string(debug.Stack()))
			b.Out = b.Out[:t.before]
		}
	}()
	if t.run != nil {
		t.run(tx)
		return true
	}
	for more := len(b.Requests) > 0; more; {
		step, ran := nextStep(b.Requests[t.ran:]), 1
		switch {
		case step[0].Cmd == scriptCmd:
			b.Out = p.runScriptOp(step[0].Args, b.Out)
		case step[0].Atomic && t.ran > 0 && !b.Atomic:
			b.Out, ran = p.runBehind(tx, step, b.Out)
		default:
			b.Out, ran = g.cfg.Executor.Execute(tx, step, b.Out)
		}
		t.ran += ran
		full := ran == 0 || (p != nil && p.full(tx))
		more = t.ran < len(b.Requests) && (b.Atomic || (!full && len(b.Out)-t.before < store.ReplyBytes && g.cfg.Now().Before(end)))
	}
	g.count.add(&g.count.Commands, t.ran)
	return true
}

// runBehind runs a script or transaction that is not the first request of its batch. If sharing the entry would
// change its result, it is undone and ran is 0, so that it begins the connection's next batch: when it does not fit
// the rest of the entry, or when it has walked the keyspace, as KEYS does, and so missed the writes before it.
func (p *proposer) runBehind(tx *engine.Tx, request []store.Request, out []byte) (reply []byte, ran int) {
	o := p.overlay
	most, walks, clean := o.MaxSize, o.Walks(), o.Writes() == 0
	o.MaxSize = o.Size() + maxEntryBytes
	kept := tx.Savepoint(func() bool {
		reply, ran = p.g.cfg.Executor.Execute(tx, request, out)
		return o.Size() <= most && (clean || o.Walks() == walks)
	})
	o.MaxSize = most
	if !kept {
		return out, 0
	}
	return reply, ran
}

// errNotApplied means that an entry was certainly not applied and never will be.
var errNotApplied = errors.New("the entry was not applied")

// isNotApplied reports whether an error, perhaps from Raft, means the same as errNotApplied.
func isNotApplied(err error) bool {
	return errors.Is(err, errNotApplied) || errors.Is(err, raft.ErrNotLeader) ||
		errors.Is(err, raft.ErrLeadershipTransferInProgress) || errors.Is(err, raft.ErrEnqueueTimeout)
}

// commitEntry proposes an entry and waits until this node has applied it. After an error other than errNotApplied,
// nobody knows whether it was applied or will be.
func (p *proposer) commitEntry(data []byte, now int64) error {
	g := p.g
	// Go runs first the goroutine that was made runnable last. If that were await's, Raft would queue behind the
	// connections that the last round has answered.
	var f raft.ApplyFuture
	if err := g.awaitCall(func() error { f = g.raft.Apply(data, enqueueTimeout); return f.Error() }); isNotApplied(err) {
		return errNotApplied
	} else if err != nil {
		return err
	}
	if _, refused := f.Response().(state.Fenced); refused {
		return errNotApplied
	}
	p.n++
	p.logged = max(p.logged, now)
	g.count.add(&g.count.Entries, 1)
	g.count.add(&g.count.EntryBytes, len(data))
	return nil
}

// await waits for a future of Raft, but not forever, because some never end after Raft has stopped.
func (g *Group) await(f raft.Future) error { return g.awaitCall(f.Error) }

func (g *Group) awaitCall(wait func() error) error {
	done := make(chan error, 1)
	go func() { done <- wait() }()
	select {
	case err := <-done:
		if err == nil && g.failure() != nil {
			return raft.ErrRaftShutdown // committed, but perhaps not applied here
		}
		return err
	case <-g.halted:
		return raft.ErrRaftShutdown
	}
}

// enqueueTimeout limits the wait for Raft to accept an entry.
const enqueueTimeout = 5 * time.Second

// proposal is an entry that does not come from a batch.
type proposal struct {
	kind  state.Kind
	value any // a string, or a value to encode as JSON; nil: nothing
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
			return outcome(err)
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
	err = p.commitEntry(append(p.entry(kind, now, nil), payload...), now)
	if kind == state.ResetAll && err == nil {
		p.logged = 0
		p.clock.reset()
	}
	return err
}
