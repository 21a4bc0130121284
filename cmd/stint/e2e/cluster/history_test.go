//go:build unix

package cluster

import (
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// history collects operations. Its methods may be called from any goroutine.
type history struct {
	begun time.Time
	mu    sync.Mutex
	ops   []porcupine.Operation
	count [3]int // by outcome
	wrong []string
}

func newHistory() *history { return &history{begun: time.Now()} }

func (h *history) now() int64 { return int64(time.Since(h.begun)) }

// do makes a call through a node and notes it. What surely did not happen is left
// out: had it happened after all, the others would not fit together. So is a look
// without an answer.
func (h *history) do(client int, w *harness.Conn, c input) (o harness.Outcome) {
	before := h.now()
	replies, o, err := exchange(w, callTimeout, c.command(), []string{"DEBUG", "STAMP"})
	op := porcupine.Operation{ClientId: client, Input: c, Call: before, Return: h.now()}
	var r result
	if o == harness.Decided {
		var ok bool
		if r, ok = c.parse(replies); !ok {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.wrong = append(h.wrong, fmt.Sprintf("%s: unexpected replies %v", describe(c, result{}), replies))
			return o
		}
	}
	if o == harness.Unknown {
		op.Return = math.MaxInt64
	}
	op.Output, op.Metadata = r, meta(w.Addr(), err)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.count[o]++
	if o == harness.NotApplied || (o == harness.Unknown && looks(c)) {
		return o
	}
	h.ops = append(h.ops, op)
	if o == harness.Unknown && takesOnlyALease(c) {
		// Its node sends it again. Clients share lease IDs here, so another may have released the lease in between.
		h.ops = append(h.ops, op)
	}
	return o
}

// takesOnlyALease reports whether every limit of an input has an ID.
func takesOnlyALease(in input) bool {
	if all, ok := in.(limitAll); ok && len(all) == 1 {
		in = all[0]
	}
	c, ok := in.(call)
	return ok && c.verb == take && c.on.kind == leases
}

// looks says whether an input changes nothing, whatever the answer.
func looks(in input) bool {
	c, ok := in.(call)
	return ok && (c.verb == peek || c.verb == exists)
}

func meta(addr string, err error) string {
	if err == nil {
		return addr
	}
	return addr + ": " + err.Error()
}
