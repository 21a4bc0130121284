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
	// roundChanges is the number of changes per loading round. It is about a millisecond of work, which amortizes
	// starting and joining the helper goroutines. The indexes must fit in a uint16.
	roundChanges = 4096
	// roundBytes ends a round early after this many bytes of chunks, to bound the memory held by queued large
	// values.
	roundBytes = 1 << 20
	// maxHelpers is the number of helper goroutines that one decoding goroutine can keep busy.
	maxHelpers = 3
)

// LoadAll is equivalent to calling Load for each chunk, but faster for a large state. The function chunks must pass
// each chunk to load. If load fails, it must stop and return an error. A chunk need only be valid during its call
// of load, and is applied by the time that LoadAll returns.
//
// spawn runs a function on another goroutine, as sync.WaitGroup.Go does. LoadAll uses it if there are several
// processors, and waits for all such functions.
func (ks *Keyspace) LoadAll(spawn func(func()), chunks func(load func(chunk []byte) error) error) error {
	helpers := min(runtime.GOMAXPROCS(0)-1, runtime.NumCPU()-1, maxHelpers)
	return ks.newLoader(spawn, helpers, roundChanges).run(chunks)
}

// loader pipelines loading in rounds. The caller's goroutine decodes a round and groups its changes by stripe,
// while helper goroutines apply the previous round. A single goroutine applies all of a round's changes to a given
// stripe, so each table sees them in chunk order and the result is the same as with Load. Each chunk is fully
// validated during its load call, so the errors are also the same.
type loader struct {
	ks       *Keyspace
	latest   int64
	spawn    func(func())
	helpers  int
	perRound int // number of changes per round

	decoded  *round       // the round being decoded
	applying *round       // the previous round, which is being applied
	claimed  atomic.Int32 // number of stripes that goroutines have claimed in the round being applied
	helping  sync.WaitGroup
	errs     []error       // first error per stripe; occurs only if a table runs out of page numbers
	sink     atomic.Uint64 // keeps the compiler from removing the prefetch reads: see table.Prefetch
}

// round is a batch of decoded puts, tail patches and deletes. They are stored in one slice in chunk order, because
// appending to a slice per stripe would cause a cache miss each time.
type round struct {
	changes  []queuedChange
	keys     []byte
	byStripe [][]uint16 // indexes of the changes that are not applied yet
	bytes    int        // total size of the round's chunks
}

// queuedChange is a copy of a Change that stays valid after its chunk is gone.
type queuedChange struct {
	value  limit.Value
	oldest int64
	hash   uint64
	keyAt  uint32 // offset of the key in round.keys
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
	l.ks.reaper.restart() // the reaper may have scanned a stripe before its last overrides were loaded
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

// add queues a put, a tail patch or a delete. Any other change is applied immediately, after the queued changes
// that it depends on.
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

// startRound hands the decoded round to the helper goroutines. The calling goroutine helps them once it has decoded
// the next round.
func (l *loader) startRound() {
	l.nextRound()
	if l.helpers == 0 {
		l.applyUnclaimedStripes() // apply now, while the round is still in the CPU cache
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

// apply applies a round's remaining changes to one stripe.
func (l *loader) apply(r *round, stripeIndex int) {
	st, changes, keys := &l.ks.stripes[stripeIndex], r.changes, r.keys
	st.mu.Lock()
	defer st.mu.Unlock()
	var probes [table.MaxProbes]table.Probe
	var sink uint64
	for group := range slices.Chunk(r.byStripe[stripeIndex], table.MaxProbes) {
		for i, at := range group {
			q := &changes[at]
			probes[i] = table.Probe{Table: st.tables[q.db], Hash: q.hash}
			sink += uint64(q.value.Kind) + uint64(keys[q.keyAt]) // prefetch the change and its key, which another CPU wrote
		}
		sink += table.Prefetch(probes[:len(group)])
		for _, at := range group {
			q := &changes[at]
			if err := st.loadValue(l.ks, q.hash, q.op, q.db, keys[q.keyAt:][:q.keyLen], &q.value, q.oldest, l.latest); err != nil {
				l.errs[stripeIndex] = cmp.Or(l.errs[stripeIndex], err)
			}
			if q.value.Object != nil {
				q.value.Object = nil // drop the reference, so that the object can be collected if a later change deletes it
			}
		}
	}
	r.byStripe[stripeIndex] = r.byStripe[stripeIndex][:0]
	l.sink.Store(sink)
}
