package dispatch

import (
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// Batch is a store.Batch that Ask can wait for. Make it with NewBatch, and reuse it.
type Batch struct {
	store.Batch

	// Applied means that some of the client's commands may already have taken effect. The client must then not be
	// told that this batch was not applied, because it would resend those commands too. Ask sets Applied if the
	// batch itself may have been applied.
	Applied bool

	// Modes, if not empty, has the failure modes that the caller chose for the policies of each request.
	// FailDefault leaves the choice to the policy.
	Modes [][]policy.FailMode

	// Fallback means that the caller can try another node. If a request was not applied, the failure mode's reply
	// is then wrapped in an array whose first element is the text of the CLUSTERDOWN error.
	Fallback bool

	done     chan struct{}
	waiting  bool      // Submit enqueued the batch, so Await must receive from b.done
	answered func()    // the callback passed to Submit; nil if Submit was not used
	sent     time.Time // when the first attempt began; set only if requests may be resent
	start    int       // offset in Out of this batch's first reply

	checks    *checkBatch         // nil if the batch has no CHECK
	fromCheck []bool              // marks the requests that were rewritten from CHECK to LIMITALL; empty if there are none
	notes     map[int]failureNote // keyed by request index; nil until a failure is noted
}

// failureNote records a detail about a request's failure that cannot be seen from its reply.
type failureNote uint8

const (
	noteShardLost failureNote = iota + 1 // a shard is down; nothing was charged, and other shards may still decide some of the request's limits
	noteReplyLost                        // a failure mode or a retry denied the request, but the store may have charged it, or may yet
	noteResent                           // a retry has not denied the request, and may have found the receipts of the first attempt
)

// NewBatch makes an empty batch.
func NewBatch() *Batch {
	b := &Batch{done: make(chan struct{}, 1)}
	b.Done = func(*store.Batch) {
		answered := b.answered // read first, because the batch may be reused right after the send on b.done
		b.done <- struct{}{}
		if answered != nil {
			answered()
		}
	}
	return b
}

// isQuery reports whether the batch belongs to a [query], which decides HTTP and Envoy checks. It is false for the
// pipeline of a RESP connection.
func (b *Batch) isQuery() bool { return len(b.Modes) > 0 }

func (b *Batch) isFromCheck(i int) bool { return i < len(b.fromCheck) && b.fromCheck[i] }

func (b *Batch) callerFailureModes(i int) []policy.FailMode {
	if i < len(b.Modes) {
		return b.Modes[i]
	}
	return nil
}

func (b *Batch) noteFailure(i int, note failureNote) {
	if b.notes == nil {
		b.notes = map[int]failureNote{}
	}
	b.notes[i] = note
}

// splitReplies returns the reply to each request of a batch that is Decided or Unknown. The returned slices alias
// b.Out.
func (b *Batch) splitReplies() [][]byte {
	if b.Outcome == store.Unknown {
		var w resp.Writer
		w.Error(command.ErrIndeterminate(b.Why))
		return slices.Repeat([][]byte{w.B}, len(b.Requests))
	}
	return splitReplies(b.Out[b.start:], len(b.Requests))
}

func splitReplies(replies []byte, n int) [][]byte {
	all := make([][]byte, n)
	for i := range all {
		size := resp.ReplySize(replies)
		all[i], replies = replies[:size], replies[size:]
	}
	return all
}
