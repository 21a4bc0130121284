package rulestats

import (
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
)

// Rule describes a rule in force. Reading it needs no password, so it lacks the values of headers and the exclusions,
// which may be secrets.
type Rule struct {
	*Counters
	Kind revision.Kind

	HasExclusions bool
	Key           string          // what the rule counts by, such as "header:X-Api-Key, path"
	NoKey         string          // as in the file; empty if every request has the key
	Limits        []Limit         // several if a header chooses the policy; none for the rules that share their counters
	Fail          policy.FailMode // the rule's own
	Shadow        bool
	QuotaMode     bool
}

// Limit is an inline limit or a policy that a rule applies.
type Limit struct {
	Text      string // for people
	Spec      string // as in LIMIT; empty if the rule is unlimited
	KeyPrefix string // of the stored keys; other rules may have such keys too
}
