package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/server/internal/config/diff"
	"github.com/stint-dev/stint/server/internal/revision"
)

// Change is an operator's apply or rollback.
type Change struct {
	// Files replaces the documents of the given kinds, and Remove lists the kinds to drop. Other documents are
	// unchanged.
	Files  map[revision.Kind][]revision.File `json:"files,omitempty"`
	Remove []revision.Kind                   `json:"remove,omitempty"`

	// Rollback restores the documents of revision To, or of the previous revision if To is 0. After a rollback, To
	// is required. Rollback cannot be combined with Files or Remove.
	Rollback bool   `json:"rollback,omitempty"`
	To       uint64 `json:"to,omitempty"`

	If        *uint64 `json:"if,omitempty"` // the expected current revision number (0 for no revision); nil skips the check
	DryRun    bool    `json:"dry_run,omitempty"`
	Confirmed bool    `json:"confirmed,omitempty"` // allows the change to drop policies, end limits, lower calendar quotas and reset counters
	Author    string  `json:"author"`
}

// Result is what a Change has done, or would do.
type Result struct {
	Base     uint64          `json:"base"`               // the revision that the change was compared with, for use in Change.If
	Restores uint64          `json:"restores,omitempty"` // the revision that a rollback goes back to
	Changed  []revision.Kind `json:"changed"`            // empty: there is nothing to do
	Changes  []diff.Change   `json:"changes"`            // may be empty although r.Changed is not, as when `stint apply` sends the files already in force
	Warnings []string        `json:"warnings"`

	Revision *revision.Revision `json:"revision,omitempty"` // the new revision, or nil if none was made
	Behind   []string           `json:"behind,omitempty"`   // nodes that have not confirmed the new revision; they enforce it once they catch up
}

// NeedsConfirmation reports whether the change is rejected without Change.Confirmed.
func (r *Result) NeedsConfirmation() bool {
	return slices.ContainsFunc(r.Changes, func(c diff.Change) bool { return c.Confirm })
}

// Size limits of a Change in bytes, so that it fits in a call between nodes.
const (
	maxAuthor = 200
	maxName   = 4096
	maxSent   = 32 << 20
)

// Timeout bounds an operator's call, so that a leader that has stopped responding gives an error.
const Timeout = 20 * time.Second

// Change runs an apply or rollback on the leader. If that makes a revision, Change waits up to awaitTimeout for all
// nodes to enforce it: see Result.Behind. A Result together with an error means that the change is in force, but
// could not be saved.
func (c *Controller) Change(ctx context.Context, q Change) (*Result, error) {
	if err := q.validate(); err != nil {
		return nil, invalidError(err)
	}
	release, err := c.admitUpload(&q)
	if err != nil {
		return nil, err
	}
	defer release()
	r, err := c.callLeader(ctx, &request{Change: &q})
	switch {
	case err != nil:
		return nil, c.explainRejection(&q, err)
	case r.Result == nil:
		return nil, errUpgrading
	case r.Result.Revision != nil:
		r.Result.Behind = c.awaitRevisionOnAllNodes(ctx, r.Result.Revision.Number)
	}
	if q.DryRun || c.o.AwaitSync == nil {
		return r.Result, nil
	}
	// Wait even if there was nothing to do, because q may repeat a change that is not on disk yet.
	if err := c.o.AwaitSync(ctx); err != nil {
		return r.Result, &Error{Unclear, fmt.Sprintf("revision %d is in force, but %v", c.State().Current.Number, err)}
	}
	return r.Result, nil
}

func (q *Change) validate() (err error) {
	size := 0
	for k, files := range q.Files {
		err = errors.Join(err, k.Check())
		for _, f := range files {
			size += len(f.Name) + len(f.Text)
			if len(f.Name) > maxName {
				return fmt.Errorf("the name of a file has %d bytes: want at most %d", len(f.Name), maxName)
			}
		}
	}
	for _, k := range q.Remove {
		err = errors.Join(err, k.Check())
		if q.Files[k] != nil {
			return fmt.Errorf("%s are both given and removed in the same change: either apply or remove them", k)
		}
	}
	switch edits := len(q.Files)+len(q.Remove) > 0; {
	case err != nil:
		return err
	case edits == q.Rollback:
		return errors.New("a change must be either a rollback or a list of files to apply or remove")
	case q.To > 0 && !q.Rollback:
		return errors.New("a target revision is valid only for a rollback")
	case size > maxSent:
		return fmt.Errorf("the files have %d bytes together: want at most 32 MiB", size)
	case len(q.Author) > maxAuthor:
		return fmt.Errorf("the author has %d bytes: want at most %d", len(q.Author), maxAuthor)
	}
	return nil
}

// errStalePlan aborts an edit whose plan was made for an earlier revision.
var errStalePlan = errors.New("another revision was committed while the change was being planned")

func (c *Controller) serveChange(ctx context.Context, q *Change) (*Result, error) {
	if err := q.validate(); err != nil {
		return nil, invalidError(err)
	}
	unlock, err := lock(ctx, c.planning)
	if err != nil {
		return nil, err
	}
	defer unlock()
	for {
		s, set, level, err := c.readCommittedState(ctx)
		if err != nil {
			return nil, err
		}
		if now := s.Current; q.If != nil && *q.If != now.Number {
			return nil, conflictError(*q.If, now)
		}
		p, err := c.planChange(q, s, set, level)
		if err == nil {
			err = c.checkPeerMemory(ctx, p.parseBytes, q.Rollback)
		}
		if err != nil {
			return nil, invalidError(err)
		}
		if err := checkFormatLevel(level, &p.draft); err != nil {
			return nil, &Error{Upgrading, err.Error()}
		}
		c.addEndedGrantCounts(ctx, p)
		switch {
		case q.DryRun || len(p.Changed) == 0:
			return p.result(), nil
		case p.NeedsConfirmation() && !q.Confirmed:
			return nil, unconfirmedError(p.Changes)
		}
		withdraw := c.o.Rules.Offer(p.rules)
		err = c.commitEdit(ctx, func(e *edit) error {
			if e.Current.Number != p.Base {
				return errStalePlan
			}
			p.draft.Time = c.now()
			e.supersedePendingFiles(&p.draft, c.members())
			err := p.commit(e)
			p.Revision = &e.Current
			return err
		})
		withdraw()
		if err == nil {
			return p.result(), nil
		} else if err != errStalePlan {
			return nil, toError(err)
		}
	}
}

func conflictError(want uint64, now revision.Revision) error {
	if now.Number == 0 {
		return &Error{Conflict, fmt.Sprintf("there is no revision yet, and the change is for revision %d", want)}
	}
	return &Error{Conflict, fmt.Sprintf("the change is for revision %d, but revision %d by %q is in force: look at the difference again", want, now.Number, now.Author)}
}

func unconfirmedError(all []diff.Change) error {
	var names []string
	for _, c := range all {
		if c.Confirm && len(names) < maxNamed {
			names = append(names, c.Name)
		}
	}
	return &Error{Unconfirmed, "the change drops a policy, ends a limit, lowers a quota or resets counters, so it must be confirmed: " + strings.Join(names, "; ")}
}
