package engine

import (
	"errors"
	"fmt"
	"hash/maphash"
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/deniallog"
	"github.com/stint-dev/stint/engine/internal/limitconflict"
	"github.com/stint-dev/stint/engine/internal/spin"
	"github.com/stint-dev/stint/engine/internal/strikes"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/internal/topk"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/unrecorded"
)

// Errors of a decision.
var (
	// ErrKey: the key is empty or longer than MaxKey.
	ErrKey = errors.New("a key has 1 to 4096 bytes")
	// ErrKind: the kind passed to Window is not a window.
	ErrKind = errors.New("the kind is none of a window")
	// ErrLevel: see Overlay.Level.
	ErrLevel = errors.New("some nodes of the cluster cannot read this kind of value: upgrade them first")
	// ErrTooLarge: see Overlay.MaxSize.
	ErrTooLarge = errors.New("this would change more at a time than a cluster can agree on: want at most 4 MiB")
	// ErrWrongType: the key holds state of another algorithm.
	ErrWrongType = errors.New("the key holds a limiter of another kind")
	// ErrOOM: the decision needs more memory than Options.MaxMemory leaves. Nothing was changed.
	ErrOOM = errors.New("the memory limit is reached")
)

// ErrOptions is the error of New.
var ErrOptions = errors.New("engine: invalid options")

// DefaultShards is the default number of stripes. With this many, a few dozen processors rarely wait for each
// other, and an almost empty keyspace is still small.
const DefaultShards = 64

// maxStripes is small enough that a cursor of SCAN (stripe, page, slot) has 63 bits, and that stripes and tables
// use different bits of a hash.
const maxStripes = 1024

// Options of a Keyspace. The zero value is right for a program that keeps limits in its own memory.
type Options struct {
	// Shards is the number of lock stripes among which the keys are distributed: a power of two up to 1,024. 0 means
	// DefaultShards. Stripes are unrelated to the shards of a cluster.
	Shards int
	// MaxMemory limits the memory of all tables, in bytes. When it is used up, full buckets are removed, and
	// new keys that still need more get ErrOOM. A bucket that is not full is never removed. Existing keys that
	// grow, bans and overrides may exceed it by a quarter in all, or by 2 MiB if that is more. Receipts take up to
	// another eighth. A key with a history, an override or a grant always has room for its counter and its history.
	// 0 means no limit.
	MaxMemory int64
	// Track records which keys change, for Cut. Without it, Cut must not be called.
	Track bool
	// Unwatched saves some ns a decision. Top and Refusals then show nothing, PolicyStats shows zeros, and
	// Stats counts all decisions as if they had no policy.
	Unwatched bool
}

// Keyspace holds the state of every key. Make one with New.
type Keyspace struct {
	seed      maphash.Seed
	shift     uint // hash>>shift is the stripe
	stripes   []stripe
	budget    *table.Budget
	track     bool
	patching  bool                          // see TrackPatches; written under all stripe locks
	changed   atomic.Pointer[chan struct{}] // see PoliciesChanged
	unwatched bool                          // Options.Unwatched

	journal Journal // nil: none; written under editing and all stripe locks

	policies atomic.Pointer[policy.Set] // never nil; a change replaces the whole set
	editing  sync.Mutex                 // held while the policies are replaced
	drained  *policy.Set                // the policies at the last cut; under all stripe locks

	// Each batch writes latest, and each decision reads its neighbours.
	_      cacheLinePad
	latest atomic.Int64 // latest time of any decision, unix ns
	_      cacheLinePad
	unique uniqueTimes
	_      cacheLinePad

	ahead     atomic.Int64                       // see SetAhead, ns
	forgotten atomic.Int64                       // units that FORCE requested beyond the limit of a key
	undecided [policy.FailLocal + 1]atomic.Int64 // see CountUndecided
	begun     atomic.Int64                       // see BeginRefusals
	bans      *Notes
	tooCostly *Notes
	sweepAt   atomic.Uint32
	reaper    reaper
	review    sweptReview
	overdraft overdraft
	forecast  atomic.Pointer[forecast] // the last one

	disputes  limitconflict.Table
	disagreed atomic.Int64 // see Stats.Disputed
	disputed  *Notes

	viewing atomic.Bool        // a Frozen is open
	cutting atomic.Bool        // a Cut is not finished
	flushed [codec.Spaces]bool // flushed since the last cut; under all stripe locks

	receipts   receipts
	unrecorded unrecorded.Tally
	accounts   atomic.Bool // there may be receipts or ledgers; until then no file names their databases
	granted    atomic.Bool // likewise for grants
	saved      atomic.Bool // and for saved counts

	addressOverrides [4096]addressCounts // see countAddressOverride
}

