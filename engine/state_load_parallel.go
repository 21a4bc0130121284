package engine

import (
	"cmp"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
)

const (
	// roundChanges is how many changes make a round: about a millisecond of work, so that starting helpers and waiting
	// for them costs little. A uint16 must be able to number them.
	roundChanges = 4096
	// roundBytes ends a round sooner, after so many bytes of chunks, because large values wait in it too.
	roundBytes = 1 << 20
	// maxHelpers is as many as one goroutine can decode for.
	maxHelpers = 3
	// loadPrefetch is how many keys are prefetched together.
	loadPrefetch = 32
)

// LoadAll is Load of each of the chunks, but faster for a large state. chunks must stop at an error of load, and return
// one. A chunk need only be valid during its call of load, and is applied by the time that LoadAll returns.
//
// spawn runs a function on another goroutine, as sync.WaitGroup.Go does. LoadAll uses it if there are several
// processors, and waits for all such functions.
func (ks *Keyspace) LoadAll(spawn func(func()), chunks func(load func(chunk []byte) error) error) error {
	helpers := min(runtime.GOMAXPROCS(0)-1, runtime.NumCPU()-1, maxHelpers)
	return ks.newLoader(spawn, helpers, roundChanges).run(chunks)
}

// loader loads in rounds. The caller's goroutine decodes a round and sorts its changes by stripe, while helpers apply the
// round before. One goroutine applies all that a round has for a stripe, so each table sees its changes in the order of
// the chunks and ends up as after Load. Whatever can make a chunk invalid is done within its call, so errors are the same too.
type loader struct {
	ks       *Keyspace
	latest   int64
	spawn    func(func())
	helpers  int
	perRound int // changes

	decoded  *round       // is being decoded
	applying *round       // the one before
	claimed  atomic.Int32 // how many of its stripes some goroutine has taken
	helping  sync.WaitGroup
	errs     []error       // the first of each stripe; only a table without any page number left has one
	sink     atomic.Uint64 // see table.Prefetch
}

// round has puts, tails and deletes. They are stored in the order of the chunks, because writing them to a place for each stripe
// would miss the cache each time.
type round struct {
	changes  []queuedChange
	keys     []byte
	byStripe [][]uint16 // indexes of the changes that are not applied yet
	bytes    int        // of its chunks
}

// queuedChange is a Change that has outlived its chunk.
type queuedChange struct {
	value  limit.Value
	oldest int64
	hash   uint64
	keyAt  uint32 // in round.keys
	keyLen uint16
	op     Op
	db     uint8
}

func (ks *Keyspace) newLoader(spawn func(func()), helpers, perRound int) *loader {
	n := len(ks.stripes)
	return &loader{
		ks: ks, latest: ks.Latest(), spawn: spawn, helpers: helpers, perRound: perRound,
		decoded: &round{byStripe: make([][]uint16, n)}, applying: &round{byStripe: make([][]uint16, n)}, errs: make([]error, n),
	}
}

func (l *loader) run(chunks func(load func(chunk []byte) error) error) error {
	err := chunks(l.load)
	l.drain()
	l.ks.budget.Rebase()
	l.ks.reaper.mu.Lock()
	l.ks.reaper.restart() // it may have passed a stripe before the last overrides arrived
	l.ks.reaper.mu.Unlock()
	return cmp.Or(err, cmp.Or(l.errs...))
}

func (l *loader) load(chunk []byte) error {
	err := l.ks.loadChunk(chunk, l.add)
	l.decoded.bytes += len(chunk)
	if l.decoded.bytes >= roundBytes {
		l.startRound()
	}
	return err
}

// add queues a put, a tail or a delete. It applies any other change at once, after those that it depends on.
func (l *loader) add(c *Change) error {
	if c.Op == OpFlushDB {
		l.drain()
		return l.ks.loadChange(c, l.latest)
	}
	hash := l.ks.hash(c.Key)
	r, stripeIndex := l.decoded, l.ks.stripeIndexOf(hash)
	if c.Steps != nil {
		l.finishRound()
		l.apply(r, stripeIndex)
		return l.ks.loadChange(c, l.latest)
	}
	r.byStripe[stripeIndex] = append(r.byStripe[stripeIndex], uint16(len(r.changes)))
	r.changes = append(r.changes, queuedChange{c.Value, c.Oldest, hash, uint32(len(r.keys)), uint16(len(c.Key)), c.Op, c.DB})
	r.keys = append(r.keys, c.Key...)
	if len(r.changes) == l.perRound {
		l.startRound()
	}
	return nil
}

// startRound hands the decoded round to the helpers. The caller joins them when it has decoded the next.
func (l *loader) startRound() {
	l.nextRound()
	if l.helpers == 0 {
		l.applyUnclaimedStripes() // while the round is in the cache
	}
	for range l.helpers {
		l.helping.Add(1)
		l.spawn(func() {
			defer l.helping.Done()
			l.applyUnclaimedStripes()
		})
	}
}

// nextRound finishes the round that is being applied, and puts the decoded one in its place.
func (l *loader) nextRound() {
	l.finishRound()
	r := l.applying
	r.changes, r.keys, r.bytes = r.changes[:0], r.keys[:0], 0
	l.decoded, l.applying = r, l.decoded
	l.claimed.Store(0)
}

func (l *loader) finishRound() {
	l.applyUnclaimedStripes()
	l.helping.Wait()
}

// drain applies everything that was decoded.
func (l *loader) drain() {
	l.nextRound()
	l.finishRound()
}

func (l *loader) applyUnclaimedStripes() {
	for n := int32(len(l.ks.stripes)); l.claimed.Load() < n; {
		if stripeIndex := l.claimed.Add(1) - 1; stripeIndex < n {
			l.apply(l.applying, int(stripeIndex))
		}
	}
}

// apply applies what a round has left for a stripe.
func (l *loader) apply(r *round, stripeIndex int) {
	st, changes, keys := &l.ks.stripes[stripeIndex], r.changes, r.keys
	st.mu.Lock()
	defer st.mu.Unlock()
	var probes [loadPrefetch]table.Probe
	var sink uint64
	for group := range slices.Chunk(r.byStripe[stripeIndex], loadPrefetch) {
		for i, at := range group {
			q := &changes[at]
			probes[i] = table.Probe{Table: st.tables[q.db], Hash: q.hash}
			sink += uint64(q.value.Kind) + uint64(keys[q.keyAt]) // another processor has written them
		}
		sink += table.Prefetch(probes[:len(group)])
		for _, at := range group {
			q := &changes[at]
			if err := st.loadValue(l.ks, q.hash, q.op, q.db, keys[q.keyAt:][:q.keyLen], &q.value, q.oldest, l.latest); err != nil {
				l.errs[stripeIndex] = cmp.Or(l.errs[stripeIndex], err)
			}
			if q.value.Object != nil {
				q.value.Object = nil // a later change may free it
			}
		}
	}
	r.byStripe[stripeIndex] = r.byStripe[stripeIndex][:0]
	l.sink.Store(sink)
}
