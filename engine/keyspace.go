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
	// MaxMemory limits the memory of all tables, in bytes. 0 means no limit. At the limit, expired keys (such as
	// fully refilled buckets) are removed, and new keys that still do not fit get ErrOOM. A live counter is never
	// evicted.
	//
	// Growth of existing keys, bans and overrides may together exceed the limit by a quarter, or by 2 MiB if that
	// is more. Receipts take up to another eighth, and reports a sixteenth. A key with a usage history, an override or
	// a grant can store its counter and history regardless of the limit.
	MaxMemory int64
	// Track enables the tracking of changed keys, which checkpoints need. Without it, Cut must not be called.
	Track bool
	// Unwatched turns off per-key and per-policy statistics, which saves a few ns per decision. Top and Refusals
	// then return nothing, PolicyStats returns zeros, and Stats counts all decisions as if they had no policy.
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

	journal Journal // may be nil; written while holding the editing mutex and all stripe locks

	policies     atomic.Pointer[policy.Set] // never nil; a change replaces the whole set
	editing      sync.Mutex                 // held while the policies are replaced
	checkpointed *policy.Set                // the policies at the last checkpoint; written under all stripe locks

	// The padding prevents false sharing: every batch writes latest, and every decision reads the neighbouring
	// fields.
	_      cacheLinePad
	latest atomic.Int64 // latest time of any decision, unix ns
	_      cacheLinePad
	unique uniqueTimes
	_      cacheLinePad

	clockOffset    atomic.Int64                       // decision time minus wall-clock time, in ns: see SetAhead
	debugStep      atomic.Int64                       // the last step of a clock that a test has stopped, in ns; 0 while the clock runs
	forgotten      atomic.Int64                       // see Stats.Forgotten
	undecided      [policy.FailLocal + 1]atomic.Int64 // see CountUndecided
	denialLogStart atomic.Int64                       // see BeginRefusals
	bans           *Notes
	tooCostly      *Notes
	sweepAt        atomic.Uint32
	reaper         orphanReaper
	historySweeper historySweeper
	overdraft      overdraft
	traceEraser    atomic.Pointer[func(key []byte)] // see OnEraseTraces

	forecasting sync.Mutex // lets concurrent callers share one forecast; lock order: before any stripe lock
	forecast    growthForecast

	limitConflicts limitconflict.Table
	conflictCount  atomic.Int64 // see Stats.Disputed
	conflictNotes  *Notes

	snapshotOpen   atomic.Bool                // a snapshot (Frozen) is open
	checkpointOpen atomic.Bool                // a checkpoint (Cut) is in progress
	flushed        [codec.TotalDatabases]bool // databases flushed since the last checkpoint; written under all stripe locks

	receipts              receiptTracker
	reports               reportTracker
	unrecorded            unrecorded.Tally
	usesReceiptsOrHistory atomic.Bool // receipts or histories may exist; until set, their databases appear in no file
	usesGrants            atomic.Bool // like usesReceiptsOrHistory, for grants
	usesSavedCounts       atomic.Bool // like usesReceiptsOrHistory, for saved counts
	usesReports           atomic.Bool // like usesReceiptsOrHistory, for reports

	addressOverrides [4096]addressCounts // see countAddressOverride
}

// cacheLinePad prevents false sharing between a frequently written word and its read-mostly neighbours.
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
		return nil, fmt.Errorf("%w: MaxMemory is %d: want a positive number of bytes, or 0 for no limit", ErrOptions, o.MaxMemory)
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