// cacheLinePad keeps a word that all processors write out of the cache lines that they only read.
type cacheLinePad [56]byte

// stripe is a part of the keys with its lock. Several locks are taken in the order of the slice.
type stripe struct {
	mu spin.Mutex

	// How many decisions allowed and refused, without those under policies. See limit.Counts. They are counted
	// here because the lock is held anyway.
	allowed, refused int64
	latest           int64      // time of the latest decision here, unix ns
	watch            topk.Watch // finds the busiest keys

	tables [codec.Spaces]*table.Table // the first ones share the lock's cache line

	counts         []PolicyCounts                // by the policy's slot
	gone           PolicyCounts                  // the sum for deleted policies
	strikes        *[codec.Spaces]strikes.Counts // refusals of keys, for policies that ban; nil: there were none
	expired, ended int64                         // swept keys and expired leases, of tables that were flushed since

	refusals  deniallog.Memory
	overdraft stripeOverdraft

	latestUnique int64 // the latest UniqueNow of any Atomic that has written here, in the time of decisions

	_ cacheLinePad // separates the locks of neighbours in the cache
}

// New makes an empty keyspace. The error wraps ErrOptions.
func New(o Options) (*Keyspace, error) {
	n := o.Shards
	if n == 0 {
		n = DefaultShards
	}
	if n < 1 || n > maxStripes || n&(n-1) != 0 {
		return nil, fmt.Errorf("%w: Shards is %d: want a power of two from 1 to %d", ErrOptions, o.Shards, maxStripes)
	}
	if o.MaxMemory < 0 {
		return nil, fmt.Errorf("%w: MaxMemory is %d: want bytes, or 0 for no bound", ErrOptions, o.MaxMemory)
	}
	ks := &Keyspace{
		seed:      maphash.MakeSeed(),
		shift:     uint(64 - bits.Len(uint(n-1))),
		stripes:   make([]stripe, n),
		budget:    table.NewBudget(o.MaxMemory),
		track:     o.Track,
		unwatched: o.Unwatched,
		drained:   new(policy.Set),

		bans:      newNotes(roomForBans),
		tooCostly: newNotes(roomForTooCostly),
		disputed:  newNotes(roomForDisputed),
	}
	ks.receipts.budget = table.NewBudget(0)
	ks.policies.Store(ks.drained)
	ks.changed.Store(new(make(chan struct{})))
	for i := range ks.stripes {
		st := &ks.stripes[i]
		if o.Unwatched {
			st.watch = topk.Off()
		} else {
			st.watch, st.refusals = topk.New(n), deniallog.New(n)
		}
	}
	return ks, nil
}

func (ks *Keyspace) hash(key []byte) uint64 { return maphash.Bytes(ks.seed, key) }

// stripeOf returns the stripe for a hash, by its top bits. With one stripe, the shift is 64, which gives 0 in
// Go.
func (ks *Keyspace) stripeOf(hash uint64) *stripe { return &ks.stripes[hash>>ks.shift] }

func (ks *Keyspace) stripeIndexOf(hash uint64) int { return int(hash >> ks.shift) }

