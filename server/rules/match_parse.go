package rules

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/httpmatch"
)

// matchText holds the textual forms of a rule's match.
type matchText struct {
	// scope is part of stored keys, so it must not change for any file that an earlier release accepts. It contains
	// only the methods and the first host, path and header name, so that a rule keeps its counters when its match
	// is refined.
	scope string
	label string // for metrics; without the values of headers, which may be secrets

	methods []string
	paths   []*yaml.Node
}

// parseMatch parses the "match" section into r.
func (f *requestsParser) parseMatch(r *Request, n *yaml.Node) matchText {
	c, text := f.parseCondition(n, "match")
	r.Selector.Match, r.Methods = c, c.Methods
	var hosts, paths, rest []string
	for _, p := range slices.Backward(c.Hosts) {
		r.Host, hosts = p.Glob, slices.Insert(hosts, 0, p.Glob)
	}
	for _, p := range slices.Backward(c.Paths) {
		r.Path, paths = p.Glob, slices.Insert(paths, 0, p.Glob)
	}
	for _, h := range slices.Backward(c.Headers) {
		r.Header, rest = h.Name, slices.Insert(rest, 0, h.Name)
	}
	for _, network := range c.Networks {
		rest = append(rest, string(policy.AppendNetwork(nil, network)))
	}
	joinWithMethods := func(parts ...string) string {
		return strings.Join(strings.Fields(strings.Join(slices.Concat(text.methods, parts), " ")), " ")
	}
	text.scope = joinWithMethods(r.Host+r.Path, r.Header)
	text.label = joinWithMethods(strings.Join(hosts, ",")+strings.Join(paths, ","), strings.Join(rest, " "))
	return text
}

// parseCondition parses the mapping of a match or an exclusion. section is "match" or "except".
func (f *requestsParser) parseCondition(n *yaml.Node, section string) (c httpmatch.Condition, text matchText) {
	caseSensitive := section == "except"
	for _, p := range f.mappingPairs(n, "a mapping of conditions on "+wantMatch) {
		switch p.key.Value {
		case "method":
			c.Methods, text.methods = f.parseMethods(p)
		case "host":
			for _, v := range f.boundedScalarList(p) {
				c.Hosts = append(c.Hosts, f.parseHost(v))
			}
		case "path":
			text.paths = f.boundedScalarList(p)
			for _, v := range text.paths {
				c.Paths = append(c.Paths, httpmatch.Path{Pattern: f.parsePath(v, caseSensitive)})
			}
		case "header":
			c.Headers = f.parseHeaders(p, caseSensitive)
		case "ip":
			f.parseNetworks(&c, p)
		default:
			f.errorAt(p.key, "unknown key %s in %s: want %s", quote(p.key.Value), section, wantMatch)
		}
	}
	return c, text
}

// maxAlternatives caps the length of each list in a match, because a request is compared with each element.
const maxAlternatives = 1000

// boundedScalarList is like scalarList, but rejects lists longer than maxAlternatives.
func (f *requestsParser) boundedScalarList(p pair) []*yaml.Node {
	if p.value.Kind == yaml.SequenceNode && f.rejectIfTooMany(p, len(p.value.Content)) {
		return nil
	}
	return f.scalarList(p)
}

func (f *requestsParser) rejectIfTooMany(p pair, n int) bool {
	if n > maxAlternatives {
		f.errorAt(p.value, "%s has %d elements: want at most %d", p.key.Value, n, maxAlternatives)
	}
	return n > maxAlternatives
}

// parseHeaders reads the name of a header, or a mapping of names to values.
func (f *requestsParser) parseHeaders(p pair, caseSensitive bool) (all []httpmatch.Header) {
	const want = "a header name, like X-Beta, or names with values, like {X-Client: mobile}"
	pairs := []pair{{key: p.value}}
	switch {
	case p.value.Kind == yaml.MappingNode:
		if len(p.value.Content) == 0 {
			f.errorAt(p.value, "header has no value")
		}
		if f.rejectIfTooMany(p, len(p.value.Content)/2) {
			return nil
		}
		pairs = f.mappingPairs(p.value, want)
	case p.value.Kind == yaml.SequenceNode:
		f.errorAt(p.value, "header is a list: want %s", want)
		return nil
	case !f.requireScalar(p):
		return nil
	}
	for _, p := range pairs {
		h := httpmatch.Header{Name: http.CanonicalHeaderKey(p.key.Value)}
		switch {
		case !isHTTPToken(h.Name):
			f.errorAt(p.key, "invalid header %s: want %s", quote(p.key.Value), want)
		case slices.ContainsFunc(all, func(other httpmatch.Header) bool { return other.Name == h.Name }):
			f.errorAt(p.key, "%s is given twice: write its values as one list", quote(h.Name))
		case h.Name != "Host":
			f.lintName(p.key, Part{From: "header", Name: p.key.Value})
		case p.value != nil || caseSensitive:
			f.errorAt(p.key, "Host cannot be matched as a header: write \"host: NAME\"")
		}
		if p.value != nil {
			for _, v := range f.boundedScalarList(p) {
				h.Values = append(h.Values, f.parseHeaderValue(v, caseSensitive))
			}
		}
		all = append(all, h)
	}
	return all
}

