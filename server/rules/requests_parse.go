package rules

import (
	"net/http"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/httpmatch"
	"github.com/stint-dev/stint/server/internal/memlimit"
)

// maxRules is the largest number of rules in a file.
const maxRules = 1000

// Request is a rule from the --rules file. It limits the HTTP requests that it matches.
//
//	rules:
//	- name: writes
//	  match: {host: api.example.com, method: [POST, PUT], path: /v1/*, header: X-Beta}
//	  key: [header:X-Api-Key, path]
//	  no-key: ip
//	  prefix: {ipv4: 24, ipv6: 56}
//	  policy: api
//	  cost: header:X-Cost
//	  fail: open
//	- limit: token-bucket 3 3/m
//	- match: {path: ["/users/{id}", "/people/{id}"], header: {X-Client: mobile}, ip: 203.0.113.0/24}
//	  except: [{method: OPTIONS}, {ip: 203.0.113.9}]
//	  key: [param:id, query:lang]
//	  policy: {header: X-Plan, map: {pro: api@pro}, default: api}
type Request struct {
	Name   string // the name shown to callers
	Origin *Origin

	Selector httpmatch.Selector // which requests the rule is for

	// These fields summarize the match: its methods, and its first host, path and header. An empty field matches
	// anything. In Host and Path, a * means any characters. Both are in lower case. Path applies to the request's
	// cleaned and decoded path.
	Host, Path string
	Methods    []string
	Header     string // the request must have a header with this name

	Key    []Part // at least one part
	NoKey  []Part // fallback key for a request that lacks a part of Key; uses only parts that every request has
	Pass   bool   // a request that lacks Key is not limited
	Refuse bool   // a request that lacks Key is denied

	Prefix caller.Prefix // prefix lengths for the addresses in Key and NoKey

	Policy   string // policy[@tier] or an inline limit, as in LIMIT; the default if a header selects the policy
	Scope    string // a summary of the match, for an inline limit; part of its stored keys before format level 4
	Counter  string // the name under which an inline limit is stored, such as @login; "" with a policy
	Cost     int64
	CostFrom string // the header that holds the cost; if empty, Cost applies
	Fail     policy.FailMode
	Shadow   bool // count requests, but never deny them

	keysByPolicy map[string][]Part // see KeyFor
	plans        *policySelector   // nil: Policy applies to all requests
	costHeader   string            // CostFrom in canonical form; CostFrom stays as written, because Counter is derived from it
}

// CostsIn returns all values of the header named by r.CostFrom.
func (r *Request) CostsIn(header http.Header) []string { return header[r.costHeader] }

func decodeRequests(path string, data []byte, budget *memlimit.Budget) ([]Request, *fileParser, error) {
	f := requestsParser{name: path, budget: budget}
	if n := f.decodeSingleDocument(data); n != nil {
		f.parseRoot(n)
	}
	if err := f.err(); err != nil {
		return nil, nil, err
	}
	for _, r := range f.all {
		f.registerOrigin(r.Origin, r.Name)
	}
	return f.all, &f.fileParser, nil
}

// Fragments of error messages.
const (
	ifNone    = "which would end all limits over HTTP: write \"rules: []\" if that is meant"
	wantRule  = "name, match, except, key, no-key, prefix, policy, limit, cost, fail or shadow"
	wantMatch = "host, method, path, header or ip"
	wantPart  = "ip, host, method, path, header:NAME, secret:NAME, cookie:NAME, query:NAME, param:NAME or all"
)

// requestsParser collects the rules of a file.
type requestsParser struct {
	fileParser
	all []Request
}

func (f *requestsParser) parseRoot(n *yaml.Node) {
	if n.Kind == 0 || isNull(n) {
		f.errorAt(n, "the file is empty, %s", ifNone)
		return
	}
	pairs := f.mappingPairs(n, "\"rules:\" with a list of rules")
	if len(pairs) == 0 && len(f.errs) == 0 {
		f.errorAt(n, "the file has no rules, %s", ifNone)
	}
	for _, p := range pairs {
		switch {
		case p.key.Value != "rules":
			f.errorAt(p.key, "unknown key %s: want rules", quote(p.key.Value))
		case isNull(p.value):
			f.errorAt(p.key, "rules has no value, %s", ifNone)
		case !f.requireNoAliasOrTag(p.value):
		case p.value.Kind != yaml.SequenceNode:
			f.errorAt(p.value, "want a list of rules, like \"- policy: api\"")
		case len(p.value.Content) > maxRules:
			f.errorAt(p.value.Content[maxRules], "the file has %d rules: want at most %d", len(p.value.Content), maxRules)
		default:
			for _, rule := range p.value.Content {
				f.parseRule(rule)
			}
			if len(f.errs) == 0 {
				f.assignCounterNames(p.value.Content)
			}
		}
	}
}