// newTable makes the table of one database in one stripe.
func (ks *Keyspace) newTable(db uint8) *table.Table {
	o := table.Options{Budget: ks.budget, Track: ks.track, Hash: ks.hash, SparesReserve: isLedgers(int(db)) || isSaved(int(db))}
	if db == codec.Overrides {
		o.Count, o.CountObject = ks.countAddressOverride, ks.countAddressBlock
	}
	if db > codec.Overrides && db < codec.Gaps {
		ks.useAccounts()
	}
	if isGrants(int(db)) {
		ks.useGrants()
	}
	if isSaved(int(db)) {
		ks.useSavedCounts()
	}
	if db >= codec.Receipts && db < codec.Ledgers {
		ks.receipts.watch(db, &o)
	}
	t := table.New(o)
	if ks.patching {
		t.TrackPatches()
	}
	return t
}

func isReceipts(db int) bool { return db >= codec.Receipts && db < codec.Resets }

func isLedgers(db int) bool { return db >= codec.Ledgers && db < codec.Grants }

func isGrants(db int) bool { return db >= codec.Grants && db < codec.Gaps }

func isSaved(db int) bool { return db >= codec.Saved }

// databaseRanges returns the first database of each range that may be in use: that of clients, and the hidden ones
// that go with it. The others must not even be flushed, because older programs cannot read their numbers.
func (ks *Keyspace) databaseRanges() []int {
	all := []int{0, codec.Receipts, codec.Resets, codec.Ledgers, codec.Grants, codec.Saved}
	switch {
	case ks.saved.Load():
		return all
	case ks.granted.Load():
		return all[:5]
	case ks.accounts.Load():
		return all[:4]
	}
	return all[:1]
}

// lockAll locks all stripes, in order.
func (ks *Keyspace) lockAll() {
	for i := range ks.stripes {
		ks.stripes[i].mu.Lock()
	}
}

func (ks *Keyspace) unlockAll() {
	for i := range ks.stripes {
		ks.stripes[i].mu.Unlock()
	}
}

// Latest is the time of the latest decision, unix ns, or 0.
func (ks *Keyspace) Latest() int64 { return ks.latest.Load() }

// Advance sets the latest time, unless it is already later, for example after loading a state. Later
// decisions do not happen before it.
func (ks *Keyspace) Advance(latest int64) { storeMax(&ks.latest, latest) }

// storeMax raises v to at least n.
func storeMax(v *atomic.Int64, n int64) {
	for {
		seen := v.Load()
		if n <= seen || v.CompareAndSwap(seen, n) {
			return
		}
	}
}

// flush empties the databases from first to last. The caller holds all locks.
func (ks *Keyspace) flush(first, last int) {
	for db := first; db <= last; db++ {
		for i := range ks.stripes {
			st := &ks.stripes[i]
			if t := st.tables[db]; t != nil {
				// A cut in progress still reads the table. Close only returns its memory to the budget.
				t.Close()
				if db <= codec.Overrides {
					st.expired += t.Swept()
				}
				st.ended += t.Ended()
				st.tables[db] = nil
			}
			if st.strikes != nil {
				st.strikes[db].Reset()
			}
		}
		ks.flushed[db] = true
		if db >= codec.Receipts && db < codec.Ledgers {
			ks.receipts.flush(db)
		}
	}
	ks.disputes.Reset()
	for i := 0; first <= codec.Overrides && last >= codec.Overrides && i < len(ks.addressOverrides); i++ {
		ks.addressOverrides[i].all.Store(0)
		ks.addressOverrides[i].blocks.Store(0)
	}
}

// Reset empties everything, policies too, and forgets the latest time and all counts. Refusals stay until
// BeginRefusals.
func (ks *Keyspace) Reset() {
	ks.editing.Lock()
	ks.setPolicies(new(policy.Set))
	ks.editing.Unlock()
	ks.lockAll()
	defer ks.unlockAll()
	ks.resetKeys()
	if ks.journal != nil {
		ks.emit([]byte{byte(codec.EntryReset)})
	}
}

// hasTable reports whether a database was written since its last flush. The caller holds all locks.
func (ks *Keyspace) hasTable(db int) bool {
	for i := range ks.stripes {
		if ks.stripes[i].tables[db] != nil {
			return true
		}
	}
	return false
}

