// Package configdiff compares two configurations, and says what replacing one with the other does to limits, counters and
// overrides. It reads no stored state, so a consequence is what can happen to a key that is in use.
package configdiff

import (
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/rules"
)

// Config is the three documents of a configuration. A nil field means that there is no such document, which limits
// as little as an empty one.
type Config struct {
	Policies []policy.Policy
	Requests []rules.Request
	Envoy    *rules.Envoy
}

// Change is a difference in one policy, rule or Envoy limit.
type Change struct {
	Kind   string `json:"kind"`   // policies, rules or envoy-rules
	Name   string `json:"name"`   // of the policy or rule; for Envoy the domain and descriptor path
	Action string `json:"action"` // added, changed or removed

	// Before and After are one line each; for a changed rule, only the parts that differ. They have the header
	// values that a rule matches, which may be secrets, so they do not belong in a log.
	Before string `json:"before,omitempty"`
	After  string `json:"after,omitempty"`

	Consequence string `json:"consequence,omitempty"` // one sentence for an operator
	Confirm     bool   `json:"confirm"`               // it drops a policy, ends a limit, or resets counters
}

const (
	added   = "added"
	changed = "changed"
	removed = "removed"
)

// Compare returns the changes of policies, then of rules, then of Envoy's limits, in an order that depends only on the
// arguments. Configurations that differ only in spelling or order have none.
//
// The changes, and a reply that lists them, are charged to the budget, which may be nil. If they exceed it, the error is a
// *memlimit.Error.
func Compare(before, after Config, budget *memlimit.Budget) ([]Change, error) {
	all := changeList{budget: budget, consequences: map[string]string{}}
	all.comparePolicies(before.Policies, after.Policies)
	all.compareRequests(before.Requests, after.Requests)
	all.compareEnvoy(before.Envoy, after.Envoy)
	if err := budget.Err(); err != nil {
		return nil, err
	}
	return all.changes, nil
}

// changeList collects changes within a budget.
type changeList struct {
	changes      []Change
	budget       *memlimit.Budget
	consequences map[string]string // most changes have the same few, which they share
}

// changeBytes is what a change takes without its texts: its place in a list that grows, and the field names in a reply.
const changeBytes = 400

// add appends a change. Beyond the budget it only counts it, so that the error names the whole need.
func (l *changeList) add(c Change) {
	size := changeBytes + 2*(len(c.Name)+len(c.Before)+len(c.After)) + len(c.Consequence)
	shared, known := l.consequences[c.Consequence]
	if known {
		c.Consequence = shared
	} else {
		size += len(c.Consequence)
	}
	if l.budget.Charge(int64(size)) {
		l.changes, l.consequences[c.Consequence] = append(l.changes, c), c.Consequence
	}
}

// consequenceList collects the consequences of one change, as clauses.
type consequenceList struct {
	toConfirm, notes []string // the former need a confirmation
}

func (e *consequenceList) requireConfirmation(clause string) {
	e.toConfirm = append(e.toConfirm, clause)
}
func (e *consequenceList) addNote(clause string) { e.notes = append(e.notes, clause) }

// attachTo returns c with the consequences.
func (e *consequenceList) attachTo(c Change) Change {
	if text := strings.Join(slices.Concat(e.toConfirm, e.notes), "; "); text != "" {
		c.Consequence = strings.ToUpper(text[:1]) + text[1:] + "."
	}
	c.Confirm = len(e.toConfirm) > 0
	return c
}

// addShadowChange adds the consequence of entering or leaving shadow mode.
func (e *consequenceList) addShadowChange(before, after bool) {
	if after && !before {
		e.requireConfirmation("in shadow mode it denies nothing, not even blocked keys")
	} else if before && !after {
		e.addNote("it begins to deny, and usage from shadow mode counts")
	}
}

// quoteIfUnprintable quotes users' text that would not stay text on one line.
func quoteIfUnprintable(text string) string {
	if strings.ContainsFunc(text, func(c rune) bool { return !strconv.IsPrint(c) }) {
		return strconv.Quote(text)
	}
	return text
}
