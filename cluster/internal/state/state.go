// Package state is the replicated state machine (Raft's FSM): the keyspace, the members and their settings. It
// applies log entries in order, and takes and restores snapshots. An entry that was decided on a different state
// than the one that it would change is ignored.
//
// Only package cluster uses it.
package state

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/gap"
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

// setClock records that the latest entry has just been applied.
func (s *State) setClock() {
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

// Fenced is what Apply returns for an ignored entry.
type Fenced struct{}

// Apply applies one entry of the log.
func (s *State) Apply(log *raft.Log) any {
	if s.hasAhead(log.Index) {
		return nil
	}
	e, err := parseEntry(log.Data)
	if err != nil {
		s.o.Fatal(fmt.Errorf("entry %d: %w", log.Index, err))
		return Fenced{}
	}
	s.Lock()
	s.index.Store(log.Index)
	if !s.fence.admits(&e, log.Term) && !(bugSwitch{s.o.Bugs}).Has(seeded.NoFence) {
		diverged := s.lacksPredecessor(&e)
		s.fenced = Fence{e.term, e.n}
		s.Unlock()
		s.o.Fenced()
		if diverged && e.term == log.Term && s.o.Diverged != nil {
			s.o.Diverged(log.Index)
		}
		return Fenced{}
	}
	s.fence = Fence{e.term, e.n}
	err = s.apply(&e)
	s.Unlock()
	if err != nil {
		s.o.Fatal(fmt.Errorf("entry %d: %w", log.Index, err))
	}
	if e.kind != Effects && e.kind != WithScripts && e.kind != ResetAll {
		s.o.Changed()
	}
	return nil
}

// lacksPredecessor reports whether this node has ignored or missed the entry before e in its term. A leader proposes an
// entry only after it has applied that one.
func (s *State) lacksPredecessor(e *entry) bool {
	if e.term == s.fence.Term && e.n <= s.fence.N {
		return s.fenced == Fence{e.term, e.n - 1}
	}
	return e.n > 1
}

func (s *State) apply(e *entry) error {
	s.Applied.Lock()
	defer s.Applied.Unlock()
	defer s.setClock()
	switch e.kind {
	case Effects:
		return s.o.Keyspace.Apply(e.time, e.payload)
	case WithScripts:
		effects, err := s.applyScripts(e.payload)
		if err != nil {
			return err
		}
		return s.o.Keyspace.Apply(e.time, effects)
	case WithShard:
		return s.applyShard(e.time, e.payload)
	case ResetAll:
		s.o.Keyspace.Reset()
		s.o.Keyspace.BeginRefusals(0)
		return nil
	case SetMember:
		var m Member
		if err := json.Unmarshal(e.payload, &m); err != nil {
			return fmt.Errorf("%w: a member: %w", errEntry, err)
		}
		s.meta.Members[m.ID] = m
	case ForgetMember:
		delete(s.meta.Members, string(e.payload))
	case SetSettings:
		var to Settings
		if err := json.Unmarshal(e.payload, &to); err != nil {
			return fmt.Errorf("%w: the settings: %w", errEntry, err)
		}
		if err := s.canRead(to.Level); err != nil {
			return err
		}
		s.meta.Settings = to
		s.level.Store(int64(to.Level))
	default:
		return fmt.Errorf("%w: kind %d is unknown: a newer version of stint is needed", errEntry, e.kind)
	}
	s.o.Keyspace.Advance(e.time)
	return nil
}

func (s *State) canRead(level int) error {
	if level > s.o.Level {
		return fmt.Errorf("the cluster writes at format level %d, and this program reads up to level %d: a newer version of stint is needed", level, s.o.Level)
	}
	return nil
}

// StoreConfiguration receives each committed change of Raft's configuration. Without this method, Raft could
// not take a snapshot after a change that no write follows.
func (s *State) StoreConfiguration(index uint64, c raft.Configuration) {
	if s.hasAhead(index) {
		return
	}
	s.Lock()
	s.config = c.Clone()
	s.Unlock()
	s.index.Store(index)
	s.o.Changed()
}

// Freeze opens a view of the keyspace between two entries, and returns the index of the first one.
func (s *State) Freeze() (frozen *engine.Frozen, index uint64, err error) {
	s.Lock()
	defer s.Unlock()
	frozen, err = s.o.Keyspace.Freeze()
	return frozen, s.Index(), err
}

// Snapshot freezes the state. Raft calls it between two entries, so the snapshot matches the index that Raft
// stores with it.
func (s *State) Snapshot() (raft.FSMSnapshot, error) {
	s.Lock()
	defer s.Unlock()
	if s.Ahead() {
		return nil, raft.ErrNothingNewToSnapshot
	}
	frozen, err := s.o.Keyspace.Freeze()
	if err != nil {
		return nil, fmt.Errorf("freeze the state: %w", err)
	}
	return &snapshot{s.head(), frozen}, nil
}

// head returns the head for a stream of the current state. The caller holds the lock.
func (s *State) head() head {
	h := head{
		Latest: s.o.Keyspace.Latest(), Index: s.Index(), Fence: s.fence, Servers: Servers(s.config),
		Meta:     meta{s.meta.Settings, maps.Clone(s.meta.Members)},
		Encoding: min(max(s.Level(), 1), engine.FormatLevel),
		Scripts:  s.scripts.list(), ScriptFlushes: s.scriptFlushes,
	}
	if s.o.Rename != "" {
		h.Meta.Settings.ClusterID, h.Servers = s.o.Rename, s.o.Survivors
		h.Meta.Settings.Loss = h.Meta.Settings.Loss.Join(s.recoveryLoss())
	}
	h.Shard = s.Shard()
	// A recovery that is redone after a crash counts once, or this survivor would differ from the others.
	recovers := s.o.Rename != "" && s.o.Rename != s.meta.Settings.ClusterID
	if h.Shard != nil && recovers {
		h.Shard = h.Shard.recovered()
	}
	return h
}

// recoveryLoss is what a recovery costs. It depends only on the log, so survivors with the same one agree on it.
func (s *State) recoveryLoss() gap.Loss {
	loss := gap.Loss{Cause: gap.Recovery, From: s.o.Keyspace.Latest()}
	tx := s.o.Keyspace.Begin(0)
	defer tx.End()
	engine.GapsOf(tx).NoteReceipts(&loss)
	return loss
}

// snapshot is a snapshot that is being taken.
type snapshot struct {
	head   head
	frozen *engine.Frozen
}

func (s *snapshot) write(w io.Writer) error {
	return writeStream(w, s.head, func(write func([]byte) error) (int, error) {
		var buf []byte
		for more := true; more; {
			buf, more = s.frozen.Append(buf[:0], streamChunk)
			if err := write(buf); err != nil {
				return 0, err
			}
			if cap(buf) > 4*streamChunk {
				buf = nil // a large sliding log has made it grow
			}
		}
		return s.frozen.Keys(), nil
	})
}

// Persist writes the snapshot.
func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	err := s.write(sink)
	if err == nil {
		err = sink.Close()
	} else {
		err = errors.Join(err, sink.Cancel())
	}
	if err != nil {
		return fmt.Errorf("write a snapshot: %w", err)
	}
	return nil
}