// resetKeys is Reset without the policies. The caller holds all locks.
func (ks *Keyspace) resetKeys() {
	ks.flush(0, codec.Overrides)
	if ks.accounts.Swap(false) {
		ks.flush(codec.Receipts, codec.Grants-1)
	}
	if ks.granted.Swap(false) {
		ks.flush(codec.Grants, codec.Gaps-1)
	}
	if ks.saved.Swap(false) {
		ks.flush(codec.Saved, codec.Spaces-1)
	}
	for db := codec.Gaps; db < codec.Saved; db++ {
		if ks.hasTable(db) { // older programs cannot read the flush
			ks.flush(db, db)
		}
	}
	ks.receipts.until.Store(0)
	ks.latest.Store(0)
	ks.unique.reset()
	ks.forgotten.Store(0)
	ks.disagreed.Store(0)
	for i := range ks.stripes {
		st := &ks.stripes[i]
		st.latest, st.allowed, st.refused, st.expired, st.ended, st.gone = 0, 0, 0, 0, 0, PolicyCounts{}
		st.latestUnique = 0
		st.watch.Reset()
		clear(st.counts)
	}
}

// MaxMemory is the memory limit in bytes, or 0.
func (ks *Keyspace) MaxMemory() int64 { return ks.budget.Max() }

// UsedMemory is Stats.Memory, without taking a lock.
func (ks *Keyspace) UsedMemory() int64 { return ks.budget.Used() }

// SetMaxMemory changes Options.MaxMemory. Existing keys stay.
func (ks *Keyspace) SetMaxMemory(bytes int64) { ks.budget.SetMax(bytes) }

// Sweep frees the memory of buckets that are full again, and of the overrides of deleted policies. It works in small
// steps; each locks one stripe for one page of a table. It reports whether it found some, so that the caller continues sooner. No command can
// see whether a full bucket was swept.
func (ks *Keyspace) Sweep(steps int) (more bool) {
	ks.budget.Settle()
	for range steps {
		i := int(ks.sweepAt.Add(1)) & (len(ks.stripes) - 1)
		st := &ks.stripes[i]
		st.mu.Lock()
		// Read under the lock: Reset and Replace move the latest time back, and by an older reading the keys
		// written since then would look expired.
		now := ks.Latest()
		for _, t := range &st.tables {
			if t != nil && t.SweepPage(now) > 0 {
				more = true
			}
		}
		st.clearOverdraft(ks)
		st.mu.Unlock()
	}
	ks.review.step(ks)
	return ks.reap(steps) || more
}

// reclaim frees the memory of full keys in all tables after ErrOOM, and reports whether there were any. Then
// the decision can be tried again. If there are none, it costs a lock and a comparison for each stripe.
func (tx *Tx) reclaim() bool {
	if _, locked := tx.b.(*lockedKeys); locked {
		return false // it would unlock them; whoever has locked them reclaims afterwards
	}
	// Not past its own time: the write set may have changes to an object that has expired since.
	budget, now := tx.ks.budget, min(tx.now, tx.ks.Latest())
	before := budget.Used()
	for more := true; more; {
		more = false
		tx.eachStripe(func(st *stripe) { more = st.reclaim(now) || more })
	}
	return budget.Used() < before
}

// reclaimLocked is one round of Tx.reclaim that keeps the transaction's locks. It skips busy stripes, because waiting
// could deadlock.
func (d *direct) reclaimLocked(now int64) (more bool) {
	now = min(now, d.ks.Latest())
	for i := range d.ks.stripes {
		switch st := &d.ks.stripes[i]; {
		case st == d.st || d.ahead.has(st):
			more = st.reclaim(now) || more
		case st.mu.TryLock():
			more = st.reclaim(now) || more
			st.mu.Unlock()
		}
	}
	return more
}

// reclaim frees a page or a few of each table, and reports whether it found any. The caller has locked the
// stripe.
func (st *stripe) reclaim(now int64) (more bool) {
	for _, t := range &st.tables {
		if t == nil {
			continue
		}
		if t.SweepPage(now) > 0 {
			more = true
		} else {
			t.DropSpares()
		}
	}
	return more
}

