package httplimit

import (
	"cmp"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	algorithm "github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// withoutTier strips the tier from a policy reference: "api@pro" becomes "api".
func withoutTier(policyRef string) string {
	name, _, _ := policy.CutTier([]byte(policyRef))
	return string(name)
}

// parseInline parses an inline limit such as token-bucket:20:100/m. It returns nil for a policy name, and for an
// invalid limit, whose error is reported when the limit is checked.
func parseInline(text string) *policy.Policy {
	p := new(policy.Policy)
	if !policy.IsInline([]byte(text)) || policy.ParseInline([]byte(text), p) != nil {
		return nil
	}
	return p
}

// mustBePolicy panics unless text is a policy's name with an optional tier, or begins like an inline limit. The server
// would report most other text as an unknown policy, which fails open.
func mustBePolicy(text string) {
	name := withoutTier(text)
	if policy.CheckName([]byte(name)) == nil || beginsWithAlgorithm(name) {
		return
	}
	if inline := inlineLimitForRate(text); inline != "" {
		panic(fmt.Sprintf("httplimit: %q is a rate, not a policy: write %q, or the name of a stored policy", text, inline))
	}
	panic(fmt.Sprintf(`httplimit: %q cannot be a policy: want a name such as "api" or "api@pro", or an inline limit such as "token-bucket:20:100/m"`, text))
}

func beginsWithAlgorithm(text string) bool {
	word, _, hasColon := strings.Cut(text, ":")
	return hasColon && slices.ContainsFunc(policy.Algorithms(), func(a policy.Keyword) bool { return strings.EqualFold(a.Word, word) })
}

// inlineLimitForRate returns the inline limit for a rate as other limiters write it, such as 3/minute or 100 per 15
// minutes. It returns "" for any other text.
func inlineLimitForRate(text string) string {
	rate := regexp.MustCompile(`^\s*(\d+)\s*(?:/|per)\s*(\d*)\s*(s|m|h|d|(?:sec|second|min|minute|hour|day)s?)\s*$`)
	match := rate.FindStringSubmatch(strings.ToLower(text))
	if match == nil {
		return ""
	}
	count, period, unit := match[1], cmp.Or(match[2], "1"), match[3][:1]
	n, _ := strconv.ParseInt(count, 10, 64) // the maximum if count is too large
	kind := algorithm.WindowLimit{Limit: n}.DefaultKind()
	return policy.AlgorithmOf(kind).Word + ":" + count + ":" + period + unit
}

// policyFor returns the policy to check for a request, with the tier that the option Tier chooses.
func (l *limit) policyFor(r *http.Request) string {
	if l.tier == nil {
		return l.policy
	}
	tier := l.tier(r)
	if !isTierName(tier) { // the server also gives an unknown tier the policy's own limit, but rejects oversized text
		return l.policy
	}
	return l.policy + "@" + tier
}

func isTierName(text string) bool {
	const nameBytes = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.-"
	return text != "" && len(text) <= policy.MaxName && strings.TrimLeft(text, nameBytes) == ""
}
