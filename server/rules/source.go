package rules

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/internal/watch"
)

// Source is the policies file of a running server. Its policies come into force as part of a revision. Only while no
// revision has policies, as during an upgrade, does the leader apply its own file: when it reads it, and when it begins to
// lead.
type Source struct {
	path  string // "": there is none
	alone bool
	log   *slog.Logger

	file    atomic.Pointer[loadedPolicies] // as last read
	failing atomic.Bool                    // the last reading had a mistake

	// forceApply says that an edit or a request has not yet been applied or left to the leader. Only then does a reload
	// replace a file that another node has read later.
	forceApply atomic.Bool
}

type loadedPolicies struct {
	*Policies
	parsed *Parsed
	at     time.Time // decides between the files of several nodes
	loaded time.Time // later than at if the watcher has found the same policies again
	byName map[string]*engine.Policy
}

// readTimeOnEngineClock returns at as a time of decisions, which a correction of the wall clock does not set back.
func (f *loadedPolicies) readTimeOnEngineClock(tx *engine.Tx) int64 {
	at := f.at.UnixNano()
	if tx.FromWall(at) == at {
		return at
	}
	// The correction may have come after the reading, so the file's age is taken from the monotonic clock.
	now := time.Now()
	return tx.FromWall(now.UnixNano() - int64(now.Sub(f.at)))
}

// Open reads the file for the first time. An empty path means no file. alone says that no other node can have
// read a different file.
func Open(path string, alone bool, log *slog.Logger) (*Source, error) {
	s := &Source{path: path, alone: alone, log: log}
	if path == "" {
		return s, nil
	}
	return s, s.loadLocalFile(watch.Attempt{})
}

func (s *Source) loadLocalFile(a watch.Attempt) error {
	parsed, err := readOptionFile(revision.Policies, s.path, a)
	if changed := a.Confirm(); changed != nil {
		return changed
	}
	s.failing.Store(err != nil)
	if err != nil {
		s.forceApply.Store(false) // other nodes may move on before the file is repaired
		return err
	}
	now, f := time.Now(), parsed.Policies
	r := &loadedPolicies{f, parsed, now, now, make(map[string]*engine.Policy, len(f.All))}
	if last := s.file.Load(); last != nil {
		if a.Trigger == watch.Change && last.Hash == f.Hash {
			r.at = last.at // a repair, a retry or a new comment must not make an outdated file the newest
		} else {
			s.forceApply.Store(true)
		}
	}
	tiered := new(policy.Set).Edit() // only a policy of a set finds its tiers
	for _, p := range f.All {
		r.byName[p.Name] = new(engine.NewPolicy(p))
		if p.HasTiers() {
			_ = tiered.Put(p) // a file has no more policies than a set
			r.byName[p.Name] = tiered.Get([]byte(p.Name))
		}
	}
	s.file.Store(r)
	if !a.Retry {
		logWarnings(s.log, f.Warnings)
	}
	return nil
}

// State returns when the file was last read without a mistake, and whether the last reading had one.
func (s *Source) State() (read time.Time, failing bool) {
	if f := s.file.Load(); f != nil {
		read = f.loaded
	}
	return read, s.failing.Load()
}

// Loaded returns the last valid content of the file, or nil.
func (s *Source) Loaded() *Parsed {
	if f := s.file.Load(); f != nil {
		return f.parsed
	}
	return nil
}

// revisionManagesPolicies reports whether the policies are those of a revision.
func revisionManagesPolicies(tx *engine.Tx) bool {
	return revision.Decode(tx.PolicySet().Attachments()).Manages(revision.Policies)
}

// Differs reports whether the policies in force come from another file than the one that this node has last loaded.
// Having no file differs from having one.
func (s *Source) Differs(tx *engine.Tx) bool {
	var hash string
	if f := s.file.Load(); f != nil {
		hash = f.Hash
	}
	return tx.PolicyFile().Hash != hash
}

// Policy returns a policy as the file has it, for answers before any state is known, or nil.
func (s *Source) Policy(name []byte) *engine.Policy {
	if f := s.file.Load(); f != nil {
		return f.byName[string(name)]
	}
	return nil
}

// Where returns the file and the line where a policy begins. If this node's file has no such policy, that of
// another node has, and Where returns the file alone.
func (s *Source) Where(name string) string {
	if f := s.file.Load(); f != nil && f.Lines[name] > 0 {
		return s.path + ":" + strconv.Itoa(f.Lines[name])
	}
	return s.path
}

// Begin applies the policies of the file before the first decision. If there is no file, policies from an
// earlier file become ordinary ones, which POLICY SET can change. It does nothing if a revision has the policies.
func (s *Source) Begin(tx *engine.Tx) error {
	if revisionManagesPolicies(tx) {
		return nil
	}
	if s.file.Load() != nil {
		err := s.applyPolicies(tx, s.alone)
		if errors.Is(err, engine.ErrLevel) {
			s.log.Warn(awaitingUpgrade, "file", s.path)
		} else if err != nil {
			s.log.Error(notApplied, "file", s.path, "error", err)
		}
		return err
	}
	if tx.ReleasePolicies() {
		s.log.Info("there is no policies file any more: POLICY SET may change the policies that came from it")
	}
	return nil
}