func (f *requestsParser) parseRule(n *yaml.Node) {
	r := Request{Key: []Part{{From: "ip"}}, NoKey: []Part{{From: "ip"}}, Cost: 1}
	before, limited := len(f.errs), false
	firstDefect := len(f.defects)
	var match matchText
	var key, except []*yaml.Node
	var prefix *yaml.Node
	for _, p := range f.mappingPairs(n, "a rule, like \"{key: header:X-Api-Key, policy: api}\"") {
		switch p.key.Value {
		case "match":
			match = f.parseMatch(&r, p.value)
			continue
		case "except":
			except = f.parseExclusions(&r, p)
			continue
		case "key":
			key = f.scalarList(p)
			r.Key = f.parseKeyParts(p.key, key, wantPart)
			continue
		case "no-key":
			f.parseNoKey(&r, p)
			continue
		case "prefix":
			prefix, r.Prefix = p.key, f.parseIPPrefix(p.value)
			continue
		case "policy", "limit":
			if limited {
				f.errorAt(p.key, "a rule cannot have both policy and limit")
			}
			limited = true
			if p.key.Value == "policy" && p.value.Kind == yaml.MappingNode {
				f.parsePolicySelector(&r, p.value)
				continue
			}
		}
		if !f.requireScalar(p) {
			continue
		}
		text, ok := p.value.Value, true
		switch p.key.Value {
		case "name":
			if err := policy.CheckName([]byte(text)); err != nil {
				f.errorAt(p.value, "%v", err)
			}
			r.Name = text
		case "policy", "limit":
			r.Policy = text
			if p.key.Value == "limit" {
				r.Policy = f.parseInlineLimit(p.value)
				if r.Policy == "" {
					continue
				}
			}
			f.checkPolicyOrLimit(&r, p)
		case "cost":
			r.CostFrom, ok = strings.CutPrefix(text, "header:")
			if ok && isHTTPToken(r.CostFrom) {
				r.costHeader = http.CanonicalHeaderKey(r.CostFrom)
				if r.costHeader != "Content-Length" { // Content-Length works as a cost, because X-Forwarded-Content-Length is read too
					f.lintName(p.value, Part{From: "header", Name: r.CostFrom})
				}
				continue
			}
			r.Cost, ok = limit.ParseUnits([]byte(text))
			if !ok || r.Cost == 0 {
				f.errorAt(p.value, "invalid cost %s: want a positive integer, or header:NAME", quote(text))
			}
			r.CostFrom = ""
		case "fail":
			r.Fail, ok = policy.ParseFailMode([]byte(text))
			if !ok {
				f.errorAt(p.value, "invalid fail %s: want error, open, closed or local", quote(text))
			}
		case "shadow":
			r.Shadow, ok = input.Bool(text)
			if !ok {
				f.errorAt(p.value, "invalid shadow %s: want true or false", quote(text))
			}
		default:
			f.errorAt(p.key, "unknown key %s: want %s", quote(p.key.Value), wantRule)
		}
	}
	if !limited && len(f.errs) == before {
		f.errorAt(n, "the rule has no limit: want \"policy: NAME\", or a limit like \"limit: token-bucket 20 100/m\"")
	}
	if len(f.errs) == before {
		f.resolvePathParams(&r, key, match.paths)
		f.lintExclusions(&r, except)
		f.warnUnusedIPPrefix(&r, prefix)
	}
	kind, _, written := strings.Cut(r.Policy, ":")
	if r.Name == "" {
		r.Name = withoutTier(kind)
		if r.plans != nil {
			r.plans.unnamed = true
		}
	}
	for i := firstDefect; i < len(f.defects); i++ {
		f.defects[i].Rule = r.Name
	}
	r.Origin = f.newOrigin(n)
	r.Origin.Match = truncateLabel(match.label)
	if written {
		r.Scope = match.scope
	} else {
		r.Origin.setPolicyRefs(r.policyRefs()...)
	}
	f.all = append(f.all, r)
}

// checkPolicyOrLimit validates a rule's policy reference or inline limit. It does not check that the policy exists.
func (f *requestsParser) checkPolicyOrLimit(r *Request, p pair) {
	if p.key.Value == "policy" {
		f.checkPolicyRef(p.value)
		return
	}
	var written policy.Policy
	switch err := policy.ParseInline([]byte(r.Policy), &written); {
	case err != nil:
		f.errorAt(p.value, "%v", err)
	case written.Kind == limit.KindLeak:
		f.warnAt(p.value, "gateways do not wait for the delay of a leaky-bucket, so a burst passes at once: write token-bucket, or name a policy if your gateway waits for X-RateLimit-Delay-Ms")
	case written.Kind == limit.KindLeases:
		f.errorAt(p.value, "a rule cannot limit concurrency, because gateways do not report when a request ends")
	}
}

// parseNoKey parses "no-key", which says how to handle requests that lack the key.
func (f *requestsParser) parseNoKey(r *Request, p pair) {
	if p.value.Kind == yaml.ScalarNode {
		r.Pass, r.Refuse = p.value.Value == "pass", p.value.Value == "refuse"
		if r.Pass || r.Refuse {
			return
		}
	}
	const want = "pass, refuse, ip, host, method, path or all"
	r.NoKey = f.parseKeyParts(p.key, f.scalarList(p), want)
	if i := slices.IndexFunc(r.NoKey, func(p Part) bool { return p.Name != "" }); i >= 0 {
		f.errorAt(p.value, "no-key cannot use %s, which a request may also lack: want %s", quote(r.NoKey[i].String()), want)
	}
}

// scalarList returns the elements of a list, or a single value.
func (f *requestsParser) scalarList(p pair) []*yaml.Node {
	if p.value.Kind != yaml.SequenceNode {
		if !f.requireScalar(p) {
			return nil
		}
		return []*yaml.Node{p.value}
	}
	if !f.requireNoAliasOrTag(p.value) {
		return nil
	}
	if len(p.value.Content) == 0 {
		f.errorAt(p.value, "%s has no value", p.key.Value)
	}
	return slices.DeleteFunc(slices.Clone(p.value.Content), func(n *yaml.Node) bool { return !f.requireScalar(pair{p.key, n}) })
}

// isHTTPToken reports whether s can be the name of a header field, a method or a cookie.
func isHTTPToken(s string) bool {
	return s != "" && strings.IndexFunc(s, func(c rune) bool {
		return c <= ' ' || c >= 0x7f || strings.ContainsRune(`"(),/:;<=>?@[\]{}`, c)
	}) < 0
}
