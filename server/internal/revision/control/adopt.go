package control

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

// This file is the leader's side of an adoption.

// Begin adopts the files of a single node, in the transaction with which it begins to lead or, without a Raft log, starts.
// So it decides nothing under the files of its last run. It returns why they are refused.
func (c *Controller) Begin(tx *engine.Tx) error {
	defer c.Wake()
	m := c.members()
	if len(m.voters) != 1 || m.voters[0] != m.self {
		return nil
	}
	own := c.localReport(m)
	c.setLogBaseline(tx.PolicySet())
	var refused string
	_, err := runEdit(tx, func(e *edit) error {
		if e.Empty() && !shouldStoreReport(e.State, own) {
			return nil
		}
		own.Seq = e.Reports[own.ID].Seq
		e.Record(own.ID, own.Report, c.now())
		c.adoptPendingFiles(e, m, nil)
		refused = e.Refused
		return nil
	})
	switch {
	case refused != "":
		return &Error{Invalid, refused}
	case hasCode(err, Upgrading):
		return nil
	}
	return err
}

func (c *Controller) now() time.Time { return c.o.Now().UTC().Truncate(time.Millisecond) }

// adoptReportedFiles records a report, if there is one, and adopts the files that a majority then supports.
func (c *Controller) adoptReportedFiles(ctx context.Context, r *nodeReport) (stored *reportAck, err error) {
	unlock, err := lock(ctx, c.adopting)
	if err != nil {
		return nil, err
	}
	defer unlock()
	fetched := map[documentKey]*rules.Parsed{}
	for again := true; again; {
		var m members
		var missing []documentKey
		c.precomputeRuleReviews(fetched)
		err := c.commitEdit(ctx, func(e *edit) error {
			m = c.members()
			if !m.has(m.self) {
				return errNoLeader
			}
			if r != nil && !m.has(r.ID) {
				return &Error{Unavailable, "the leader has not heard of this node yet"}
			}
			stored = new(reportAck)
			if r != nil {
				stored.OK = e.Record(r.ID, r.Report, c.now())
				stored.Seq = e.Reports[r.ID].Seq
			}
			missing = c.adoptPendingFiles(e, m, fetched)
			stored.Refused = e.Refused
			return nil
		})
		if err != nil {
			return nil, err
		}
		for _, w := range missing {
			fetched[w] = c.fetchDocument(ctx, m, w)
			if fetched[w] == nil {
				c.fetchFailed.Store(true)
			}
		}
		again = len(missing) > 0
	}
	return stored, nil
}

// adoptPendingFiles makes one revision of all kinds that are pending, and saves the state. If it needs documents that are neither this
// node's nor fetched, it adopts nothing and returns them.
func (c *Controller) adoptPendingFiles(e *edit, m members, fetched map[documentKey]*rules.Parsed) (missing []documentKey) {
	maps.DeleteFunc(e.Reports, m.hasLeft)
	e.Save(e.set)
	pending := e.Pending(m.voters, e.supportersOfUnfetched(fetched, m)...)
	parsed := map[revision.Kind]*rules.Parsed{}
	for k, digest := range pending {
		w := documentKey{k, digest}
		switch own, other := c.findLocalDocument(w), fetched[w]; {
		case digest == "" || digest == e.Current.Documents[k].Digest:
		case own != nil:
			parsed[k] = own
		case other != nil:
			parsed[k] = other
		default:
			missing = append(missing, w)
		}
	}
	for k, p := range parsed {
		if _, together := pending[revision.Policies]; !together && e.awaitsPolicies(p, m) {
			delete(pending, k)
		}
	}
	if len(missing) > 0 {
		return missing
	}
	// Refused is written once: a try that fails as the last one did must be no edit, because each edit starts another.
	c.awaitedLevel.Store(0)
	if len(pending) == 0 {
		e.Refused = ""
		e.Save(e.set)
		return nil
	}
	// The reports stay recorded if the revision fails, so that is made on a copy.
	next := edit{revision.Decode(e.set.Attachments()), e.set.Edit(), e.tx}
	next.Refused = ""
	made, err := next.commitFiles(pending, parsed, m, c.now())
	if err != nil {
		c.awaitedLevel.Store(requiredLevelForError(err))
		e.Refused = "the files are not adopted, and the configuration stays as it was: " + err.Error()
		e.Save(e.set)
		return nil
	}
	if made != nil {
		next.Current.Warnings = c.adoptionWarnings(e, &next, made, parsed)
		next.Save(next.set)
	}
	e.State, *e.set = next.State, *next.set
	return nil
}

// supportersOfUnfetched returns the voters that have reported a file and then failed to send it. Until the next try, none
// of their files count. Otherwise a node that stops between two fetches would get half of its edit adopted, such as
// policies without the rules that name them.
func (e *edit) supportersOfUnfetched(fetched map[documentKey]*rules.Parsed, m members) (ids []string) {
	for w, document := range fetched {
		for _, id := range m.voters {
			if document == nil && e.Reports[id].Files[w.Kind].Supports() == w.Digest {
				ids = append(ids, id)
			}
		}
	}
	return ids
}

