package engine

import (
	"fmt"
	"hash/maphash"
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/deniallog"
	"github.com/stint-dev/stint/engine/internal/limitconflict"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/internal/topk"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/unrecorded"
)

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
	seed     maphash.Seed
	shift    uint // hash>>shift is the stripe
	stripes  []stripe
	budget   *table.Budget
	track    bool
	patching bool                          // see TrackPatches; written under all stripe locks
	changed  atomic.Pointer[chan struct{}] // see PoliciesChanged
	statsOff bool                          // Options.Unwatched

	journal Journal // nil: none; written under editing and all stripe locks

	policies     atomic.Pointer[policy.Set] // never nil; a change replaces the whole set
	editing      sync.Mutex                 // held while the policies are replaced
	checkpointed *policy.Set                // the policies at the last cut; under all stripe locks

	// Each batch writes latest, and each decision reads its neighbours.
	_      cacheLinePad
	latest atomic.Int64 // latest time of any decision, unix ns
	_      cacheLinePad
	unique uniqueTimes
	_      cacheLinePad

	clockOffset    atomic.Int64                       // see SetAhead, ns
	forgotten      atomic.Int64                       // units that FORCE requested beyond the limit of a key
	undecided      [policy.FailLocal + 1]atomic.Int64 // see CountUndecided
	denialLogStart atomic.Int64                       // see BeginRefusals
	bans           *Notes
	tooCostly      *Notes
	sweepAt        atomic.Uint32
	reaper         orphanReaper
	historySweeper historySweeper
	overdraft      overdraft
	forecast       atomic.Pointer[growthForecast] // the last one

	limitConflicts limitconflict.Table
	conflictCount  atomic.Int64 // see Stats.Disputed
	conflictNotes  *Notes

	snapshotOpen   atomic.Bool        // a Frozen is open
	checkpointOpen atomic.Bool        // a Cut is not finished
	flushed        [codec.Spaces]bool // flushed since the last cut; under all stripe locks

	receipts        receiptTracker
	unrecorded      unrecorded.Tally
	usesAccounts    atomic.Bool // there may be receipts or ledgers; until then no file names their databases
	usesGrants      atomic.Bool // likewise for grants
	usesSavedCounts atomic.Bool // and for saved counts

	addressOverrides [4096]addressCounts // see countAddressOverride
}

// cacheLinePad keeps a word that all processors write out of the cache lines that they only read.
type cacheLinePad [56]byte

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
		seed:         maphash.MakeSeed(),
		shift:        uint(64 - bits.Len(uint(n-1))),
		stripes:      make([]stripe, n),
		budget:       table.NewBudget(o.MaxMemory),
		track:        o.Track,
		statsOff:     o.Unwatched,
		checkpointed: new(policy.Set),

		bans:          newNotes(maxBanNotes),
		tooCostly:     newNotes(maxTooCostlyNotes),
		conflictNotes: newNotes(maxConflictNotes),
	}
	ks.receipts.budget = table.NewBudget(0)
	ks.policies.Store(ks.checkpointed)
	ks.changed.Store(new(make(chan struct{})))
	for i := range ks.stripes {
		st := &ks.stripes[i]
		if o.Unwatched {
			st.topKeys = topk.Off()
		} else {
			st.topKeys, st.denials = topk.New(n), deniallog.New(n)
		}
	}
	return ks, nil
}