// parseHeaderValue reads a value with wildcards, or a regular expression.
func (f *requestsParser) parseHeaderValue(n *yaml.Node, caseSensitive bool) httpmatch.Pattern {
	p := httpmatch.Pattern{Glob: n.Value}
	expr, marked := cutRegexpMarker(n.Value)
	if !marked {
		f.lintHeaderValue(n)
		const notRegexp = "%s is not read as a regular expression: write a list like [a, b], * for any text, or an expression that begins with ^"
		switch {
		case strings.HasPrefix(n.Value, ".*"):
			f.defectAt(n, notRegexp, quote(n.Value))
		case strings.Contains(n.Value, "|"), strings.Contains(n.Value, ".*") && !strings.Contains(n.Value, "/"), strings.HasPrefix(n.Value, "!"):
			f.warnAt(n, notRegexp, quote(n.Value)) // may be meant literally, as in auth0|7 or 1.*
		}
		if !strings.Contains(n.Value, "*") {
			return p
		}
		expr = "^" + globToRegexp(n.Value) + "$"
	}
	compiled, err := f.compileRegexpWithinBudget(expr, caseSensitive)
	p.SetRegexp(compiled)
	if err != nil {
		f.errorAt(n, "invalid value %s: %v", quote(n.Value), err)
	}
	return p
}

// shellVariable matches a variable that a deployment tool should have expanded. Other text with ${ may be meant
// literally, as in a rule against probes for ${jndi:.
var shellVariable = regexp.MustCompile(`\$\{\w+(:?-[^}]*)?\}`)

// lintHeaderValue reports a literal value that requests are unlikely to have.
func (f *requestsParser) lintHeaderValue(n *yaml.Node) {
	switch {
	case strings.Trim(n.Value, " \t\r\n") != n.Value:
		f.defectAt(n, "the header value %s can never match: remove the white space around it", quote(n.Value))
	case shellVariable.MatchString(n.Value):
		f.defectAt(n, "variables in %s are not expanded: write the value", quote(n.Value))
	default:
		f.warnLookalikeChars(n)
	}
}

// parseNetworks parses addresses and networks, in the same syntax as overrides use.
func (f *requestsParser) parseNetworks(c *httpmatch.Condition, p pair) {
	for _, v := range f.boundedScalarList(p) {
		texts := strings.FieldsFunc(v.Value, isSeparator)
		if len(texts) == 0 {
			texts = []string{v.Value}
		}
		if f.rejectIfTooMany(p, len(c.Networks)+len(texts)) {
			return
		}
		for _, text := range texts {
			network, ok := policy.ParseNetwork([]byte(text))
			address, _, _ := strings.Cut(text, "/")
			if first, _ := policy.ParseNetwork([]byte(address)); !ok {
				f.errorAt(v, "invalid ip %s: want an address or a network, like 203.0.113.9, 10.0.0.0/8 or 2001:db8::/32", quote(text))
			} else if first.Addr() != network.Addr() {
				f.warnAt(v, "%s is the whole network %s: write that, or %s for the one address", quote(text), network, first.Addr())
			}
			c.Networks = append(c.Networks, network)
		}
	}
}

// parseMethods parses a method or a list of methods. Accepted forms include GET, get, GET|POST, "GET, POST",
// ^(GET|POST)$ and ANY. asWritten keeps the original notation, from which Request.Scope is built.
func (f *requestsParser) parseMethods(p pair) (methods, asWritten []string) {
	all := false
	for _, v := range f.scalarList(p) {
		text := strings.ToUpper(v.Value)
		names := strings.FieldsFunc(strings.Trim(text, "~^()$ "), isSeparator)
		if len(names) == 0 {
			names = []string{text}
		}
		for _, name := range names {
			switch {
			case name == "*" || name == ".*" || name == "ANY" || name == "ALL":
				all = true
			case !isHTTPToken(name):
				f.errorAt(v, "invalid method %s: want one like GET, or a list like [GET, POST]", quote(v.Value))
			default:
				f.lintMethod(v, name)
			}
		}
		methods = append(methods, names...)
		if isHTTPToken(text) {
			names = []string{text}
		}
		asWritten = append(asWritten, names...)
	}
	if all {
		methods = nil
	}
	return methods, asWritten
}

