// Package state is the replicated state machine (Raft's FSM): the keyspace, the members and their settings. It
// applies log entries in order, and takes and restores snapshots. An entry that was computed from a stale state is
// ignored; see Fence.
//
// Only package cluster and its subpackages use it.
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

// Options configures a State. Diverged, Scripts, Rename, Survivors and Bugs are optional, and the other fields are
// required.
type Options struct {
	Keyspace *engine.Keyspace // must be empty
	Level    int              // newest format level that can be read
	Now      func() time.Time // wall clock with a monotonic reading
	Fatal    func(error)      // called when the node must stop
	Changed  func()           // called after a snapshot was restored, or the members, settings or shard have changed
	Fenced   func()           // called when an entry was ignored

	// Diverged is called when an ignored entry proves that this node has missed an entry that the leader applied.
	Diverged func(index uint64)

	Scripts   store.ScriptCache // notified of loaded and flushed scripts
	Rename    string            // if not empty, the new cluster ID to write in snapshots
	Survivors []Server          // the node list to write in snapshots if Rename is set
	Bugs      seeded.Switch
}

// State is Raft's state machine. The embedded mutex is the apply lock, which is held while an entry is applied. A
// reader or command that holds the lock never sees a partly applied entry.
type State struct {
	sync.Mutex

	// Applied is write-locked while an entry or a snapshot changes the state. The writer takes the apply lock
	// first. A read lock on Applied gives a consistent view of the keyspace and the shard, without waiting for the
	// commands that the proposer runs.
	Applied sync.RWMutex

	o      Options
	meta   meta
	fence  Fence
	fenced Fence              // the last entry that was ignored
	config raft.Configuration // the latest committed configuration
	clock  Clock

	scripts       scriptSet
	scriptFlushes uint64 // number of script flushes since the cluster was created

	shard  atomic.Pointer[Shard] // nil: no shard was ever added
	recent recentChanges

	index atomic.Uint64
	ahead atomic.Uint64 // last index applied by ApplyAhead; reset to 0 when Raft catches up
	level atomic.Int64  // copy of meta.Settings.Level for lock-free reads
}

var (
	_ raft.FSM                = (*State)(nil)
	_ raft.ConfigurationStore = (*State)(nil)
)

// New returns the state of a node that has applied nothing yet.
func New(o Options) *State { return &State{o: o, meta: meta{Members: map[string]Member{}}} }

// View is a copy of the cluster metadata in a State. It omits the keyspace, the scripts and the sharding state.
type View struct {
	Settings Settings
	Members  map[string]Member // by ID
	Config   raft.Configuration
	Last     Fence // the last accepted entry
}

// View returns a copy of the cluster metadata.
func (s *State) View() View {
	s.Lock()
	defer s.Unlock()
	return View{s.meta.Settings, maps.Clone(s.meta.Members), s.config.Clone(), s.fence}
}

// Index returns the Raft index of the last entry that was applied, ignored as stale, or restored from a snapshot.
func (s *State) Index() uint64 { return s.index.Load() }

// Level is the format level at which the cluster writes.
func (s *State) Level() int { return int(s.level.Load()) }

// Clock relates the latest timestamp in the Raft log to this node's wall and monotonic clocks.
type Clock struct {
	Latest int64     // latest timestamp of any applied entry, unix ns
	Agreed bool      // the wall clock was within clockTolerance of Latest when the last entry was applied
	at     time.Time // monotonic time when the last entry was applied
}

// Clock returns the clock readings taken when the latest entry was applied.
func (s *State) Clock() Clock {
	s.Lock()
	defer s.Unlock()
	return s.clock
}

// clockTolerance is how close an entry's timestamp must be to the wall clock for the entry to count as just
// decided.
const clockTolerance = 5 * time.Second

// recordApplyTime records that the latest entry has just been applied.
func (s *State) recordApplyTime() {
	now, latest := s.o.Now(), s.o.Keyspace.Latest()
	s.clock = Clock{latest, time.Duration(now.UnixNano()-latest).Abs() < clockTolerance, now}
}

// Expected estimates the cluster's current time, unix ns, as Latest plus the monotonic time elapsed since the last
// entry was applied. The estimate lags by the age that the entry had when it was applied. The lag is small if
// Agreed is set.
func (c Clock) Expected(now time.Time) int64 {
	if c.at.IsZero() {
		return c.Latest
	}
	return c.Latest + int64(max(now.Sub(c.at), 0))
}