// What the log says after an error of apply.
const (
	notApplied      = "the policies file is not applied, the policies stay as they were"
	awaitingUpgrade = "the policies file is applied as soon as all nodes run this version of stint; until then the policies stay as they were"
)

// applyPolicies replaces the policies of the last file with those of this one. If nodes have different files, the one
// that was read last counts, according to their clocks. With now, this one always counts.
func (s *Source) applyPolicies(tx *engine.Tx, force bool) error {
	f, used := s.file.Load(), tx.PolicyFile()
	from := engine.PolicyFile{Hash: f.Hash, Read: f.readTimeOnEngineClock(tx)}
	if force {
		from.Read = max(from.Read, used.Read+1)
	}
	before := tx.Policies()
	applied, err := tx.ApplyPolicies(f.All, from)
	for _, old := range before {
		switch p := tx.Policy([]byte(old.Name)); {
		case p == nil:
			s.log.Warn("a policy is deleted with its overrides and blocks, because this node's policies file lacks it", "policy", old.Name, "file", s.path)
		case p.Kind != old.Kind:
			s.log.Warn("a policy has another algorithm: usage, blocks and exemptions stay, but check the overrides that have a limit", "policy", old.Name)
		}
	}
	switch {
	case errors.Is(err, engine.ErrLevel): // the file is not at fault
	case err != nil:
		s.failing.Store(true)
	case applied:
		s.log.Info("the policies file is applied", "file", s.path, "policies", len(f.All))
	case used.Hash != f.Hash:
		s.log.Warn("the policies file of this node is not applied: another node has read a different one later, which counts until a revision has the policies; give all the same, and send SIGHUP to all",
			"file", s.path, "other_read", time.Unix(0, tx.Wall(used.Read)).UTC().Format(time.RFC3339))
	}
	return err
}

// updateTimeout limits the wait for a majority.
const updateTimeout = 10 * time.Second

// Reload reads the file again for a SIGHUP and applies it. If there is a mistake, nothing changes.
func (s *Source) Reload(decides store.Store) { _ = s.TryReload(context.Background(), decides) }

// TryReload is Reload, and also returns the error that it logs.
func (s *Source) TryReload(ctx context.Context, decides store.Store) error {
	return s.Load(ctx, watch.Attempt{Trigger: watch.Signal}, decides)
}

// unappliedError is the error of a valid file that could not be applied. A later leader may do that without a reload.
type unappliedError struct {
	error
	hash string
}

func (u unappliedError) Unwrap() error { return u.error }

// Applied reports whether the file is in force by now.
func (u unappliedError) Applied(tx *engine.Tx) bool { return tx.PolicyFile().Hash == u.hash }

// Load is TryReload for package embedded, which has other triggers than SIGHUP. Without decides it only reads the file.
func (s *Source) Load(ctx context.Context, a watch.Attempt, decides store.Store) error {
	if err := s.loadLocalFile(a); err != nil {
		a.Failed("the policies file is not taken over, the policies from before stay in use", s.log, err)
		return err
	}
	if decides == nil {
		s.forceApply.Store(false)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, updateTimeout)
	defer cancel()
	var failure error // of the last run, because only that one counts
	var differs bool
	switch err := decides.Update(ctx, func(tx *engine.Tx) {
		failure = nil
		if !revisionManagesPolicies(tx) {
			failure = s.applyPolicies(tx, s.alone || s.forceApply.Load())
		}
		differs = s.Differs(tx)
	}); {
	case errors.Is(err, store.ErrNotLeader):
		s.log.Info(a.Say("the policies file is read again; the leader applies its own, and this node will when it leads; with shards, only in shard 1"), "file", s.path)
	case err != nil:
		next := "send the signal again"
		if a.Trigger == watch.Change {
			next = "it will be retried"
		}
		a.Failed("the policies file is read again, but not surely applied: "+next, s.log, err, "file", s.path)
		return unappliedError{fmt.Errorf("%s is not surely applied: %w", s.path, err), s.file.Load().Hash}
	case failure != nil:
		if !errors.Is(failure, engine.ErrLevel) {
			a.Failed(notApplied, s.log, failure, "file", s.path)
		} else if !a.Retry {
			s.log.Warn(a.Say(awaitingUpgrade), "file", s.path)
		}
		return unappliedError{fmt.Errorf("%s: %w", s.path, failure), s.file.Load().Hash}
	case differs: // apply has logged why
	default:
		s.log.Info(a.Say("the policies file is read again and counts"), "file", s.path, "policies", len(s.file.Load().All))
	}
	s.forceApply.Store(false)
	return nil
}
