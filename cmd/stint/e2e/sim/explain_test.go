//go:build unix

package sim

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/embedded"
)

// This file judges the revisions by what the operators have done. It knows nothing of the nodes' reports.

// configHistory is the part of a history that is about the configuration.
type configHistory struct {
	voters  harness.Group
	writes  map[*harness.Node][]*write // after the first files
	joins   map[*harness.Node]time.Duration
	changes []*change

	revisions []revision
	unknown   map[int]string // the versions of the site's policy that a request has missed, with the evidence
}

// write is an edit of a node's files. The cluster learns of it at some time between the two.
type write struct {
	edition
	at, reported time.Duration
}

// change is an apply, or without an edition a rollback.
type change struct {
	author  string
	edition *edition
	result  embedded.ChangeResult
	err     error
}

type revision struct {
	embedded.Revision
	texts map[embedded.Kind]string
}

func (r revision) String() string {
	return fmt.Sprintf("revision %d (%s by %s at %s, changes %v)", r.Number, r.Source, r.Author, r.Time.Format("15:04:05.000"), r.Changed)
}

// ruleVersion returns the version of the site's policy that the rules of a kind name.
func (r revision) ruleVersion(k embedded.Kind) (n int) {
	_, after, _ := strings.Cut(r.texts[k], "policy: v")
	_, _ = fmt.Sscanf(after, "%d", &n)
	return n
}

func (r revision) has(n int) bool {
	return strings.Contains(r.texts[embedded.Policies], " "+version(n).name+":\n")
}

// whole reports whether the rules have their policy.
func (r revision) whole() bool {
	return r.has(r.ruleVersion(embedded.Rules)) && r.has(r.ruleVersion(embedded.EnvoyRules))
}

func (h *history) edit(n *harness.Node, e edition) {
	h.permitEdition(e)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.writes[n] = append(h.writes[n], &write{e, h.now(), never})
}

func (h *history) permitEdition(e edition) {
	for _, p := range h.plan.policies {
		if p.keepsCount() {
			h.permit(p.name, p.limit+e.raise)()
		}
	}
}

// beginReload returns what to call if the reload succeeds: the cluster then knows of all earlier edits of the node.
func (h *history) beginReload(n *harness.Node) (confirm func()) {
	earlier := h.writes[n]
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		for _, w := range earlier {
			w.reported = min(w.reported, h.now())
		}
	}
}

// mayJoin notes that a node may join the cluster anew at any time from now on. It then supports the files that it has.
func (h *history) mayJoin(n *harness.Node) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.joins[n] = h.now()
}

func (h *history) beginChange(e *edition) *change {
	if e != nil {
		h.permitEdition(*e)
	}
	c := &change{author: fmt.Sprint("change-", len(h.changes)+1), edition: e}
	h.changes = append(h.changes, c)
	return c
}

func (h *history) checkRevisions() {
	if len(h.revisions) == 0 {
		return // the run has ended early, with a violation
	}
	for i, r := range h.revisions {
		var why string
		switch {
		case r.Number != uint64(i+1):
			h.violate(gap, "%v is number %d of the history", r, i+1)
			return
		case r.Source == "files":
			why = h.explainAdoption(r)
		default:
			why = h.explainChange(r)
		}
		if why != "" {
			h.violate(unedited, "%v: %s", r, why)
		}
		if !r.whole() && !h.plan.piecemeal {
			h.violate(orphaned, "%v parts files that have only ever changed together", r)
		}
	}
	for _, c := range h.changes {
		if n := c.result.Revision; n > 0 && (n > uint64(len(h.revisions)) || !c.made(h.revisions[n-1])) {
			h.violate(gap, "%s was acknowledged as revision %d", c.author, n)
		}
	}
	for _, n := range slices.Sorted(maps.Keys(h.unknown)) {
		if !h.namedBeforeItExists(n) {
			h.violate(orphaned, "%s", h.unknown[n])
		}
	}
}

