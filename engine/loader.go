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
	// for them costs little.
	roundChanges = 4096
	// roundBytes ends a round sooner, after so many bytes of chunks, because large values wait in it too.
	roundBytes = 1 << 20
	// maxHelpers is as many as one goroutine can decode for.
	maxHelpers = 3
	// loadAhead is how many keys are prefetched together.
	loadAhead = 32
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

	decoded  []stripeChanges // the round that is being decoded, by stripe
	changes  int             // in it
	bytes    int             // of the chunks in it
	applying []stripeChanges // the round before
	claimed  atomic.Int32    // how many of its stripes some goroutine has taken
	helping  sync.WaitGroup
}

// stripeChanges are the puts and deletes of one round for one stripe.
type stripeChanges struct {
	changes []queuedChange
	keys    []byte
	err     error  // the first; only a table without any page number left has one
	sink    uint64 // see table.Prefetch
}

// queuedChange is a Change that has outlived its chunk.
type queuedChange struct {
	value  limit.Value
	hash   uint64
	keyAt  uint32 // in stripeChanges.keys
	keyLen uint16
	op     Op
	db     uint8
}

func (ks *Keyspace) newLoader(spawn func(func()), helpers, perRound int) *loader {
	return &loader{
		ks: ks, latest: ks.Latest(), spawn: spawn, helpers: helpers, perRound: perRound,
		decoded: make([]stripeChanges, len(ks.shards)), applying: make([]stripeChanges, len(ks.shards)),
	}
}

func (l *loader) run(chunks func(load func(chunk []byte) error) error) error {
	err := chunks(l.load)
	l.drain()
	l.ks.budget.Rebase()
	l.ks.reaper.mu.Lock()
	l.ks.reaper.restart() // it may have passed a stripe before the last overrides arrived
	l.ks.reaper.mu.Unlock()
	for i := range l.decoded {
		err = cmp.Or(err, l.decoded[i].err, l.applying[i].err)
	}
	return err
}

func (l *loader) load(chunk []byte) error {
	err := l.ks.loadChunk(chunk, l.add)
	if l.bytes += len(chunk); l.bytes >= roundBytes {
		l.startRound()
	}
	return err
}

// add queues a put or a delete. It applies any other change at once, after those that it depends on.
func (l *loader) add(c *Change) error {
	if c.Op == OpFlushDB {
		l.drain()
		return l.ks.loadChange(c, l.latest)
	}
	hash := l.ks.hash(c.Key)
	stripe := l.ks.numberOf(hash)
	s := &l.decoded[stripe]
	if c.Op == OpPatch {
		l.finishRound()
		l.apply(stripe, s)
		return l.ks.loadChange(c, l.latest)
	}
	s.changes = append(s.changes, queuedChange{c.Value, hash, uint32(len(s.keys)), uint16(len(c.Key)), c.Op, c.DB})
	s.keys = append(s.keys, c.Key...)
	if l.changes++; l.changes == l.perRound {
		l.startRound()
	}
	return nil
}

// startRound hands the decoded round to the helpers. The caller joins them when it has decoded the next.
func (l *loader) startRound() {
	l.nextRound()
	if l.helpers == 0 {
		l.applyUnclaimed() // while the round is in the cache
	}
	for range l.helpers {
		l.helping.Add(1)
		l.spawn(func() {
			defer l.helping.Done()
			l.applyUnclaimed()
		})
	}
}

// nextRound finishes the round that is being applied, and puts the decoded one in its place.
func (l *loader) nextRound() {
	l.finishRound()
	l.decoded, l.applying, l.changes, l.bytes = l.applying, l.decoded, 0, 0
	l.claimed.Store(0)
}

func (l *loader) finishRound() {
	l.applyUnclaimed()
	l.helping.Wait()
}

// drain applies everything that was decoded.
func (l *loader) drain() {
	l.nextRound()
	l.finishRound()
}

func (l *loader) applyUnclaimed() {
	for n := int32(len(l.applying)); l.claimed.Load() < n; {
		if stripe := l.claimed.Add(1) - 1; stripe < n {
			l.apply(int(stripe), &l.applying[stripe])
		}
	}
}

// apply applies and removes the changes for a stripe.
func (l *loader) apply(stripe int, s *stripeChanges) {
	sh := &l.ks.shards[stripe]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	var probes [loadAhead]table.Probe
	var sink uint64
	for group := range slices.Chunk(s.changes, loadAhead) {
		for i := range group {
			probes[i] = table.Probe{Table: sh.tables[group[i].db], Hash: group[i].hash}
		}
		sink += table.Prefetch(probes[:len(group)])
		for i := range group {
			q := &group[i]
			key := s.keys[q.keyAt:][:q.keyLen]
			if err := sh.loadValue(l.ks, q.hash, q.op, q.db, key, &q.value, l.latest); err != nil {
				s.err = cmp.Or(s.err, err)
			}
			if q.value.Object != nil {
				q.value.Object = nil // a later change may free it
			}
		}
	}
	s.changes, s.keys, s.sink = s.changes[:0], s.keys[:0], sink
}