// supersedePendingFiles counts the files that have a majority as adopted where an operator's draft replaces their kind. Files that were
// held back or refused could otherwise undo it later, without an edit.
func (e *edit) supersedePendingFiles(d *revision.Draft, m members) {
	for k, digest := range e.Pending(m.voters) {
		if _, replaced := d.Documents[k]; replaced && digest != "" {
			e.Adopt(k, digest, d.Time)
		}
	}
}

// awaitsPolicies reports whether rules lack a policy while one of their supporters has a new policies file too. Rules can
// have their majority first, as when their option is new, and would then fail on every node until the rollout is over.
// An invalid policies file counts as a new one: a typo in it must not replace rules that limit with rules that cannot.
func (e *edit) awaitsPolicies(p *rules.Parsed, m members) bool {
	hasBoth := func(id string) bool {
		files := e.Reports[id].Files
		next := files[revision.Policies].Supports()
		edited := (next != "" && next != e.Adopted[revision.Policies].Digest) || files[revision.Policies].Error != ""
		return files[p.Kind].Supports() == p.Digest && edited
	}
	return slices.ContainsFunc(m.voters, hasBoth) && len(p.PolicyWarnings(e.lookupPolicy)) > 0
}

// commitFiles adopts the pending files. parsed has those that are not in force yet. made is nil if they need no revision.
func (e *edit) commitFiles(pending map[revision.Kind]string, parsed map[revision.Kind]*rules.Parsed, m members, now time.Time) (made *revision.Draft, err error) {
	d := revision.Draft{
		Revision:  revision.Revision{Time: now, Author: adoptionAuthor(e.State, m, pending), Source: revision.FromFiles},
		Documents: map[revision.Kind]*revision.Document{},
	}
	var documents []*rules.Parsed
	for k, digest := range pending {
		switch p := parsed[k]; {
		case !e.Adopt(k, digest, now):
		case p == nil: // --policies is gone
			d.Documents[k] = nil
			d.Release = true
		default:
			d.Documents[k], documents = p.Document, append(documents, p)
			if k == revision.Policies {
				d.Policies = p.Policies.All
			}
		}
	}
	if len(d.Documents) == 0 {
		e.Save(e.set)
		return nil, nil
	}
	if err := checkFormatLevel(e.tx.Level(), d.Policies, documents); err != nil {
		return nil, err
	}
	if err := e.commit(&d); err != nil {
		return nil, fmt.Errorf("%s: %w", d.Documents[revision.Policies].Files[0].Name, err) // only policies can be refused here
	}
	return &d, nil
}

// adoptionAuthor is the author of an adoption. The document of policies also ends with its option, which no file has done.
func adoptionAuthor(s *revision.State, m members, pending map[revision.Kind]string) string {
	next, isPending := pending[revision.Policies]
	released := isPending && next == "" && s.Current.Documents[revision.Policies].Source == revision.FromFiles
	var names []string
	for _, id := range m.voters {
		for k, digest := range pending {
			if r := s.Reports[id]; digest != "" && r.Files[k].Supports() == digest {
				names = append(names, r.Node)
			}
		}
	}
	var authors []string
	slices.Sort(names)
	if len(names) > 0 && len(m.voters) > 1 {
		authors = append(authors, "files of "+strings.Join(slices.Compact(names), ", "))
	} else if len(names) > 0 || !released {
		authors = append(authors, "files")
	}
	if released {
		authors = append(authors, "removal of --policies")
	}
	return strings.Join(authors, " and the ")
}

// findLocalDocument returns this node's file if it is the wanted one, or nil.
func (c *Controller) findLocalDocument(w documentKey) *rules.Parsed {
	for _, f := range c.o.Files {
		if p, _ := f.Loaded(); f.Kind == w.Kind && p != nil && p.Digest == w.Digest {
			return p
		}
	}
	return nil
}

// fetchTimeout is how long the leader waits for a document. It tries again afterwards.
const fetchTimeout = 5 * time.Second

// fetchDocument gets a document from the first of its supporters that responds, or returns nil.
func (c *Controller) fetchDocument(ctx context.Context, m members, w documentKey) *rules.Parsed {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	s := c.State()
	holders := slices.DeleteFunc(slices.Clone(m.voters), func(id string) bool { return s.Reports[id].Files[w.Kind].Digest != w.Digest })
	replies := make(chan []byte, len(holders))
	for _, id := range holders {
		go func() {
			r, _ := c.callNode(ctx, m, id, &request{Fetch: &w})
			replies <- r.Packed[w.Kind]
		}()
	}
	var found *rules.Parsed
	for range holders {
		packed := <-replies
		if found != nil || packed == nil {
			continue
		}
		if p, err := unpackAndParse(w.Kind, string(packed)); err == nil && p.Digest == w.Digest {
			found = p
			cancel()
		}
	}
	cancel()
	return found
}

func unpackAndParse(k revision.Kind, packed string) (*rules.Parsed, error) {
	files, err := revision.Unpack(packed)
	if err != nil {
		return nil, err
	}
	return rules.Parse(k, files)
}
