package session

import (
	"bytes"
	"cmp"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// sharedBatch combines consecutive scripts, transactions and plain commands of a pipeline into one batch, because
// under Raft every batch waits for a commit. Building it does not change the session, because the store may run
// only a prefix of the batch.
type sharedBatch struct {
	requests []store.Request
	spans    []int    // number of pipeline commands in each request: more than one for MULTI … EXEC
	execArgs [][]byte // the arguments of all EXEC requests
	exec     command.Transaction
	replies  []byte
}

// maxSharedBatchBytes is the maximum size of a shared batch. It is far below the size limits for transactions and
// forwarded batches, so a command that could exceed either limit runs alone.
const maxSharedBatchBytes = 1 << 20

// reset empties the batch and drops its references to client data.
func (b *sharedBatch) reset() {
	clear(b.requests)
	clear(b.execArgs)
	b.exec.Reset()
	b.requests, b.spans, b.execArgs = b.requests[:0], b.spans[:0], b.execArgs[:0]
	if cap(b.replies) > 4*store.ReplyBytes {
		b.replies = nil
	}
}

// isBatchable reports whether item is a store command that is neither Slow nor Atomic, and so can join any batch.
func (s *Session) isBatchable(item *store.Request) bool {
	return s.isStoreCommand(item) && s.commandAt(item.Cmd).Flags&(command.Slow|command.Atomic) == 0
}

func (s *Session) isStoreCommand(item *store.Request) bool {
	return item.Cmd != rejectedCmd && s.commandAt(item.Cmd).Store() && s.commandAt(item.Cmd).Group != "transactions"
}

func (s *Session) isCommandNamed(item *store.Request, name string) bool {
	return item.Cmd != rejectedCmd && s.commandAt(item.Cmd).FullName() == name
}

// countItemsInNextRequest returns how many leading items form one request of a shared batch, or 0 if the first item
// cannot join the batch. A transaction can join only if it is complete, watches no keys, and consists of store
// commands. None of them may be CHECK or an auditable command.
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

// planSharedBatch fills w.shared from the upcoming items, and reports whether sharing a batch saves a Raft commit.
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
	admitted := len(items)
	for len(items) > 0 {
		n := s.countItemsInNextRequest(items)
		if n == 0 {
			break
		}
		r := prepare(items[n-1])
		if n > 1 {
			// b.exec accumulates the args of all transactions in the batch. This request gets the leading EXEC,
			// followed by the args added below.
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
	if len(items) > 0 {
		// Leave the beginning of an unfinished key run to the next batch. Each of its commands is one request.
		planned := admitted - len(items)
		start, _ := s.findKeyRun(w, planned)
		kept := len(b.requests) - (planned - max(start, 0))
		clear(b.requests[kept:])
		b.requests, b.spans = b.requests[:kept], b.spans[:kept]
	}
	if len(b.requests) <= max(plain, 1) {
		b.reset()
		return false
	}
	return true
}

// runSharedBatch runs w.shared and advances w.next. It interleaves the store's replies with the OK and QUEUED
// replies for MULTI and queued commands.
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
		size := len(replies) // do not parse the last reply for its size: an oversized reply may be truncated
		if i < ran-1 {
			size = resp.ReplySize(replies)
		}
		if s.maxOutput > 0 && size > s.maxOutput {
			return out, &replyTooLargeError{s.commandAt(b.requests[i].Cmd).FullName(), size, s.maxOutput}
		}
		down = s.pipe.downError != "" && bytes.HasPrefix(replies, []byte("-CLUSTERDOWN"))
		out, replies = append(out, replies[:size]...), replies[size:]
	}
	return out, nil
}