// Changed is the number of changes for the next Cut, roughly the changed and deleted keys and the flushed
// databases. It is 0 only if there are none.
func (ks *Keyspace) Changed() (n int64) {
	for i := range ks.stripes {
		st := &ks.stripes[i]
		st.mu.Lock()
		if i == 0 {
			n = ks.flushes()
		}
		for _, t := range st.tables {
			if t != nil {
				n += int64(t.Dirty())
			}
		}
		st.mu.Unlock()
	}
	return n
}

// flushes is the number of databases that were flushed since the last cut, plus one if the policies have
// changed. The caller has locked a stripe.
func (ks *Keyspace) flushes() (n int64) {
	if !ks.track {
		return 0
	}
	for _, f := range ks.flushed {
		if f {
			n++
		}
	}
	if ks.policies.Load() != ks.drained {
		n++
	}
	return n
}

// Stats has counts of a keyspace.
type Stats struct {
	Keys      [Databases]int64 // keys that are not full
	Memory    int64            // bytes of all tables
	MaxMemory int64            // Options.MaxMemory
	Forgotten int64            // units that FORCE requested beyond the limit of a key
	Disputed  int64            // requests with a shorter window than other callers of their key keep sending
	Changed   int64            // as Keyspace.Changed
	Allowed   int64            // decisions that allowed: see limit.Counts
	Refused   int64            // decisions that refused, likewise
	Unnamed   [2]int64         // those of Allowed and Refused without a policy
	Expired   int64            // keys that were removed because they were full
	Ended     int64            // leases that expired without being released
	Policies  int              // number of policies
	Overrides int64            // number of exceptions for single keys

	Persistent [Databases]int64 // those of Keys without a TTL

	Histories int64 // keys with a history of their usage, which outlives them
	Granted   int64 // keys with grants, or with the IDs of past ones
	OpenGaps  int64 // gaps that nobody has accepted, and that concern a policy with a History
	Receipts  ReceiptStats

	// HistoryGrowth estimates how many more bytes the keys with a history take once all periods of HISTORY are stored.
	HistoryGrowth int64
}

// Stats counts at time now, unix ns, and does not change the latest time. If now is below 0, it leaves out
// everything about keys, because counting them reads all of them. It locks one stripe after another, so the
// sum is not exact while others decide.
func (ks *Keyspace) Stats(now int64) Stats {
	s := Stats{
		Memory:    ks.budget.Used(),
		MaxMemory: ks.budget.Max(),
		Forgotten: ks.forgotten.Load(),
		Disputed:  ks.disagreed.Load(),
		Policies:  ks.policies.Load().Len(),
		Receipts:  ks.ReceiptStats(),

		HistoryGrowth: ks.historyGrowth(),
	}
	keys := now >= 0
	now = max(now, ks.Latest())
	for i := range ks.stripes {
		st := &ks.stripes[i]
		st.mu.Lock()
		if i == 0 {
			s.Changed = ks.flushes()
		}
		s.Unnamed[0] += st.allowed
		s.Unnamed[1] += st.refused
		byPolicy := st.gone
		for i := range st.counts {
			byPolicy.Add(&st.counts[i])
		}
		s.Allowed += byPolicy.Allowed + byPolicy.Shadowed
		s.Refused += byPolicy.Refused + byPolicy.Reduced + byPolicy.Banned
		s.Expired += st.expired
		s.Ended += st.ended
		for db, t := range st.tables {
			if t != nil && keys && db > codec.Overrides {
				s.Changed += int64(t.Dirty())
				if isLedgers(db) {
					s.Histories += int64(t.CountLive(now))
				} else if isGrants(db) {
					s.Granted += int64(t.CountLive(now))
				}
			} else if t != nil && keys {
				if live := int64(t.CountLive(now)); db == codec.Overrides {
					s.Overrides += live
				} else {
					s.Keys[db] += live
					s.Persistent[db] += int64(t.Persistent())
				}
				s.Changed += int64(t.Dirty())
				s.Expired += t.Swept()
				s.Ended += t.Ended()
			}
		}
		st.mu.Unlock()
	}
	if keys {
		s.OpenGaps = GapsOf(ks.Begin(0)).countOpen()
	}
	s.Allowed += s.Unnamed[0]
	s.Refused += s.Unnamed[1]
	return s
}
