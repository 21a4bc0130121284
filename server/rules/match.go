package rules

import (
	"cmp"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"
)

// Matches reports whether the rule applies to a request. host and path must be normalized like Host and Path, except
// that path ends in a slash: rules match with and without it, so /v1/* also matches /v1.
func (r *Request) Matches(method, host, path string, header http.Header) bool {
	return (r.Methods == nil || slices.ContainsFunc(r.Methods, func(m string) bool { return strings.EqualFold(m, method) })) &&
		(r.Header == "" || len(header[r.Header]) > 0 || r.Header == "Host") && // net/http removes Host from header
		(r.Host == "" || like(r.Host, host) || r.hostPattern != nil && r.hostPattern.MatchString(host)) &&
		(r.Path == "" || r.matchesPath(path))
}

func (r *Request) matchesPath(slashed string) bool {
	bare := cmp.Or(strings.TrimSuffix(slashed, "/"), "/")
	return like(r.Path, bare) || strings.HasSuffix(r.Path, "/*") && like(r.Path[:len(r.Path)-2], bare) ||
		r.pathPattern != nil && (r.pathPattern.MatchString(bare) || r.pathPattern.MatchString(slashed))
}

// like reports whether s matches a pattern, in which * means any characters.
func like(pattern, s string) bool {
	begin, rest, found := strings.Cut(pattern, "*")
	s, ok := strings.CutPrefix(s, begin)
	for found && ok {
		var part string
		if part, rest, found = strings.Cut(rest, "*"); !found {
			return strings.HasSuffix(s, part)
		}
		_, s, ok = strings.Cut(s, part)
	}
	return ok && s == ""
}

// match reads which requests the rule is for. It returns them as they are spelled in Scope, which is part of
// stored keys: the text must not change for a file that an earlier release loaded.
func (f *requestsFile) match(r *Request, n *yaml.Node) (scope string) {
	var methods []string
	for _, p := range f.pairs(n, "what requests must have: "+wantMatch) {
		if p.key.Value == "method" {
			methods = f.methods(r, p)
			continue
		}
		if !f.single(p) {
			continue
		}
		switch text := p.value.Value; p.key.Value {
		case "host":
			f.host(r, p.value)
		case "path":
			f.path(r, p.value)
		case "header":
			if r.Header = http.CanonicalHeaderKey(text); !isToken(text) {
				f.fail(p.value, "invalid header %s: want the name of a field, like X-Beta", quote(text))
			} else if r.Header != "Host" {
				f.checkName(p.value, Part{"header", text})
			}
		default:
			f.fail(p.key, "unknown key %s in match: want %s", quote(p.key.Value), wantMatch)
		}
	}
	return strings.Join(strings.Fields(strings.Join(append(methods, r.Host+r.Path, r.Header), " ")), " ")
}

// knownMethods are those of HTTP, WebDAV and its extensions, UPnP and caches.
var knownMethods = strings.Fields(`GET HEAD POST PUT PATCH DELETE OPTIONS CONNECT TRACE QUERY
	ACL BASELINE-CONTROL BIND CHECKIN CHECKOUT COPY LABEL LINK LOCK MERGE MKACTIVITY MKCALENDAR MKCOL MKREDIRECTREF
	MKWORKSPACE MOVE ORDERPATCH PROPFIND PROPPATCH REBIND REPORT SEARCH UNBIND UNCHECKOUT UNLINK UNLOCK UPDATE
	UPDATEREDIRECTREF VERSION-CONTROL M-SEARCH NOTIFY SUBSCRIBE UNSUBSCRIBE PURGE BAN LIST`)

// methods reads GET, get, GET|POST, "GET, POST", ^(GET|POST)$, ANY and lists of those. It returns them for Scope.
func (f *requestsFile) methods(r *Request, p pair) (spelled []string) {
	all := false
	for _, v := range f.values(p) {
		text := strings.ToUpper(v.Value)
		names := strings.FieldsFunc(strings.Trim(text, "~^()$ "), isSeparator)
		if len(names) == 0 {
			names = []string{text}
		}
		for _, name := range names {
			switch {
			case name == "*" || name == ".*" || name == "ANY" || name == "ALL":
				all = true
			case !isToken(name):
				f.fail(v, "invalid method %s: want one like GET, or a list like [GET, POST]", quote(v.Value))
			case !slices.Contains(knownMethods, name):
				f.warn(v, "%s is not a known HTTP method: write one like GET, a list like [GET, POST], or ANY", quote(name))
			}
		}
		r.Methods = append(r.Methods, names...)
		if isToken(text) {
			names = []string{text}
		}
		spelled = append(spelled, names...)
	}
	if all {
		r.Methods = nil
	}
	return spelled
}

func isSeparator(c rune) bool { return c == '|' || c == ',' || unicode.IsSpace(c) }

var (
	hostLabel = regexp.MustCompile(`\{\w+\}|<\w+>`)
	hostName  = regexp.MustCompile(`^\.?[\w*-]+(\.[\w*-]+)*\.?$`)
)

// host reads names like *.example.com, .example.com and {tenant}.example.com, or a regular expression.
func (f *requestsFile) host(r *Request, n *yaml.Node) {
	r.Host = strings.ToLower(n.Value)
	report := f.warn // earlier releases loaded it
	if r.Host == "" || strings.ContainsAny(r.Host, ":/ ") {
		report = f.fail
	}
	expr, marked := cutRegexp(n.Value)
	if !marked {
		var exprs []string
		names := strings.FieldsFunc(r.Host, isSeparator)
		if len(names) == 0 {
			names = []string{r.Host}
		}
		for _, name := range names {
			if want := checkHost(name); want != "" {
				report(n, "invalid host %s: want %s", quote(n.Value), want)
				return
			}
			exprs = append(exprs, hostExpr(name))
		}
		if expr = strings.Join(exprs, "|"); expr == globExpr(r.Host) {
			return
		}
		expr = "^(?:" + expr + ")$"
	}
	var err error
	if r.hostPattern, err = compile(expr); err != nil {
		report(n, "invalid host %s: %v", quote(n.Value), err)
	}
}

// checkHost says what to write in place of a name that no request has, or returns "".
func checkHost(name string) (want string) {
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

func hostExpr(name string) string {
	if domain, ok := strings.CutPrefix(name, "."); ok { // as in nginx and Django: the domain and its subdomains
		return `(?:.*\.)?` + hostExpr(domain)
	}
	parts := hostLabel.Split(strings.TrimSuffix(name, "."), -1)
	for i := range parts {
		parts[i] = globExpr(parts[i])
	}
	return strings.Join(parts, `[^.]+`)
}

// checkName warns about a header or cookie that no request will have.
func (f *requestsFile) checkName(n *yaml.Node, p Part) {
	name := strings.ToLower(p.Name)
	header, variable := strings.CutPrefix(strings.TrimPrefix(name, "$"), "http_") // of nginx or CGI
	switch {
	case p.From == "header" && variable:
		f.warn(n, "%s is a variable, not a header: write %s", quote(p.Name), http.CanonicalHeaderKey(strings.ReplaceAll(header, "_", "-")))
	case strings.ContainsAny(name, "*|^") || strings.IndexAny(name, "!$~") == 0:
		f.warn(n, "the %s name %s is compared literally: write one exact name, and one rule for each", p.From, quote(p.Name))
	case p.From != "header":
	case name == "host":
		f.warn(n, "header:Host always counts as missing: write \"key: host\"")
	case name == "transfer-encoding":
		f.warn(n, "Transfer-Encoding is a hop-by-hop header, which rules never see: have the gateway copy it to another header")
	}
}