// Release ends the view of the keyspace.
func (s *snapshot) Release() { s.frozen.Close() }

// Restore replaces the state with that of a snapshot. If there is an error, only a part of it is there, so
// the node must end.
func (s *State) Restore(r io.ReadCloser) error {
	s.Lock()
	err := s.restore(r)
	s.Unlock()
	if err != nil {
		err = fmt.Errorf("restore a snapshot: %w", err)
		s.o.Fatal(err)
		return err
	}
	s.o.Changed()
	return nil
}

func (s *State) restore(r io.Reader) error {
	s.Applied.Lock()
	defer s.Applied.Unlock()
	from, err := openStream(r)
	if err != nil {
		return err
	}
	h := from.head
	if err := s.canRead(h.Meta.Settings.Level); err != nil {
		return err
	}
	s.ahead.Store(0)
	s.fenced = Fence{}
	var helpers sync.WaitGroup
	defer helpers.Wait()
	if err := s.o.Keyspace.Replace(h.Latest, helpers.Go, from.each); err != nil {
		return err
	}
	s.fence, s.meta, s.config = h.Fence, h.Meta, h.configuration()
	if s.meta.Members == nil {
		s.meta.Members = map[string]Member{}
	}
	s.restoreScripts(&h)
	s.recent = recentChanges{}
	s.setShard(h.Shard)
	s.level.Store(int64(h.Meta.Settings.Level))
	s.index.Store(h.Index)
	s.setClock()
	return nil
}
