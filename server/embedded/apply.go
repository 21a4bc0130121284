package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/server/internal/access/audit"
	"github.com/stint-dev/stint/server/internal/config/control"
	"github.com/stint-dev/stint/server/internal/config/diff"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

// Kind identifies one of the configuration's three documents: policies, rules or Envoy rules.
type Kind string

// The kinds, with the formats of Config.PoliciesFile, RulesFile and EnvoyRulesPath.
const (
	Policies   = Kind(revision.Policies)
	Rules      = Kind(revision.Rules)
	EnvoyRules = Kind(revision.EnvoyRules)
)

// File is one configuration file. Only the kind EnvoyRules can have several files.
type File struct {
	Kind Kind
	// Path is the file to read if Text is nil. For EnvoyRules it may be a directory. If Text is set, Path only
	// names the file in messages.
	Path string
	Text []byte
}

// Change describes a configuration change for Apply. Set Files, Remove or both; or else set Rollback.
type Change struct {
	Files  []File // the files of each kind replace that kind's document; other kinds are unchanged
	Remove []Kind

	Rollback bool   // restore an earlier revision, as a new one
	To       uint64 // the revision that Rollback restores; 0: the previous one, which is an error after a rollback

	// IfRevision, if not nil, makes the change fail with ErrConflict unless the current revision has this number.
	// The value 0 requires that no revision exists yet. To make exactly the change that a dry run showed, point
	// IfRevision at the dry run's ChangeResult.Base.
	IfRevision *uint64
	DryRun     bool   // only compute the result; it needs no confirmation
	Confirmed  bool   // allow the change to drop policies, remove limits, lower calendar quotas and reset counters
	Author     string // optional; the revision's author is "application (Author)"
}

// ChangeResult describes the change that Apply has made or, in a dry run, would make.
type ChangeResult struct {
	Base     uint64 // the revision that the change is compared with; 0: there was none
	Revision uint64 // the new revision; 0 after a dry run, and if nothing changes
	Restores uint64 // the revision that a rollback goes back to

	Changed     []Kind
	Differences []Difference
	Warnings    []string

	// NeedsConfirmation means that the change is rejected unless Change.Confirmed is set, because a Difference
	// requires confirmation.
	NeedsConfirmation bool

	// Behind names the nodes that have not confirmed the new revision. They enforce it once they catch up.
	Behind []string
}

// Difference is a policy, rule or Envoy limit that differs between two configurations.
type Difference struct {
	Kind          Kind
	Name          string
	Action        string // "added", "changed" or "removed"
	Before, After string // one-line descriptions; they include the header values that rules match, which may be secrets
	Consequence   string // a sentence for an operator, or ""
	Confirm       bool   // this difference requires Change.Confirmed
}

// Revision is one version of the configuration.
type Revision struct {
	Number   uint64 // starts at 1
	Time     time.Time
	Author   string
	Source   string // "files", "apply" or "rollback"
	Restores uint64 // the revision that a rollback has gone back to
	Changed  []Kind
	Warnings []string // warnings about files that were adopted automatically, without confirmation
	Files    []File   // the files of all documents; omitted by Server.Revisions
}

// Errors of Apply, Revisions, Revision and Diff, for errors.Is. Every error except ErrIndeterminate means that
// nothing was changed.
var (
	ErrInvalid       = errors.New("stint: a file or an argument is invalid, or the revision is not in the history")
	ErrConflict      = errors.New("stint: the current revision does not match Change.IfRevision")
	ErrUnconfirmed   = errors.New("stint: the change needs Change.Confirmed")
	ErrUpgrading     = errors.New("stint: a node runs a release that is too old for this change")
	ErrUnavailable   = errors.New("stint: there is no leader; a retry may succeed")
	ErrIndeterminate = errors.New("stint: the outcome is unknown: the change may have been applied, or may be applied later")
)

var errorOfCode = map[control.Code]error{
	control.Invalid: ErrInvalid, control.Conflict: ErrConflict, control.Unconfirmed: ErrUnconfirmed,
	control.Upgrading: ErrUpgrading, control.Unavailable: ErrUnavailable, control.Unclear: ErrIndeterminate,
}

// revisionError keeps the message of the wrapped error, and matches one of the exported errors above under
// errors.Is.
type revisionError struct{ error }

func (e revisionError) Unwrap() error { return e.error }

func (e revisionError) Is(target error) bool {
	if cause := new(control.Error); errors.As(e.error, &cause) {
		return target == errorOfCode[cause.Code]
	}
	return target == ErrInvalid
}

