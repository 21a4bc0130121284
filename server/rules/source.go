package rules

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/internal/watch"
)

// Source is the policies file of a running server. Normally its policies take effect through a revision. While no
// revision manages the policies, the leader applies its local file directly, on each reload and on
// becoming leader.
type Source struct {
	path  string // "" if there is no policies file
	alone bool
	log   *slog.Logger

	file    atomic.Pointer[loadedPolicies] // the last successful load
	failing atomic.Bool                    // the last attempt to load or apply the file failed

	// forceApply makes a reload win even if another node read a different file more recently. A file edit or an
	// explicit reload sets it. It is cleared once the file is applied, left to the leader, or found invalid.
	forceApply atomic.Bool
}

type loadedPolicies struct {
	*Policies
	parsed *Parsed
	at     time.Time // the read time; if nodes have different files, the latest read wins
	loaded time.Time // time of the last load; unlike the field "at", it advances when the watcher reloads identical policies
	byName map[string]*engine.Policy
}

// readTimeOnEngineClock converts f.at to the clock used for decisions, which does not go back when the wall clock
// is corrected.
func (f *loadedPolicies) readTimeOnEngineClock(tx *engine.Tx) int64 {
	at := f.at.UnixNano()
	if tx.FromWall(at) == at {
		return at
	}
	// The wall clock may have been corrected after the file was read, so take the file's age from the monotonic
	// clock.
	now := time.Now()
	return tx.FromWall(now.UnixNano() - int64(now.Sub(f.at)))
}

// Open reads the file for the first time. An empty path means no file. Set alone if there is no other node that
// could have read a different file.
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
		s.forceApply.Store(false) // other nodes may load newer files before this file is repaired
		return err
	}
	now, f := time.Now(), parsed.Policies
	r := &loadedPolicies{f, parsed, now, now, make(map[string]*engine.Policy, len(f.All))}
	if last := s.file.Load(); last != nil {
		if a.Trigger == watch.Change && last.Hash == f.Hash {
			r.at = last.at // keep the read time of unchanged policies, so that an outdated file does not become the newest
		} else {
			s.forceApply.Store(true)
		}
	}
	tiered := new(policy.Set).Edit() // a policy can look up its tiers only if it belongs to a Set
	for _, p := range f.All {
		r.byName[p.Name] = new(engine.NewPolicy(p))
		if p.HasTiers() {
			_ = tiered.Put(p) // cannot fail: a Set can hold as many policies as a file
			r.byName[p.Name] = tiered.Get([]byte(p.Name))
		}
	}
	s.file.Store(r)
	if !a.Retry {
		logWarnings(s.log, f.Warnings)
	}
	return nil
}

// State returns the time of the last successful load, and whether the most recent attempt to load or apply the file
// failed.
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

func revisionManagesPolicies(tx *engine.Tx) bool {
	return revision.Decode(tx.PolicySet().Attachments()).Manages(revision.Policies)
}

// Differs reports whether the policies in force come from a different file than this node last loaded. Having no
// file counts as different from having one.
func (s *Source) Differs(tx *engine.Tx) bool {
	var hash string
	if f := s.file.Load(); f != nil {
		hash = f.Hash
	}
	return tx.PolicyFile().Hash != hash
}

// Policy returns a policy as defined in the local file, or nil. It is used to reply to checks before any stored
// state is available.
func (s *Source) Policy(name []byte) *engine.Policy {
	if f := s.file.Load(); f != nil {
		return f.byName[string(name)]
	}
	return nil
}

// Where returns the location of a policy as file:line. It returns only the path if the local file lacks the policy,
// as when the policy comes from another node's file.
func (s *Source) Where(name string) string {
	if f := s.file.Load(); f != nil && f.Lines[name] > 0 {
		return s.path + ":" + strconv.Itoa(f.Lines[name])
	}
	return s.path
}

// Begin applies the policies of the file before the first decision. If there is no file, policies from an earlier
// file become ordinary ones, which POLICY SET can change. It does nothing if a revision manages the policies.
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

// Log messages for errors from applyPolicies.
const (
	notApplied      = "the policies file is not applied, the policies stay as they were"
	awaitingUpgrade = "the policies file is applied as soon as all nodes run this version of stint; until then the policies stay as they were"
)

