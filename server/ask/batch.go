package ask

import (
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/resp"
)

// Batch is a store.Batch that Ask can wait for. Make it with NewBatch, and reuse it.
type Batch struct {
	store.Batch

	// Applied says that something may have been applied that the client would repeat if it heard that this
	// batch was not. So it must not hear that. Ask sets Applied if the batch itself may have been applied.
	Applied bool

	// Modes, if not empty, has the failure modes that the caller chose for the policies of each request.
	// FailDefault leaves the choice to the policy.
	Modes [][]policy.FailMode

	// Fallback says that the caller can try another node. The answer of a failure mode to a request that was not
	// applied then comes in an array, after the text of the CLUSTERDOWN error.
	Fallback bool

	done     chan struct{}
	waiting  bool      // Submit has not waited for done
	answered func()    // see Submit; nil: not submitted
	sent     time.Time // before the first attempt, if requests may be sent again
	start    int       // of its replies in Out

	checks    *checkBatch         // nil: it has no CHECK
	fromCheck []bool              // which requests are the LIMITALL of a CHECK; empty: none
	notes     map[int]failureNote // by request; nil outside outages
}

// failureNote is what the reply to a request does not tell about a failure.
type failureNote uint8

const (
	noteShardLost failureNote = iota + 1 // nothing was charged, and other shards may still decide some of its limits
	noteReplyLost                        // a failure mode has denied it, although it may have been charged
	noteResent                           // it was decided when it was sent again, so it may have met its own receipts
)

// NewBatch makes an empty batch.
func NewBatch() *Batch {
	b := &Batch{done: make(chan struct{}, 1)}
	b.Done = func(*store.Batch) {
		answered := b.answered // the batch may be reused as soon as done has a value
		b.done <- struct{}{}
		if answered != nil {
			answered()
		}
	}
	return b
}

// isQuery reports whether the batch is of this node's HTTP or Envoy front end, and not of a connection.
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

// splitReplies returns the reply to each request of a batch that is Decided or Unknown. They share the memory of Out.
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
		size := check.ReplySize(replies)
		all[i], replies = replies[:size], replies[size:]
	}
	return all
}
