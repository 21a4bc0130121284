// Package diff compares two configurations, and describes how the changes affect limits, counters and
// overrides. It reads no stored state, so it describes what can happen to a key in use, whether or not such a key
// exists.
package diff

import (
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/rules"
)

// Config holds the three documents of a configuration. A nil field means that the document is absent; like an empty
// document, it limits nothing.
type Config struct {
	Policies []policy.Policy
	Requests []rules.Request
	Envoy    *rules.Envoy
}

// Change is a difference in one policy, rule or Envoy limit.
type Change struct {
	Kind   string `json:"kind"`   // policies, rules or envoy-rules
	Name   string `json:"name"`   // the policy or rule name; for Envoy, the domain and descriptor path
	Action string `json:"action"` // added, changed or removed

	// Before and After are one-line descriptions; for a changed rule, they show only the parts that differ. Do not
	// log them: they contain the header values that a rule matches, which may be secrets.
	Before string `json:"before,omitempty"`
	After  string `json:"after,omitempty"`

	Consequence string `json:"consequence,omitempty"` // one sentence for an operator
	Confirm     bool   `json:"confirm"`               // the change needs confirmation, for example because it drops a policy, lowers a calendar quota, or resets counters
}

const (
	added   = "added"
	changed = "changed"
	removed = "removed"
)

// Compare returns the changes of policies, then of rules, then of Envoy's limits, in an order that depends only on
// the arguments. Configurations that differ only in notation or order produce no changes.
//
// The memory for the changes, and for a reply that lists them, is charged to budget, which may be nil. If the
// budget is exceeded, the error is a *memlimit.Error.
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

// changeList collects changes within a memory budget.
type changeList struct {
	changes      []Change
	budget       *memlimit.Budget
	consequences map[string]string // interns the consequence strings, because most changes share the same few
}

// changeBytes is the memory cost of a change without its strings. It covers the element in a growing slice, and the
// field names in a reply.
const changeBytes = 400

// add appends a change. Once the budget is exceeded, changes are still charged but no longer stored, so that the
// error reports the total memory needed.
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
	toConfirm, notes []string // toConfirm holds the consequences that an operator must confirm
}

func (e *consequenceList) requireConfirmation(clause string) {
	e.toConfirm = append(e.toConfirm, clause)
}
func (e *consequenceList) addNote(clause string) { e.notes = append(e.notes, clause) }

// attachTo returns c with Consequence and Confirm set from the collected clauses.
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

// quoteIfUnprintable quotes user-supplied text if it contains a newline or another unprintable character.
func quoteIfUnprintable(text string) string {
	if strings.ContainsFunc(text, func(c rune) bool { return !strconv.IsPrint(c) }) {
		return strconv.Quote(text)
	}
	return text
}