// applyPolicies installs the policies of the local file, and keeps those of earlier files that it omits. If nodes
// have different files, the most recently read file wins, according to the nodes' clocks. If force is set, the
// local file always wins.
func (s *Source) applyPolicies(tx *engine.Tx, force bool) error {
	f, used := s.file.Load(), tx.PolicyFile()
	if err := f.parsed.CheckNew(InForce{Policies: tx.PolicySet()}, nil); err != nil {
		s.failing.Store(true)
		return err
	}
	from := engine.PolicyFile{Hash: f.Hash, Read: f.readTimeOnEngineClock(tx)}
	if force {
		from.Read = max(from.Read, used.Read+1)
	}
	before, omitted := tx.Policies(), revision.OmittedBy(tx.PolicySet(), f.All)
	applied, err := tx.ApplyPolicies(slices.Concat(f.All, omitted), from)
	if applied {
		err = tx.EditPolicies(func(set *policy.Set) error {
			revision.MarkOmitted(set, omitted)
			return nil
		})
	}
	if applied && len(omitted) > 0 {
		s.log.Warn(revision.OmittedWarning, "count", len(omitted), "file", s.path)
	}
	for _, old := range before {
		if p := tx.Policy([]byte(old.Name)); p != nil && p.Kind != old.Kind {
			s.log.Warn("a policy's algorithm has changed: usage, blocks and exemptions are kept, but review the overrides that set a limit", "policy", old.Name)
		}
	}
	switch {
	case errors.Is(err, engine.ErrLevel): // the file is not at fault
	case err != nil:
		s.failing.Store(true)
	case applied:
		s.log.Info("the policies file is applied", "file", s.path, "policies", len(f.All))
	case used.Hash != f.Hash:
		s.log.Warn("the policies file of this node is not applied: another node loaded a different file more recently, which stays in force until a revision manages the policies; give all nodes the same file, and send SIGHUP to all",
			"file", s.path, "other_read", time.Unix(0, tx.Wall(used.Read)).UTC().Format(time.RFC3339))
	}
	return err
}

// updateTimeout limits the wait for a quorum.
const updateTimeout = 10 * time.Second

// unappliedError is returned for a valid file that could not be applied. A later leader may still apply the file
// without a reload.
type unappliedError struct {
	error
	hash string
}

func (u unappliedError) Unwrap() error { return u.error }

// Applied reports whether the file has been applied since the error.
func (u unappliedError) Applied(tx *engine.Tx) bool { return tx.PolicyFile().Hash == u.hash }

// Load rereads the file and applies it. If the file is invalid, nothing changes. It logs the error that it returns.
// If the store is nil, Load only reads the file.
func (s *Source) Load(ctx context.Context, a watch.Attempt, decides store.Store) error {
	if err := s.loadLocalFile(a); err != nil {
		a.Failed("reloading the policies file failed; the previous policies stay in use", s.log, err)
		return err
	}
	if decides == nil {
		s.forceApply.Store(false)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, updateTimeout)
	defer cancel()
	var failure error // Update may run the callback again, and only the last result counts
	var differs bool
	switch err := decides.Update(ctx, func(tx *engine.Tx) {
		failure = nil
		if !revisionManagesPolicies(tx) {
			failure = s.applyPolicies(tx, s.alone || s.forceApply.Load())
		}
		differs = s.Differs(tx)
	}); {
	case errors.Is(err, store.ErrNotLeader):
		s.log.Info(a.Say("the policies file was reloaded, but applies only if this node becomes the leader (of shard 1, if sharded); the current leader uses its own file"), "file", s.path)
	case err != nil:
		next := "send the signal again"
		if a.Trigger == watch.Change {
			next = "it will be retried"
		}
		a.Failed("the policies file was reloaded, but may not have been applied: "+next, s.log, err, "file", s.path)
		return unappliedError{fmt.Errorf("%s may not have been applied: %w", s.path, err), s.file.Load().Hash}
	case failure != nil:
		if !errors.Is(failure, engine.ErrLevel) {
			a.Failed(notApplied, s.log, failure, "file", s.path)
		} else if !a.Retry {
			s.log.Warn(a.Say(awaitingUpgrade), "file", s.path)
		}
		return unappliedError{fmt.Errorf("%s: %w", s.path, failure), s.file.Load().Hash}
	case differs: // applyPolicies has logged the reason, unless a revision manages the policies
	default:
		s.log.Info(a.Say("the policies file is read again and in force"), "file", s.path, "policies", len(s.file.Load().All))
	}
	s.forceApply.Store(false)
	return nil
}
