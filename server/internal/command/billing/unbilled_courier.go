package billing

import (
	"log/slog"
	"strconv"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/engine/unrecorded"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/resp"
)

// How long the Courier waits between rounds of sending.
const (
	pauseAfterSuccess = 100 * time.Millisecond // at most ten rounds a second, however heavy the traffic
	pauseInOutage     = time.Second
	pauseAfterError   = 30 * time.Second // for errors that an operator must fix, such as NOPERM
)

// maxBatch is the maximum number of deliveries that are sent together.
const maxBatch = 256

// Courier sends a node's counts of unrecorded usage to the store. It uses UNRECORDED ADD, which is routed to a
// leader, shard or upstream like any other command.
type Courier struct {
	Tally   *unrecorded.Tally
	Store   store.Store
	Command int32  // the command index of UNRECORDED ADD
	Source  string // uniquely identifies this process
	Log     *slog.Logger

	// Ready reports whether commands may be sent to the store now.
	Ready func() bool

	sending   sync.Mutex // held during a round, so that no delivery is confirmed twice
	lastError string
}

// Run sends pending counts until stop is closed.
func (c *Courier) Run(stop <-chan struct{}) {
	for added := c.Tally.Added(); ; {
		pause := c.sendPendingCounts()
		if pause == 0 {
			select {
			case <-stop:
				return
			case <-added:
			}
			continue
		}
		select {
		case <-stop:
			return
		case <-time.After(pause):
		}
	}
}

// SendNow sends the pending counts without waiting for Run's next round. It may be called concurrently with Run.
func (c *Courier) SendNow() { c.sendPendingCounts() }

// Finish makes a final attempt after Run has returned, and logs any counts that remain unsent.
func (c *Courier) Finish() {
	if c.sendPendingCounts() == pauseAfterSuccess {
		c.sendPendingCounts() // send the counts that were added while an earlier delivery was unconfirmed
	}
	for name, n := range c.Tally.Pending() {
		c.Log.Warn("the counts of unrecorded usage could not be stored before shutdown, so stint usage may not report them",
			"policy", name, "allowed", n.Allowed, "allowed_units", n.AllowedUnits, "late", n.Late, "late_units", n.LateUnits)
	}
}

// sendPendingCounts sends all pending deliveries. It returns the pause before the next round, or 0 if there was
// nothing to send.
func (c *Courier) sendPendingCounts() (pause time.Duration) {
	c.sending.Lock()
	defer c.sending.Unlock()
	if n := c.Tally.TakeDropped(); n > 0 {
		c.Log.Warn("the queue of unrecorded usage is full, so some counts were dropped and stint usage will not report them", "count", n)
	}
	left := c.Tally.Deliveries()
	if len(left) > 0 && !c.Ready() {
		return pauseInOutage
	}
	for len(left) > 0 {
		sent, wait := c.sendBatch(left[:min(len(left), maxBatch)])
		if sent == 0 {
			return pauseInOutage
		}
		left, pause = left[sent:], max(pause, wait)
	}
	return pause
}

// sendBatch sends deliveries as one batch, and returns how many got a reply. The store may run only a prefix of the
// batch.
func (c *Courier) sendBatch(deliveries []unrecorded.Delivery) (sent int, pause time.Duration) {
	done := make(chan struct{}, 1)
	b := store.Batch{Done: func(*store.Batch) { done <- struct{}{} }}
	b.DefersSync = true // a reply that depends on the counts waits for the disk after SendNow
	for _, d := range deliveries {
		b.Requests = append(b.Requests, store.Request{Args: c.encode(d), Cmd: c.Command, DB: d.DB, Proto: resp.RESP2})
	}
	if !c.Store.Run(&b) {
		<-done
	}
	if b.Outcome != store.Decided {
		return 0, pauseInOutage
	}
	pause = pauseAfterSuccess
	replies := b.Out
	for _, d := range deliveries[:len(b.Requests)] {
		size := resp.ReplySize(replies)
		reply := replies[:size]
		replies = replies[size:]
		line, failed := resp.ErrorOf(reply)
		switch {
		case !failed:
			c.Tally.Confirm(d.Bucket)
		case check.OutcomeOf(reply) != store.Decided:
			pause = max(pause, pauseInOutage)
		default:
			pause = pauseAfterError
			c.logError(string(line))
		}
	}
	return len(b.Requests), pause
}

func (c *Courier) logError(line string) {
	if line != c.lastError {
		c.Log.Warn("the counts of unrecorded usage are not stored yet; trying again", "error", line)
	}
	c.lastError = line
}

func (c *Courier) encode(d unrecorded.Delivery) [][]byte {
	args := [][]byte{[]byte("UNRECORDED"), []byte("ADD"), []byte(d.Policy), []byte(c.Source)}
	args = append(args, strconv.AppendInt(nil, d.Seq, 10), strconv.AppendInt(nil, d.At/1e6, 10))
	for _, n := range d.Fields() {
		args = append(args, strconv.AppendInt(nil, min(*n, limit.MaxUnits), 10))
	}
	return args
}
