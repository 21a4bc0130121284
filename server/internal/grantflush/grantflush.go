// Package grantflush makes GRANT wait for a flush on a server with a state file. Its reply acknowledges a payment, which
// nobody sends again, so it must survive a power loss and a full disk.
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

// Flusher is a persist.Flusher, which documents the methods.
type Flusher interface {
	NoteGrant()
	SaveGrants() error
}

// Barrier holds back the replies to grants until they are on disk. Under a nil Barrier nothing waits.
type Barrier struct {
	flusher Flusher
	grant   int32 // the index of the command
	failed  func(cmd int32, reply []byte)

	// deciding keeps a repeat from running between its grant and the note of that. It is taken before any stripe, and is
	// not held during a flush.
	deciding sync.Mutex
}

// New makes GRANT in a table that is not in use yet report to the flusher, also from transactions and scripts. failed is
// that of command.Executor.
func New(table *command.Table, flusher Flusher, failed func(cmd int32, reply []byte)) *Barrier {
	grant := table.Named([]byte("grant"))
	run := grant.Run
	grant.Run = func(c *command.Ctx) {
		from := len(c.W.B)
		run(c)
		reply := check.NewReader(c.W.B[from:])
		if added, err := reply.Number(); err == nil && added == 1 {
			// A transaction commits later. A repeat may run right after that, and a flush may begin before it.
			flusher.NoteGrant()
			c.Tx.After(flusher.NoteGrant)
		}
	}
	return &Barrier{flusher: flusher, grant: grant.Index(), failed: failed}
}

// Holds reports whether the requests have a grant, so that their batch must go through Run.
func (g *Barrier) Holds(requests []store.Request) bool {
	return g != nil && slices.ContainsFunc(requests, func(r store.Request) bool { return r.Cmd == g.grant })
}

// Run calls decide, which appends a reply to each request of the batch, and then waits until its grants are on disk. If that
// fails, their replies become errors, and the others stay. It must not run on an event loop.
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

// unsavedGrantError has store.SomeKeys, because clients would otherwise give up the connection and delay their checks.
func unsavedGrantError(cause error) string {
	return command.ErrIndeterminate(store.SomeKeys + "the grant may have counted, but could not be saved, so send it again with the same ID: " + cause.Error())
}
