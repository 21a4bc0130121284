package introspect

import (
	"bytes"
	"context"
	"fmt"
	"sync"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/access/audit"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// This file delays a single node's replies until the changes that they acknowledge are on disk. That applies to
// changes under a billed policy, which the engine reports, and to audited changes, which the barrier marks.
//
// If the disk fails or its sync is overdue, a check keeps its real decision, because an error would make many callers
// fail open. An audited change stays applied, and its reply becomes INDETERMINATE.

// Disk is implemented by persist.Flusher, which documents the method. The Disk bounds each wait.
type Disk interface {
	AfterSync(audited bool, done func(error))
}

// SyncBarrier waits for a Disk. It is safe for concurrent use.
type SyncBarrier struct {
	// Prepare, if not nil, runs before each wait. It stores changes that are still only in memory, and must not
	// wait for the disk.
	Prepare func()

	disk    Disk
	failed  func(cmd int32, reply []byte)
	waiters sync.Pool // holds *waiter
}

// NewSyncBarrier returns a Barrier, and calls MarkAuditedRequests. failed is called for error replies, as in
// command.Executor.
func NewSyncBarrier(table *command.Table, disk Disk, failed func(cmd int32, reply []byte)) *SyncBarrier {
	MarkAuditedRequests(table)
	return &SyncBarrier{disk: disk, failed: failed, waiters: sync.Pool{New: newSyncWaiter}}
}

// MarkAuditedRequests makes the audited store commands of table set store.Request.Audited, also from within
// transactions and scripts. table must not be in use yet.
func MarkAuditedRequests(table *command.Table) {
	for _, cmd := range table.All {
		isCheck := cmd.Policies != nil // ENFORCE is audited for its permissions, but must keep its decision
		if cmd.Store() && audit.May(cmd) && !isCheck {
			markAuditedCalls(cmd)
		}
	}
}

// markAuditedCalls marks each successful call that gets an audit line. That includes a call without effect, such as
// a duplicate GRANT, because it may repeat a change that is not on disk yet.
func markAuditedCalls(cmd *command.Command) {
	run := cmd.Run
	cmd.Run = func(c *command.Ctx) {
		from := len(c.W.B)
		run(c)
		rejected := bytes.HasPrefix(c.W.B[from:], []byte("-"))
		if !rejected && audit.Covers(cmd, c.Args, c.Tx) {
			c.MarkAudited()
		}
	}
}

// PendingSync collects the batches of one caller that share a wait. The zero value is empty.
type PendingSync struct {
	any     bool
	changes []auditedReply
}

// auditedReply locates the reply to an audited change in the caller's output.
type auditedReply struct {
	cmd      int32
	from, to int
}

// Any reports whether there is something to wait for.
func (p *PendingSync) Any() bool { return p.any }

// OnlyBilled reports whether the replies stay as they are, whatever the result of the wait.
func (p *PendingSync) OnlyBilled() bool { return len(p.changes) == 0 }

// Add takes over the wait of a batch that is Unsynced. Its replies begin at b.Out[from].
func (p *PendingSync) Add(b *store.Batch, from int) {
	p.any, b.Unsynced = true, false
	last := len(b.Requests) - 1
	for last >= 0 && !b.Requests[last].Audited {
		last--
	}
	for _, r := range b.Requests[:last+1] {
		to := from + resp.ReplySize(b.Out[from:])
		if r.Audited {
			p.changes = append(p.changes, auditedReply{cmd: r.Cmd, from: from, to: to})
		}
		from = to
	}
}

// Release waits until the changes of p are on disk, empties p, and returns the replies to send. replies is the
// caller's output from the position offset on. ctx applies only if p has an audited change.
func (g *SyncBarrier) Release(ctx context.Context, p *PendingSync, replies []byte, offset int) []byte {
	changes := p.changes
	*p = PendingSync{}
	if len(changes) == 0 {
		g.WaitBilled()
		return replies
	}
	err := g.WaitAudited(ctx)
	if err == nil {
		return replies
	}
	var unsaved resp.Writer
	unsaved.Error(command.ErrIndeterminate(store.Unsaved + err.Error()))
	var out []byte
	copied := 0
	for _, change := range changes {
		from, to := change.from-offset, change.to-offset
		if to > len(replies) { // the session has dropped an oversized reply
			break
		}
		out = append(append(out, replies[copied:from]...), unsaved.B...)
		copied = to
		g.failed(change.cmd, unsaved.B)
	}
	return append(out, replies[copied:]...)
}

// StartSync begins to save audited changes without waiting, for a caller that has other work before Release.
func (g *SyncBarrier) StartSync() { g.disk.AfterSync(true, func(error) {}) }

// Complete is Add and Release for a caller with only one batch.
func (g *SyncBarrier) Complete(b *store.Batch, from int) {
	var p PendingSync
	p.Add(b, from)
	b.Out = g.Release(context.Background(), &p, b.Out, 0)
}

// WaitBilled blocks until all earlier changes are on disk, or the Disk gives up. The caller replies in either case.
func (g *SyncBarrier) WaitBilled() { _ = g.wait(context.Background(), false) }

// AfterBilled is like WaitBilled, but does not block, and calls done instead. done must not block either.
func (g *SyncBarrier) AfterBilled(done func()) { g.afterSync(false, func(error) { done() }) }

// WaitAudited blocks until all earlier changes are on disk, the Disk gives up, or ctx ends. Its error is the end of
// a sentence about the caller's change.
func (g *SyncBarrier) WaitAudited(ctx context.Context) error {
	if err := g.wait(ctx, true); err != nil {
		return fmt.Errorf("could not be saved, so a crash may undo it (check it or repeat it once the disk works): %w", err)
	}
	return nil
}

func (g *SyncBarrier) wait(ctx context.Context, audited bool) error {
	w := g.waiters.Get().(*syncWaiter)
	g.afterSync(audited, w.done)
	select {
	case err := <-w.result:
		g.waiters.Put(w)
		return err
	case <-ctx.Done():
		return ctx.Err() // w is not reused, because the Disk will still call it
	}
}

func (g *SyncBarrier) afterSync(audited bool, done func(error)) {
	if g.Prepare != nil {
		g.Prepare()
	}
	g.disk.AfterSync(audited, done)
}

// syncWaiter receives the result of one call of AfterSync. Waiters are pooled, so that a wait does not allocate.
type syncWaiter struct {
	result chan error
	done   func(error)
}

func newSyncWaiter() any {
	result := make(chan error, 1)
	return &syncWaiter{result: result, done: func(err error) { result <- err }}
}
