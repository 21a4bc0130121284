package check

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
)

// unknownPolicyTTL is for how long a policy is a problem after the last check that has missed it. It is short,
// because one typing error of an operator is such a check too.
const unknownPolicyTTL = time.Minute

// UnknownPolicies records the policies that checks name and that do not exist. Callers may make names up, so it keeps
// only a few, and each for as long as it is named. The zero value is ready, and safe for concurrent use.
type UnknownPolicies struct {
	mu     sync.Mutex
	recent [maxListedNames]unknownPolicy
}

type unknownPolicy struct {
	quoted string
	at     time.Time
}

func (p *unknownPolicy) isRecent(now time.Time) bool { return now.Sub(p.at) <= unknownPolicyTTL }

// NoteError records the policy that an error names, and ignores any other error. Its text is all that is known of an
// error from a leader or an upstream. u may be nil.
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

// Describe names the recent policies that state still lacks, in one line, or returns "". u may be nil.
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
			*p = unknownPolicy{} // which makes room for a name that was left out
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