func isSeparator(c rune) bool { return c == '|' || c == ',' || unicode.IsSpace(c) }

var (
	hostLabel = regexp.MustCompile(`\{\w+\}|<\w+>`)
	hostName  = regexp.MustCompile(`^\.?[\w*-]+(\.[\w*-]+)*\.?$`)
)

// parseHost reads names like *.example.com, .example.com and {tenant}.example.com, or a regular expression.
func (f *requestsParser) parseHost(n *yaml.Node) (p httpmatch.Pattern) {
	p.Glob = strings.ToLower(n.Value)
	report := f.defectAt // earlier releases accepted most invalid hosts
	if p.Glob == "" || strings.ContainsAny(p.Glob, ":/ ") {
		report = f.errorAt
	}
	expr, marked := cutRegexpMarker(n.Value)
	if !marked {
		var exprs []string
		names := strings.FieldsFunc(p.Glob, isSeparator)
		if len(names) == 0 {
			names = []string{p.Glob}
		}
		for _, name := range names {
			if want := invalidHostHint(name); want != "" {
				report(n, "invalid host %s: want %s", quote(n.Value), want)
				return p
			}
			exprs = append(exprs, hostToRegexp(name))
		}
		expr = strings.Join(exprs, "|")
		if expr == globToRegexp(p.Glob) {
			return p
		}
		expr = "^(?:" + expr + ")$"
	}
	compiled, err := f.compileRegexpWithinBudget(expr, false)
	p.SetRegexp(compiled)
	if err != nil {
		report(n, "invalid host %s: %v", quote(n.Value), err)
	}
	return p
}

// invalidHostHint returns a suggested correction for a host name that can never match, or "" if the name is valid.
func invalidHostHint(name string) (want string) {
	switch {
	case name == "_": // nginx's default server
		return `"*" for every host`
	case strings.ContainsFunc(name, func(c rune) bool { return c > unicode.MaxASCII }):
		return "the Punycode that clients send, like xn--bcher-kva.example"
	case strings.ContainsAny(name, `\(+`) || strings.HasPrefix(name, ".*"):
		return "a name like *.example.com, or a regular expression that begins with ^"
	case !hostName.MatchString(hostLabel.ReplaceAllString(name, "x")):
		return "a name without a port, like api.example.com or *.example.com"
	}
	return ""
}

func hostToRegexp(name string) string {
	if domain, ok := strings.CutPrefix(name, "."); ok { // as in nginx and Django: the domain and its subdomains
		return `(?:.*\.)?` + hostToRegexp(domain)
	}
	parts := hostLabel.Split(strings.TrimSuffix(name, "."), -1)
	for i := range parts {
		parts[i] = globToRegexp(parts[i])
	}
	return strings.Join(parts, `[^.]+`)
}

// lintName reports a header, cookie or parameter that no request will have.
func (f *requestsParser) lintName(n *yaml.Node, p Part) {
	name := strings.ToLower(p.Name)
	header, variable := strings.CutPrefix(strings.TrimPrefix(name, "$"), "http_") // the prefix of an nginx or CGI variable
	switch {
	case p.From == "header" && variable:
		f.defectAt(n, "%s is a variable, not a header: write %s", quote(p.Name), http.CanonicalHeaderKey(strings.ReplaceAll(header, "_", "-")))
	case p.From == "query" && strings.HasPrefix(name, "$arg_"):
		f.defectAt(n, "%s is a variable, not a parameter: write query:%s", quote(p.Name), p.Name[len("$arg_"):])
	case p.From == "query": // special characters are legitimate here, as in OData's $filter
	case p.From == "cookie" && strings.HasPrefix(name, "$cookie_"):
		f.defectAt(n, "%s is a variable, not a cookie: write cookie:%s", quote(p.Name), p.Name[len("$cookie_"):])
	case strings.ContainsAny(name, "*|^") || strings.IndexAny(name, "!$~") == 0:
		report := f.defectAt
		if p.From != "header" && !strings.Contains(name, "*") && name[0] != '^' { // some applications have such names
			report = f.warnAt
		}
		report(n, "the %s name %s is compared literally: write one exact name, and one rule for each", p.From, quote(p.Name))
	case p.From != "header":
	case name == "host":
		f.defectAt(n, "header:Host always counts as missing: write \"key: host\"")
	case name == "content-length":
		f.defectAt(n, "a gateway's check has no body, so rules do not see the caller's Content-Length: write X-Forwarded-Content-Length")
	case name == "transfer-encoding":
		f.defectAt(n, "Transfer-Encoding is a hop-by-hop header, which rules never see: have the gateway copy it to another header")
	}
}
