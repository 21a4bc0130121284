// Package state is the replicated state machine (Raft's FSM): the keyspace, the members and their settings. It
// applies log entries in order, and takes and restores snapshots. An entry that was decided on a different state
// than the one that it would change is ignored.
//
// Only package cluster uses it.
package state

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// Options of a State. All but Diverged, Scripts, Rename, Survivors and Bugs are required.
type Options struct {
	Keyspace *engine.Keyspace // empty
	Level    int              // newest format level that can be read
	Now      func() time.Time // wall clock with a monotonic reading
	Fatal    func(error)      // called when the node must not go on
	Changed  func()           // called after a snapshot was restored, or the members, settings or shard have changed
	Fenced   func()           // called when an entry was ignored

	// Diverged is called when an ignored entry proves that the leader has applied one that this node has not.
	Diverged func(index uint64)

	Scripts   store.ScriptCache // is told of loaded scripts
	Rename    string            // the cluster's id in snapshots from now on; empty: as it is
	Survivors []Server          // with Rename, the cluster's nodes in those snapshots
	Bugs      seeded.Switch
}

// State is Raft's state machine. Its lock is the apply lock: Raft holds it while it applies an entry. Whoever
// reads or runs commands holds it too, and so never sees half an entry.
type State struct {
	sync.Mutex

	// Applied is also held, inside the apply lock, while an entry or a snapshot changes the state. Holding it for reading
	// keeps the keyspace and the shard between two entries, without waiting for the commands that the proposer runs.
	Applied sync.RWMutex

	o      Options
	meta   meta
	fence  Fence
	fenced Fence              // the last entry that was ignored
	config raft.Configuration // the last that was committed
	clock  Clock

	scripts       scriptSet
	scriptFlushes uint64 // since the cluster began

	shard  atomic.Pointer[Shard] // nil: no shard was ever added
	recent recentChanges

	index atomic.Uint64
	ahead atomic.Uint64 // the last entry of ApplyAhead until Raft has reached it, and then 0
	level atomic.Int64  // of meta.Settings
}

var (
	_ raft.FSM                = (*State)(nil)
	_ raft.ConfigurationStore = (*State)(nil)
)

// New returns the state of a node that has applied nothing yet.
func New(o Options) *State { return &State{o: o, meta: meta{Members: map[string]Member{}}} }

// View is a copy of everything except the keyspace.
type View struct {
	Settings Settings
	Members  map[string]Member // by ID
	Config   raft.Configuration
	Last     Fence // the last entry that counted
	Clock    Clock
}

// View returns everything except the keyspace.
func (s *State) View() View {
	s.Lock()
	defer s.Unlock()
	return View{s.meta.Settings, maps.Clone(s.meta.Members), s.config.Clone(), s.fence, s.clock}
}

// Index is the index of the last entry that was applied or restored.
func (s *State) Index() uint64 { return s.index.Load() }

// Level is the format level at which the cluster writes.
func (s *State) Level() int { return int(s.level.Load()) }

// Clock connects the latest time of the log with this node's own clocks.
type Clock struct {
	Latest int64     // of the entries that were applied, unix ns
	Agreed bool      // the wall clock said about the same when the last entry was applied
	at     time.Time // when that was, by the monotonic clock
}

// Clock returns how late it was when the latest entry was applied.
func (s *State) Clock() Clock {
	s.Lock()
	defer s.Unlock()
	return s.clock
}

// clockTolerance is the largest difference between the wall clock and the time of an entry at which we assume
// that the entry was only just decided.
const clockTolerance = 5 * time.Second

// recordApplyTime records that the latest entry has just been applied.
func (s *State) recordApplyTime() {
	now, latest := s.o.Now(), s.o.Keyspace.Latest()
	s.clock = Clock{latest, time.Duration(now.UnixNano()-latest).Abs() < clockTolerance, now}
}

// Expected returns the time according to the log and the monotonic clock, unix ns. It is not later than the
// real time, and about right if Agreed.
func (c Clock) Expected(now time.Time) int64 {
	if c.at.IsZero() {
		return c.Latest
	}
	return c.Latest + int64(max(now.Sub(c.at), 0))
}
