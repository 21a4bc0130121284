package check

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
)

// unknownPolicyTTL is how long an unknown policy is reported as a problem after the last check that named it. It is
// short because a single typo by an operator also triggers the report.
const unknownPolicyTTL = time.Minute

// maxListedNames is the maximum number of unknown policies listed in a diagnostic.
const maxListedNames = 5

// UnknownPolicies records the nonexistent policies that checks name. Callers can send arbitrary names, so only a
// few are kept, and each expires once checks stop using it. The zero value is ready to use, and safe for concurrent
// use.
type UnknownPolicies struct {
	mu     sync.Mutex
	recent [maxListedNames]unknownPolicy
}

type unknownPolicy struct {
	quoted string
	at     time.Time
}

func (p *unknownPolicy) isRecent(now time.Time) bool { return now.Sub(p.at) <= unknownPolicyTTL }

// NoteError records the policy named in an "unknown policy" error, and ignores other errors. It parses the text
// because errors from a leader or an upstream arrive only as text. u may be nil.
func (u *UnknownPolicies) NoteError(line string) {
	rest, found := strings.CutPrefix(strings.TrimPrefix(line, "ERR "), "unknown policy ")
	end := strings.LastIndexByte(rest, '\'')
	if u == nil || !found || end <= 0 {
		return
	}
	quoted, now := rest[:end+1], time.Now()
	u.mu.Lock()
	defer u.mu.Unlock()
	known := slices.IndexFunc(u.recent[:], func(p unknownPolicy) bool { return p.quoted == quoted })
	if known >= 0 {
		u.recent[known].at = now
		return
	}
	free := slices.IndexFunc(u.recent[:], func(p unknownPolicy) bool { return !p.isRecent(now) })
	if free >= 0 {
		u.recent[free] = unknownPolicy{strings.Clone(quoted), now}
	}
}

// Describe returns a one-line list of the recently requested policies that are still missing from state, or "". u
// may be nil.
func (u *UnknownPolicies) Describe(state *engine.Keyspace) string {
	if u == nil {
		return ""
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	var names []string
	for i := range u.recent {
		p := &u.recent[i]
		if p.isRecent(time.Now()) && !hasPolicy(state, strings.Trim(p.quoted, "'")) {
			names = append(names, p.quoted)
		} else {
			*p = unknownPolicy{} // free the entry for another name
		}
	}
	slices.Sort(names)
	if len(names) == len(u.recent) {
		return strings.Join(names, ", ") + " and perhaps others"
	}
	return strings.Join(names, ", ")
}

func hasPolicy(state *engine.Keyspace, arg string) bool {
	name, _, _ := policy.CutTier([]byte(arg))
	tx := state.Begin(0)
	defer tx.End()
	return tx.Policy(name) != nil
}
