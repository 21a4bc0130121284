package rules

import (
	"net/netip"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/server/internal/httpmatch"
)

// parseExclusions reads one exclusion or a list of them, and returns their nodes.
func (f *requestsParser) parseExclusions(r *Request, p pair) []*yaml.Node {
	defer f.demoteDefects(len(f.defects)) // a rule still limits if one of its exclusions never matches
	nodes := []*yaml.Node{p.value}
	if p.value.Kind == yaml.SequenceNode {
		nodes = p.value.Content
		if !f.requireNoAliasOrTag(p.value) || f.rejectIfTooMany(p, len(nodes)) {
			return nil
		}
	}
	for _, n := range nodes {
		before := len(f.errs)
		c, _ := f.parseCondition(n, "except")
		if len(f.errs) == before && c.Methods == nil && c.Hosts == nil && c.Paths == nil && c.Headers == nil && c.Networks == nil {
			f.errorAt(n, "the except condition excludes every request: want %s", wantMatch)
		}
		r.Selector.Except = append(r.Selector.Except, c)
	}
	return nodes
}

// lintExclusions reports exclusions that disable the rule entirely, or that any caller can use to bypass it.
func (f *requestsParser) lintExclusions(r *Request, nodes []*yaml.Node) {
	var byPath httpmatch.Condition // the union of the path-only exclusions
	var last *yaml.Node
	for i, n := range nodes {
		c := &r.Selector.Except[i]
		where := httpmatch.Condition{Paths: c.Paths, Networks: c.Networks}
		switch {
		case c.Covers(&r.Selector.Match):
			report := f.defectAt
			if r.Selector.Match.Networks == nil && !coversIPv6(c) { // the rule may be meant for IPv6 callers
				report = f.warnAt
			}
			report(n, "the except condition excludes all that the rule matches, so the rule limits nothing: narrow the exclusion, or remove the rule")
		case c.Headers != nil && !slices.ContainsFunc(c.Headers, mayBeTrusted) && where.Covers(&r.Selector.Match):
			f.warnAt(n, "any caller can send %s and so avoid the limit: narrow this exclusion by ip or path, or use a header that the gateway sets", c.Headers[0].Name)
		case c.Methods == nil && c.Hosts == nil && c.Headers == nil && c.Networks == nil:
			byPath.Paths, last = append(byPath.Paths, c.Paths...), n
		}
	}
	if last != nil && byPath.Covers(&r.Selector.Match) {
		f.defectAt(last, "together, the exclusions cover every path that the rule matches, so the rule limits nothing: narrow them, or remove the rule")
	}
}

// coversIPv6 reports whether c has no networks, or lists ::/0.
func coversIPv6(c *httpmatch.Condition) bool {
	return c.Networks == nil || slices.Contains(c.Networks, netip.PrefixFrom(netip.IPv6Unspecified(), 0))
}

// callerControlledHeaders are headers whose value comes wholly or partly from the caller, not from the gateway.
var callerControlledHeaders = strings.Fields(`Accept Accept-Encoding Accept-Language Content-Type Cookie Forwarded From Origin Range Referer
	Upgrade User-Agent Via X-Forwarded-For X-Requested-With`)

// mayBeTrusted reports whether a header condition may be hard to forge, because the gateway may set the header or
// its value may be a secret.
func mayBeTrusted(h httpmatch.Header) bool {
	if h.Name == "Authorization" || h.Name == "X-Api-Key" {
		return h.Values != nil && !slices.ContainsFunc(h.Values, func(p httpmatch.Pattern) bool { return p.Regexp != nil })
	}
	return !slices.Contains(callerControlledHeaders, h.Name)
}
