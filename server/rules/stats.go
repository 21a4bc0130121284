package rules

import (
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
)

// RuleStats describes a rule in force. It is served without authentication, so it omits header values and exclusions,
// which may be secrets.
type RuleStats struct {
	*Counters
	Kind revision.Kind

	HasExclusions bool
	Key           string          // what the rule counts by, such as "header:X-Api-Key, path"
	Hashed        []string        // the parts of Key whose values are stored as hashes
	Plain         []string        // the parts of Key that are credentials, but are stored as they are
	NoKey         string          // the rule's no-key setting; empty if every request has the key
	Limits        []LimitStats    // several if a header selects the policy; empty in the entry that aggregates excess Envoy rules
	Fail          policy.FailMode // the failure mode set on the rule itself
	Shadow        bool
	QuotaMode     bool
}

// LimitStats is an inline limit or a policy that a rule applies.
type LimitStats struct {
	Text      string // human-readable form
	Spec      string // the policy argument of LIMIT; empty if the rule is unlimited
	KeyPrefix string // prefix of the limit's stored keys; other rules may share it
}