// runRevisionCall runs f as an in-process call of the embedding application. Shutdown cancels f's context and waits
// for f to return.
func (s *Server) runRevisionCall(ctx context.Context, f func(context.Context) error) error {
	if isClosed(s.stopping) || !s.calls.Enter() {
		return ErrClosed
	}
	defer s.calls.Leave()
	if s.revisions == nil {
		return s.cfg.rewordError(fmt.Errorf("a sidecar keeps no revisions, so call a node of its upstream: %w", errors.ErrUnsupported))
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, control.Timeout)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		select {
		case <-s.stopping:
			cancel()
		case <-ctx.Done():
		}
	})
	if err := f(ctx); err != nil {
		return s.cfg.rewordError(revisionError{err})
	}
	return nil
}

// Apply makes a new revision of the configuration, as `stint apply` and `stint config rollback` do, and returns
// when every node that can be reached enforces it. It can be called on any node of any shard. In a sidecar the
// error wraps errors.ErrUnsupported, as it does for Revisions, Revision and Diff.
func (s *Server) Apply(ctx context.Context, c Change) (result ChangeResult, err error) {
	err = s.runRevisionCall(ctx, func(ctx context.Context) error {
		var r *control.Result
		q, warnings, err := c.toControlChange()
		if err == nil {
			r, err = s.revisions.Change(ctx, q)
		}
		s.revisions.Audit(audit.Line{Via: "Apply"}, &q, r, err)
		if err != nil {
			return err
		}
		result = ChangeResult{Base: r.Base, Restores: r.Restores, Changed: kindsOf(r.Changed), Differences: differencesOf(r.Changes),
			Warnings: append(warnings, r.Warnings...), NeedsConfirmation: r.NeedsConfirmation(), Behind: r.Behind}
		if r.Revision != nil {
			result.Revision = r.Revision.Number
		}
		return nil
	})
	return result, err
}

func (c *Change) toControlChange() (q control.Change, warnings []string, err error) {
	q = control.Change{Files: map[revision.Kind][]revision.File{}, Rollback: c.Rollback, To: c.To, If: c.IfRevision, DryRun: c.DryRun, Confirmed: c.Confirmed}
	q.Author, err = control.Author("application", c.Author)
	for _, k := range c.Remove {
		q.Remove = append(q.Remove, revision.Kind(k))
	}
	for _, f := range c.Files {
		k, files := revision.Kind(f.Kind), []revision.File{{Name: cmp.Or(f.Path, string(f.Kind)), Text: f.Text}}
		if f.Text == nil && f.Path != "" {
			read, skipped, failed := rules.ReadFiles(f.Path, f.Kind == EnvoyRules)
			for _, w := range skipped {
				warnings = append(warnings, w.String())
			}
			files, err = read, errors.Join(err, failed)
		}
		q.Files[k] = append(q.Files[k], files...)
	}
	return q, warnings, err
}

// Revisions returns the retained revisions, oldest first and without their files. The last is the current revision.
func (s *Server) Revisions(ctx context.Context) (all []Revision, err error) {
	err = s.runRevisionCall(ctx, func(ctx context.Context) error {
		kept, err := s.revisions.History(ctx)
		for _, r := range kept {
			all = append(all, revisionOf(r))
		}
		return err
	})
	return all, err
}

// Revision returns a retained revision with its files. The number 0 selects the current revision.
func (s *Server) Revision(ctx context.Context, number uint64) (r Revision, err error) {
	err = s.runRevisionCall(ctx, func(ctx context.Context) error {
		content, err := s.revisions.Get(ctx, number)
		if err != nil {
			return err
		}
		r = revisionOf(content.Revision)
		for _, k := range revision.Kinds {
			for _, f := range content.Files[k] {
				r.Files = append(r.Files, File{Kind(k), f.Name, f.Text})
			}
		}
		return nil
	})
	return r, err
}

// Diff returns the differences between two retained revisions. If to is 0, the target is the current revision. If
// from is 0, the target is compared with its predecessor. To compare files with the current revision, call Apply
// with DryRun.
func (s *Server) Diff(ctx context.Context, from, to uint64) (all []Difference, err error) {
	err = s.runRevisionCall(ctx, func(ctx context.Context) error {
		d, err := s.revisions.Diff(ctx, from, to)
		all = differencesOf(d.Changes)
		return err
	})
	return all, err
}

func revisionOf(r revision.Revision) Revision {
	return Revision{Number: r.Number, Time: r.Time, Author: r.Author, Source: string(r.Source), Restores: r.Restores, Changed: kindsOf(r.Changed), Warnings: slices.Clone(r.Warnings)}
}

func kindsOf(all []revision.Kind) (kinds []Kind) {
	for _, k := range all {
		kinds = append(kinds, Kind(k))
	}
	return kinds
}

func differencesOf(changes []diff.Change) (all []Difference) {
	for _, c := range changes {
		all = append(all, Difference{Kind(c.Kind), c.Name, c.Action, c.Before, c.After, c.Consequence, c.Confirm})
	}
	return all
}
