//go:build unix

package sim

import (
	"math"
	"strconv"
	"sync"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/store"
)

// sharedCounter is the state machine of TestElections, with its checks. The state is one number. Its high bits count
// the writes, and its low bits add up their serial numbers, so two histories of the same length differ.
type sharedCounter struct {
	history *history

	mu           sync.Mutex
	serial       int64
	values       map[int64]int64 // by the count of writes: what a node has applied, or a reply has said
	acknowledged int64           // the highest value of a reply
}

const oneWrite = 1 << 32

var counterKey = []byte("counter")

func newSharedCounter(h *history) *sharedCounter {
	return &sharedCounter{history: h, values: map[int64]int64{}}
}

// Execute adds each request's first argument. 0 is a read, which writes no entry. A request of a bulk load also has a
// key and its value.
func (c *sharedCounter) Execute(tx *engine.Tx, requests []store.Request, out []byte) ([]byte, int) {
	for _, r := range requests {
		if amount := parseNumber(r.Args[0]); amount != 0 {
			if _, err := tx.Add(counterKey, amount); err != nil {
				c.history.violate(unexpected, "%v", err)
			}
		}
		if len(r.Args) == 3 {
			if err := tx.Set(r.Args[1], r.Args[2], math.MaxInt64); err != nil {
				c.history.violate(unexpected, "%v", err)
			}
		}
		out = strconv.AppendInt(out, readCounter(tx), 10)
	}
	return out, len(requests)
}

func parseNumber(text []byte) int64 {
	n, _ := strconv.ParseInt(string(text), 10, 64) // 0 fails the checks
	return n
}

func readCounter(tx *engine.Tx) int64 {
	value, found, err := tx.Open(counterKey, data.String)
	if err != nil || !found {
		return 0
	}
	return parseNumber(value.Text())
}

// send runs a write or a read on a node. A reply must include all that was acknowledged before the request.
func (c *sharedCounter) send(p *raftProcess, write bool) (value int64, decided bool) {
	var amount int64
	c.mu.Lock()
	if write {
		c.serial++
		amount = oneWrite + c.serial
	}
	least := c.acknowledged + amount
	c.mu.Unlock()

	batch := runBatch(p, strconv.AppendInt(nil, amount, 10))
	if batch.Outcome != store.Decided || p.crashed.Load() {
		return 0, false
	}
	value = parseNumber(batch.Out)
	if value < least {
		c.history.violate(lost, "a reply has %#x, and needs at least %#x", value, least)
	}
	c.checkValue("a reply", value)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.acknowledged = max(c.acknowledged, value)
	return value, true
}

func runBatch(p *raftProcess, args ...[]byte) *store.Batch {
	done := make(chan struct{})
	batch := &store.Batch{Requests: []store.Request{{Proto: 2, Args: args}}, Done: func(*store.Batch) { close(done) }}
	if !p.Run(batch) {
		<-done
	}
	return batch
}

// checkApplied checks and returns the value that a node has applied.
func (c *sharedCounter) checkApplied(node string, keyspace *engine.Keyspace) int64 {
	tx := keyspace.Begin(0)
	value := readCounter(tx)
	tx.End()
	c.checkValue(node, value)
	return value
}

// checkValue is Raft's State Machine Safety: the same count of writes always has the same value.
func (c *sharedCounter) checkValue(source string, value int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	writes := value / oneWrite
	if other, seen := c.values[writes]; seen && other != value {
		c.history.violate(uncommitted, "at %v, %s has %#x after %d writes, and another had %#x", c.history.now(), source, value, writes, other)
	}
	c.values[writes] = value
}
