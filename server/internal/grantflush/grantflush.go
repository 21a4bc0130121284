// Package grantflush makes GRANT wait for a flush on a server with a state file. The reply to GRANT acknowledges a
// payment that will not be sent again, so the grant must survive a power loss and a full disk.
package grantflush

import (
	"bytes"
	"slices"
	"sync"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/resp"
)

// Flusher is implemented by persist.Flusher, which documents the methods.
type Flusher interface {
	NoteGrant()
	SaveGrants() error
}

// Barrier delays the reply to a GRANT until the grant is on disk. A nil Barrier delays nothing.
type Barrier struct {
	flusher Flusher
	grant   int32 // the command index of GRANT
	failed  func(cmd int32, reply []byte)

	// deciding prevents a duplicate GRANT from running between the original GRANT and its NoteGrant call. It is
	// locked before any stripe, and is not held during a flush.
	deciding sync.Mutex
}

// New wraps the GRANT handler in table to notify flusher, including from transactions and scripts. table must not
// be in use yet. failed is called for error replies, as in command.Executor.
func New(table *command.Table, flusher Flusher, failed func(cmd int32, reply []byte)) *Barrier {
	grant := table.Named([]byte("grant"))
	run := grant.Run
	grant.Run = func(c *command.Ctx) {
		from := len(c.W.B)
		run(c)
		reply := check.NewReader(c.W.B[from:])
		if added, err := reply.Number(); err == nil && added == 1 {
			// Notify twice, because a transaction commits only after this handler returns. The first call covers a
			// duplicate GRANT that runs right after the commit. The second call is needed because a flush that
			// starts before the commit would miss the grant.
			flusher.NoteGrant()
			c.Tx.After(flusher.NoteGrant)
		}
	}
	return &Barrier{flusher: flusher, grant: grant.Index(), failed: failed}
}

// Holds reports whether requests include a GRANT, in which case the batch must go through Run.
func (g *Barrier) Holds(requests []store.Request) bool {
	return g != nil && slices.ContainsFunc(requests, func(r store.Request) bool { return r.Cmd == g.grant })
}

// Run calls decide, which must append a reply for each request in b, and then waits until the batch's grants are on
// disk. If the flush fails, only the GRANT replies are replaced with errors. Run must not be called on an event
// loop.
func (g *Barrier) Run(b *store.Batch, decide func() store.Outcome) store.Outcome {
	from := len(b.Out)
	outcome := g.decideUnderLock(decide)
	replies := bytes.Clone(b.Out[from:])
	save := sync.OnceValue(g.flusher.SaveGrants)
	w := resp.Writer{B: b.Out[:from]}
	for i := 0; i < len(b.Requests) && len(replies) > 0; i++ {
		reply := replies[:check.ReplySize(replies)]
		replies = replies[len(reply):]
		_, rejected := check.ErrorOf(reply)
		if b.Requests[i].Cmd != g.grant || rejected || save() == nil {
			w.B = append(w.B, reply...)
			continue
		}
		before := len(w.B)
		w.Error(unsavedGrantError(save()))
		g.failed(g.grant, w.B[before:])
		outcome = store.Unknown
	}
	b.Out = w.B
	return outcome
}

func (g *Barrier) decideUnderLock(decide func() store.Outcome) store.Outcome {
	g.deciding.Lock()
	defer g.deciding.Unlock()
	return decide()
}

// unsavedGrantError returns the reply for a grant that could not be flushed. Without the store.SomeKeys marker,
// clients would drop the connection, which would delay their checks.
func unsavedGrantError(cause error) string {
	return command.ErrIndeterminate(store.SomeKeys + "the grant may have counted, but could not be saved, so send it again with the same ID: " + cause.Error())
}
