package session

import (
	"bytes"
	"cmp"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/check"
)

// With Raft every batch waits for a commit. So neighbouring scripts, transactions and plain commands of a pipeline
// form one shared batch. Planning it changes nothing in the session, because the store may run only its beginning.
type sharedBatch struct {
	requests []store.Request
	spans    []int    // commands of the pipeline for each request: more than one for MULTI … EXEC
	execArgs [][]byte // of all EXECs
	exec     command.Transaction
	replies  []byte
}

// maxSharedBatchBytes bounds a shared batch, in bytes. It is far below the bounds of a transaction and of a forwarded batch,
// so a command that could exceed those runs alone.
const maxSharedBatchBytes = 1 << 20

// reset drops what belongs to a client.
func (b *sharedBatch) reset() {
	clear(b.requests)
	clear(b.execArgs)
	b.exec.Reset()
	b.requests, b.spans, b.execArgs = b.requests[:0], b.spans[:0], b.execArgs[:0]
	if cap(b.replies) > 4*store.ReplyBytes {
		b.replies = nil
	}
}

// isBatchable reports whether an item can be a part of any batch.
func (s *Session) isBatchable(item *store.Request) bool {
	return s.isStoreCommand(item) && s.commandAt(item.Cmd).Flags&(command.Slow|command.Atomic) == 0
}

func (s *Session) isStoreCommand(item *store.Request) bool {
	return item.Cmd != rejectedCmd && s.commandAt(item.Cmd).Store() && s.commandAt(item.Cmd).Group != "transactions"
}

func (s *Session) isCommandNamed(item *store.Request, name string) bool {
	return item.Cmd != rejectedCmd && s.commandAt(item.Cmd).FullName() == name
}

// countItemsInNextRequest returns how many items at the beginning form one request of a shared batch, or 0. A transaction must
// have arrived whole, and have only commands on keys that need no audit line.
func (s *Session) countItemsInNextRequest(items []store.Request) int {
	if s.isStoreCommand(&items[0]) && s.commandAt(items[0].Cmd).Flags&command.Slow == 0 {
		return 1
	}
	if !s.isCommandNamed(&items[0], "multi") || (s.tx != nil && len(s.tx.watched) > 0) {
		return 0
	}
	n := 1
	for n < len(items) && s.isStoreCommand(&items[n]) && !s.mayNeedAudit(items[n].Cmd) && !s.isCommandNamed(&items[n], "check") {
		n++
	}
	if n == len(items) || !s.isCommandNamed(&items[n], "exec") {
		return 0
	}
	return n + 1
}

// planSharedBatch fills w.shared from items, the next commands, and reports whether that saves a commit.
func (s *Session) planSharedBatch(w *pipelineWork, items []store.Request) bool {
	if !s.server.Scripts.Replicated() || (s.tx != nil && s.tx.open) {
		return false
	}
	plain := 0
	for plain < len(items) && s.isBatchable(&items[plain]) {
		plain++
	}
	if plain == len(items) || s.countItemsInNextRequest(items[plain:]) == 0 {
		return false
	}
	b, bytesLeft := &w.shared, maxSharedBatchBytes
	prepare := func(r store.Request) store.Request {
		cmd := s.commandAt(r.Cmd)
		r.DB, r.Proto, r.Atomic = s.conn.DB, s.conn.Proto, cmd.Flags&command.Atomic != 0
		r.Caller = s.callerFor(cmd)
		if cmd.Group == "scripts" {
			s.server.Scripts.WithText(&r)
		}
		bytesLeft -= argsSize(r.Args, 64)
		return r
	}
	for len(items) > 0 {
		n := s.countItemsInNextRequest(items)
		if n == 0 {
			break
		}
		r := prepare(items[n-1])
		if n > 1 {
			// All transactions append to b.exec, whose first word is EXEC.
			from, first := len(b.exec.Args()), len(b.execArgs)
			for _, q := range items[1 : n-1] {
				q = prepare(q)
				if bytesLeft >= 0 {
					b.exec.Queued(q.DB, q.Proto, q.Args, q.Cmd)
					r.Caller = cmp.Or(r.Caller, q.Caller)
				}
			}
			all := b.exec.Args()
			b.execArgs = append(append(b.execArgs, all[0]), all[from:]...)
			r.Args = b.execArgs[first:]
		}
		if bytesLeft < 0 {
			break
		}
		b.requests, b.spans, items = append(b.requests, r), append(b.spans, n), items[n:]
	}
	if len(b.requests) <= max(plain, 1) {
		b.reset()
		return false
	}
	return true
}

// runSharedBatch runs w.shared, advances w.next, and puts the replies to MULTI and queued commands among the store's.
func (s *Session) runSharedBatch(w *pipelineWork, out []byte) ([]byte, error) {
	b := &w.shared
	defer b.reset()
	replies, ran := s.runBatch(w, b.requests, b.replies[:0])
	b.replies = replies
	down := false
	for i, span := range b.spans[:ran] {
		for j := range span - 1 {
			switch {
			case down:
				out = appendError(out, s.pipe.downError)
			case j == 0:
				out = append(out, "+OK\r\n"...)
			default:
				out = append(out, "+QUEUED\r\n"...)
			}
		}
		w.next += span
		size := len(replies) // the last reply is truncated if it is too large
		if i < ran-1 {
			size = check.ReplySize(replies)
		}
		if s.maxOutput > 0 && size > s.maxOutput {
			return out, &replyTooLargeError{s.commandAt(b.requests[i].Cmd).FullName(), size, s.maxOutput}
		}
		down = s.pipe.downError != "" && bytes.HasPrefix(replies, []byte("-CLUSTERDOWN"))
		out, replies = append(out, replies[:size]...), replies[size:]
	}
	return out, nil
}