// namedBeforeItExists reports whether a revision itself has a rule without its policy, as files that are edited apart can.
// A policy that an earlier revision had must still decide.
func (h *history) namedBeforeItExists(n int) bool {
	for _, r := range h.revisions {
		if r.has(n) {
			break
		}
		if r.ruleVersion(embedded.Rules) == n || r.ruleVersion(embedded.EnvoyRules) == n {
			return true
		}
	}
	return false
}

func (c *change) made(r revision) bool { return r.Author == "application ("+c.author+")" }

func (h *history) explainChange(r revision) (why string) {
	i := slices.IndexFunc(h.changes, func(c *change) bool { return c.made(r) })
	if i < 0 {
		return "nobody has asked for it"
	}
	c := h.changes[i]
	switch {
	case c.edition == nil && h.revisions[r.Number-2].Source == "rollback":
		return "a rollback without a number has undone a rollback"
	case slices.ContainsFunc(h.revisions[:r.Number-1], c.made):
		return "it was made before"
	case c.result.Revision != r.Number && !errors.Is(c.err, embedded.ErrIndeterminate):
		return fmt.Sprintf("the operator was told of revision %d and the error %v", c.result.Revision, c.err)
	}
	for _, k := range kinds {
		if (c.edition != nil && r.texts[k] != h.plan.text(k, *c.edition)) || (c.edition == nil && (r.Number < 3 || r.texts[k] != h.revisions[r.Number-3].texts[k])) {
			return fmt.Sprintf("its %s are not those that were asked for", k)
		}
	}
	return ""
}

func (h *history) explainAdoption(r revision) (why string) {
	for _, k := range kinds {
		if r.Number == 1 {
			if r.texts[k] != h.plan.text(k, edition{}) {
				return fmt.Sprintf("its %s are not the first", k)
			}
			continue
		}
		if changes := r.texts[k] != h.revisions[r.Number-2].texts[k]; changes != slices.Contains(r.Changed, k) {
			return fmt.Sprintf("it is wrong about whether its %s have changed", k)
		} else if !changes {
			continue
		}
		var since time.Duration
		for _, earlier := range h.revisions[1 : r.Number-1] {
			if earlier.Source == "files" && slices.Contains(earlier.Changed, k) {
				since, _ = h.timeOf(earlier)
			}
		}
		supporters := slices.DeleteFunc(slices.Clone(h.voters), func(n *harness.Node) bool { return !h.maySupport(n, k, r, since) })
		if 2*len(supporters) <= len(h.voters) {
			return fmt.Sprintf("since %v, only %v have changed to its %s", since, supporters.Names(), k)
		}
	}
	return ""
}

// timeOf returns the bounds of when a revision was made.
func (h *history) timeOf(r revision) (earliest, latest time.Duration) {
	if h.plan.stepsClocks() {
		return 0, never
	}
	at := r.Time.Sub(h.start)
	if len(h.voters) > 1 || h.plan.sharded() {
		at -= h.plan.skew[0]
	}
	return max(at-time.Millisecond, 0), at + 2*time.Millisecond // it is rounded, and so is history.now
}

// maySupport reports whether the cluster can have learned, between a time and a revision, that a node has changed to that
// revision's file or has joined with it, without having learned of a later edit.
func (h *history) maySupport(n *harness.Node, k embedded.Kind, r revision, since time.Duration) (may bool) {
	earliest, latest := h.timeOf(r)
	joined, joins := h.joins[n]
	joins = joins && joined <= latest
	has := h.plan.text(k, edition{})
	may = joins && has == r.texts[k]
	for _, w := range h.writes[n] {
		text := h.plan.text(k, w.edition)
		switch {
		case w.at > latest || text == has:
		case text == r.texts[k]:
			may = may || joins || w.reported >= since
		case w.reported < earliest:
			may = false
		}
		has = text
	}
	return may
}
