package control

import (
	"cmp"
	"context"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/config/diff"
	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

// History returns the kept revisions, oldest first.
func (c *Controller) History(ctx context.Context) ([]revision.Revision, error) {
	r, err := c.callLeader(ctx, &request{History: true})
	return r.Revisions, err
}

// Content is a revision with the files of its documents.
type Content struct {
	revision.Revision
	Files map[revision.Kind][]revision.File

	Hashed []string // the credentials that the current Envoy rules hash: see revision.Credentials

	omitted string // as in response
}

// Get returns a revision from the history, or the current revision if number is 0.
func (c *Controller) Get(ctx context.Context, number uint64) (*Content, error) {
	r, err := c.callLeader(ctx, &request{Get: &number})
	if err != nil {
		return nil, err
	}
	if len(r.Revisions) != 1 {
		return nil, errUpgrading
	}
	content := &Content{Revision: r.Revisions[0], Files: map[revision.Kind][]revision.File{}, Hashed: r.Hashed, omitted: r.Omitted}
	for k, packed := range r.Packed {
		content.Files[k], err = unpackIfMemoryAllows(k, string(packed), 2) // needs memory for two copies: the unpacked files and the reply
		if err != nil {
			return nil, invalidError(err)
		}
	}
	return content, nil
}

// Comparison is what changes from one revision to another.
type Comparison struct {
	From, To uint64
	Changed  []revision.Kind // the kinds whose documents differ in more than comments and layout
	Changes  []diff.Change
}

// Diff compares two revisions from the history. to == 0 means the current revision, and from == 0 means the
// predecessor of the target revision. The predecessor of revision 1 is an empty configuration.
func (c *Controller) Diff(ctx context.Context, from, to uint64) (d Comparison, err error) {
	before := new(Content)
	after, err := c.Get(ctx, to)
	if err != nil {
		return d, err
	}
	d.From, d.To = cmp.Or(from, after.Number-1), after.Number
	if d.From > 0 {
		if before, err = c.Get(ctx, d.From); err != nil {
			return d, err
		}
	}
	unlock, err := lock(ctx, c.planning)
	if err != nil {
		return d, err
	}
	defer unlock()
	var configs [2]diff.Config
	for _, k := range revision.Kinds {
		sameOmitted := k != revision.Policies || before.omitted == after.omitted
		if before.Documents[k].Digest == after.Documents[k].Digest && sameOmitted {
			continue
		}
		d.Changed = append(d.Changed, k)
		for i, content := range [...]*Content{before, after} {
			if used := c.o.Rules.InUse(k); used != nil && used.Digest == content.Documents[k].Digest {
				addToConfig(&configs[i], used)
			} else if files := content.Files[k]; files != nil {
				p, err := rules.ParseWithin(&memlimit.Budget{Room: memlimit.Free}, k, files) // the result is temporary, so it may use all free memory
				if err != nil {
					return d, invalidError(err)
				}
				addToConfig(&configs[i], p.WithHashed(storedCredentials(c.State(), k).Hashed))
			}
		}
	}
	if slices.Contains(d.Changed, revision.Policies) {
		configs[0].Policies = slices.Concat(configs[0].Policies, revision.DecodePolicies(before.omitted))
		configs[1].Policies = slices.Concat(configs[1].Policies, revision.DecodePolicies(after.omitted))
	}
	d.Changes, err = compareConfigs(configs[0], configs[1])
	if err != nil {
		return d, invalidError(err)
	}
	return d, nil
}

// addToConfig adds a parsed document to a configuration. A nil document is ignored.
func addToConfig(to *diff.Config, p *rules.Parsed) {
	switch {
	case p == nil:
	case p.Kind == revision.Policies:
		to.Policies = p.Policies.All
	case p.Kind == revision.Rules:
		to.Requests = p.Requests
	default:
		to.Envoy = p.Envoy
	}
}

// readCommittedState returns the state, the policies and the format level after a quorum has confirmed that this
// node is the leader. It writes nothing, so a change that calls it first fails cleanly on a partitioned leader.
func (c *Controller) readCommittedState(ctx context.Context) (s *revision.State, set *policy.Set, level int, err error) {
	if err := c.o.Cluster.Update(ctx, func(tx *engine.Tx) { level = tx.Level() }); err != nil {
		return nil, nil, 0, errNoLeader
	}
	set = c.o.Keyspace.Begin(0).PolicySet()
	s = revision.Decode(set.Attachments())
	return s, set, level, s.Err
}

func (c *Controller) serveHistory(ctx context.Context) ([]revision.Revision, error) {
	s, _, _, err := c.readCommittedState(ctx)
	if err != nil {
		return nil, err
	}
	return s.History(), nil
}

func (c *Controller) serveGet(ctx context.Context, number uint64) (r response, err error) {
	s, set, _, err := c.readCommittedState(ctx)
	if err != nil {
		return r, err
	}
	if number == 0 {
		number = s.Current.Number
	}
	found, err := s.Find(number)
	if err != nil {
		return r, invalidError(err)
	}
	r.Revisions, r.Packed = []revision.Revision{found}, map[revision.Kind][]byte{}
	omitted, err := revision.OmittedAt(set, number, s.Current.Number)
	if err != nil {
		return response{}, invalidError(err)
	}
	r.Omitted = revision.EncodePolicies(omitted)
	r.Hashed = storedCredentials(s, revision.EnvoyRules).Hashed
	for k, ref := range found.Documents {
		r.Packed[k] = []byte(s.Packed(k, ref))
	}
	return r, nil
}
