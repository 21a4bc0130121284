package tools

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/render"
	"github.com/stint-dev/stint/engine/store"
)

const (
	pollEvery = 250 * time.Millisecond
	// takeOver is how long a refusal must last if another command may be running. The server keeps others out for 3 s after the
	// last poll of a command that was killed.
	takeOver = 4 * time.Second
	// giveUp is how long no node may report progress. That is many elections.
	giveUp = time.Minute
)

// errInterrupted is the error after a signal.
var errInterrupted = errors.New("interrupted")

// mover asks for a rebalance or a removal, again and again until it is done. The shards do the work by themselves.
type mover struct {
	*operation
	remote   Remote
	remove   int           // the ID of the shard; 0: none
	words    []string      // the request
	shards   render.Shards // before the request
	progress render.Progress

	accepted     bool // the server has a plan for this request, or had one
	moved, total int64
	turn         int // counts the attempts to connect again
}

// move runs `stint shards rebalance` or `remove`.
func (c *shardsCommand) move(o *operation, shards render.Shards) error {
	m := &mover{operation: o, remote: c.Remote, remove: c.id, shards: shards, words: []string{"SHARDS", "REBALANCE"}}
	again := "stint shards rebalance"
	if c.id != 0 {
		m.words, again = []string{"SHARDS", "REMOVE", strconv.Itoa(c.id)}, fmt.Sprint("stint shards remove ", c.id)
	}
	if c.Lost {
		m.words, again = append(m.words, "LOST"), again+" --lost"
	}
	m.words = append(m.words, "TOKEN", rand.Text())
	m.progress.W = o.W
	if o.json {
		m.progress.W = o.stderr
	}
	m.progress.Terminal = isTerminal(m.progress.W)

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	defer context.AfterFunc(ctx, stop)() // a second signal does not wait for the reply
	begun := time.Now()
	err := m.watch(ctx)
	m.progress.End()
	_ = m.nc.Close() // it may be a new one
	switch {
	case err != nil && isRefusal(err) && !m.accepted, errors.Is(err, errStopped):
		return err
	case err != nil:
		return fmt.Errorf("%s. Slots that were to move go on moving: %s shows the rest, and stint shards rebalance --stop ends it",
			strings.TrimSuffix(advised(err), "."), again+o.Reach)
	}
	took := time.Since(begun).Round(100 * time.Millisecond)
	result := map[string]any{"done": true, "moved_slots": m.total, "seconds": took.Seconds()}
	if c.id != 0 {
		result["removed"] = c.id
	}
	return o.write(result, func() {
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

var errStopped = errors.New("somebody has stopped it. Slots that have moved stay where they are")

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// watch polls until the moves are done.
func (m *mover) watch(ctx context.Context) error {
	resumes := m.shards.Moving()
	answered, refused := time.Now(), time.Time{}
	for ask := m.change; ; ask = m.one { // the first request makes the plan
		r, err := ask(m.words...)
		switch f, cause := fields(r), causeOf(err); {
		case err == nil:
			if integer(f["total"]) > 0 {
				m.moved, m.total = integer(f["moved"]), integer(f["total"])
			}
			if integer(f["done"]) == 1 {
				m.progress.Show(m.total, m.total, "")
				return nil
			}
			if !m.accepted && resumes {
				m.progress.Say("Resuming: these slots were moving already.")
			}
			m.accepted, answered, refused = true, time.Now(), time.Time{}
			m.progress.Show(m.moved, m.total, f["stalled"].Text)
		case isRefusal(err) && cause == store.CauseRebalanceStopped: // asking again would begin a new one
			return errStopped
		case isRefusal(err):
			answered = time.Now()
			if refused.IsZero() {
				refused = answered
			}
			busy := cause == store.CauseRebalanceBusy || cause == store.CauseShardsBusy
			if (!busy && !m.accepted) || time.Since(refused) > takeOver {
				return err
			}
		case time.Since(answered) > giveUp:
			return err
		default:
			m.progress.Show(m.moved, m.total, advised(err))
			m.reconnect()
		}
		select {
		case <-ctx.Done():
			return errInterrupted
		case <-time.After(pollEvery):
		}
	}
}

// reconnect tries the next node, because this one may be dead or cut off. If that fails, so does the next poll.
func (m *mover) reconnect() {
	_ = m.nc.Close() // a late reply must not be taken for the next one
	addrs := m.nodes()
	m.turn++
	to := m.remote
	to.Addr = []string{addrs[m.turn%len(addrs)]}
	if q, err := to.connect(); err == nil {
		m.asker = q
	}
}

// nodes returns --addr, and the client addresses of the shards that stay. After TLS, the password is not sent without.
func (m *mover) nodes() []string {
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
