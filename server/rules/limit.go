package rules

import (
	"bytes"
	"regexp"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
)

// parseInlineLimit reads the limit of a rule, written as in POLICY SET, and returns it as an inline policy. After an error
// it returns "".
func (f *fileParser) parseInlineLimit(n *yaml.Node) string {
	written := strings.Join(strings.Fields(n.Value), ":")
	args := bytes.Split([]byte(written), []byte(":"))
	p, err := policy.Parse([]byte("limit"), args)
	if err != nil {
		f.errorAt(n, "%v", err)
		return ""
	}
	if p.IsLifetime() || p.HasTiers() {
		f.errorAt(n, "a rule's limit cannot be a lifetime quota or have tiers: define a policy, and write \"policy: NAME\"")
		return ""
	}
	if limit.UnitsOf(p.Limit) == 0 {
		f.errorAt(n, "a rule's limit cannot be 0, because an inline limit cannot receive grants: define a policy, and write \"policy: NAME\"")
		return ""
	}
	canonical := p.Words()
	if len(canonical) > 3 {
		f.errorAt(n, "a rule's limit takes no option such as %s: use the rule's own keys, or a policy", canonical[3])
		return ""
	}
	for _, arg := range args {
		f.recordAmbiguousRate(n, string(arg), "")
	}
	f.warnSurprisingLimit(n, &p)
	if rateNeedsNewSyntax(&p, args) {
		f.level = max(f.level, revision.SyntaxLevel)
	} else if verbatim.MatchString(written) {
		return written
	}
	return strings.Join(canonical, ":")
}

// rateNeedsNewSyntax reports whether p, parsed from args, has a rate that releases before revision.SyntaxLevel
// reject.
func rateNeedsNewSyntax(p *policy.Policy, args [][]byte) bool {
	if p.Kind != limit.KindBucket && p.Kind != limit.KindLeak {
		return false
	}
	if bytes.EqualFold(args[0], []byte(p.Algorithm())) {
		args = args[1:]
	}
	afterCapacity := args[1:]
	for last := range afterCapacity { // the rate may span several args, and options may follow
		rate, exact := limit.ParseExactRate(bytes.Join(afterCapacity[:last+1], []byte(" ")))
		if exact && rate == limit.BucketLimitOf(p.Limit).Rate {
			return false
		}
	}
	return true
}

// verbatim matches the limit notations that every release can parse. Such limits are kept as written, because
// stored keys contain their text. Other notations are canonicalized.
var verbatim = regexp.MustCompile(`^(?:(?i:calendar-window:[0-9]+:(?:day|week|month|year))|` +
	`(?i:[a-z]+-bucket):[0-9]+:[0-9.]+(?:/` + verbatimPeriod + `)?|` +
	`[A-Za-z-]+:[0-9]+:(?:[0-9]+|` + verbatimPeriod + `))$`)

const verbatimPeriod = `[0-9]*(?:ms|s|sec|second|m|min|minute|h|hour|d|day|w|week)`

// warnSurprisingLimit warns if a valid limit may not do what its numbers suggest.
func (f *fileParser) warnSurprisingLimit(n *yaml.Node, p *policy.Policy) {
	if text := policy.LimitWarning(p, time.Now().UnixNano()); text != "" {
		f.warnAt(n, "%s", text)
	}
}
