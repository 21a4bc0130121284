package tools

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/cmd/stint/internal/render"
	"github.com/stint-dev/stint/engine/store"
)

const (
	pollEvery = 250 * time.Millisecond
	// busyRetryTimeout is how long to retry a request that may have been rejected because another command is
	// running. If that command was killed, the server still treats it as running until 3 s after its last poll.
	busyRetryTimeout = 4 * time.Second
	// unreachableTimeout is how long polling continues while no node reports progress. It allows for many leader
	// elections.
	unreachableTimeout = time.Minute
)

// errInterrupted is returned when SIGINT or SIGTERM ends the polling.
var errInterrupted = errors.New("interrupted")

// rebalancePoller repeats a rebalance or removal request until the server reports that it is done. The shards move
// the slots on their own.
type rebalancePoller struct {
	*operation
	remote   Remote
	remove   int           // ID of the shard to remove, or 0 for a rebalance
	request  []string      // the SHARDS command to repeat
	shards   render.Shards // the shards as listed before the first request
	progress render.Progress

	accepted     bool // the server has accepted the request at least once
	moved, total int64
	reconnects   int // number of reconnect attempts, which selects the next address
}

// runRebalanceOrRemove runs `stint shards rebalance` or `remove`.
func (c *shardsCommand) runRebalanceOrRemove(o *operation, shards render.Shards) error {
	m := &rebalancePoller{operation: o, remote: c.Remote, remove: c.id, shards: shards, request: []string{"SHARDS", "REBALANCE"}}
	again := "stint shards rebalance"
	if c.id != 0 {
		m.request, again = []string{"SHARDS", "REMOVE", strconv.Itoa(c.id)}, fmt.Sprint("stint shards remove ", c.id)
	}
	if c.Lost {
		m.request, again = append(m.request, "LOST"), again+" --lost"
	}
	m.request = append(m.request, "TOKEN", rand.Text())
	m.progress.W = o.W
	if o.json {
		m.progress.W = o.stderr
	}
	m.progress.Terminal = cli.IsTerminal(m.progress.W)

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	defer context.AfterFunc(ctx, stop)() // restore default handling, so that a second signal exits without waiting for the reply
	begun := time.Now()
	err := m.pollUntilDone(ctx)
	m.progress.End()
	_ = m.Conn.Close() // the caller closes only the original connection, which m.reconnect may have replaced
	switch {
	case err != nil && isDefiniteRejection(err) && !m.accepted, errors.Is(err, errStopped):
		return err
	case err != nil:
		return fmt.Errorf("%s. Any planned slot moves continue in the background: %s shows the progress, and stint shards rebalance --stop stops them",
			strings.TrimSuffix(errorTextWithAdvice(err), "."), again+o.Reach)
	}
	took := time.Since(begun).Round(100 * time.Millisecond)
	result := map[string]any{"done": true, "moved_slots": m.total, "seconds": took.Seconds()}
	if c.id != 0 {
		result["removed"] = c.id
	}
	return o.printJSONOrText(result, func() {
		switch {
		case c.id != 0 && !shards.Has(c.id):
			m.progress.Say("Shard %d was removed already.", c.id)
		case c.Lost:
			m.progress.Say("Shard %d is removed, and its slots start empty on the others. Never start its nodes again with their data directories.", c.id)
		case c.id != 0:
			m.progress.Say("Shard %d is removed. Point its clients at the other shards, then stop its nodes and delete their data directories.", c.id)
		case m.total == 0:
			m.progress.Say("The slots are spread evenly: nothing had to move.")
		default:
			m.progress.Say("The slots are spread evenly: %d have moved.", m.total)
		}
	})
}

var errStopped = errors.New("the rebalance or removal was stopped by another command. Slots that have moved stay where they are")

// pollUntilDone polls until the moves are done.
func (m *rebalancePoller) pollUntilDone(ctx context.Context) error {
	resumes := m.shards.Moving()
	lastReply, firstRejection := time.Now(), time.Time{}
	for send := m.callWithLongTimeout; ; send = m.callWithTimeout { // the first request gets more time, because it creates the plan
		r, err := send(m.request...)
		switch f, cause := replyMap(r), errorCause(err); {
		case err == nil:
			if replyInt(f["total"]) > 0 {
				m.moved, m.total = replyInt(f["moved"]), replyInt(f["total"])
			}
			if replyInt(f["done"]) == 1 {
				m.progress.Show(m.total, m.total, "")
				return nil
			}
			if !m.accepted && resumes {
				m.progress.Say("Resuming: these slots were moving already.")
			}
			m.accepted, lastReply, firstRejection = true, time.Now(), time.Time{}
			m.progress.Show(m.moved, m.total, f["stalled"].Text)
		case isDefiniteRejection(err) && cause == store.CauseRebalanceStopped: // polling again would start a new rebalance
			return errStopped
		case isDefiniteRejection(err):
			lastReply = time.Now()
			if firstRejection.IsZero() {
				firstRejection = lastReply
			}
			busy := cause == store.CauseRebalanceBusy || cause == store.CauseShardsBusy
			if (!busy && !m.accepted) || time.Since(firstRejection) > busyRetryTimeout {
				return err
			}
		case time.Since(lastReply) > unreachableTimeout:
			return err
		default:
			m.progress.Show(m.moved, m.total, errorTextWithAdvice(err))
			m.reconnect()
		}
		select {
		case <-ctx.Done():
			return errInterrupted
		case <-time.After(pollEvery):
		}
	}
}

// reconnect connects to the next address, because the current node may be down or partitioned. If the connection
// fails, the next poll fails too.
func (m *rebalancePoller) reconnect() {
	_ = m.Conn.Close() // so that a late reply is not mistaken for the reply to the next request
	addrs := m.reconnectAddrs()
	m.reconnects++
	to := m.remote
	to.Addr = []string{addrs[m.reconnects%len(addrs)]}
	if q, err := to.connect(); err == nil {
		m.respClient = q
	}
}

// reconnectAddrs returns --addr, followed by the client addresses of the shards that are not being removed. If
// --addr uses TLS, only TLS addresses are returned, so that the password is never sent in plaintext.
func (m *rebalancePoller) reconnectAddrs() []string {
	addrs := slices.Clone(m.remote.Addr[:1])
	for _, s := range m.shards {
		for _, n := range s.Nodes {
			i := slices.IndexFunc(n.ClientAddrs, func(addr string) bool {
				return !strings.HasPrefix(addr, "unix:") && (strings.HasPrefix(addr, tlsPrefix) || !strings.HasPrefix(addrs[0], tlsPrefix))
			})
			if i >= 0 && s.ID != int64(m.remove) && n.ClientAddrs[i] != addrs[0] {
				addrs = append(addrs, n.ClientAddrs[i])
			}
		}
	}
	return addrs
}
