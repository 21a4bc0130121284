package check

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/ask"
	"github.com/stint-dev/stint/server/gateway"
	"github.com/stint-dev/stint/server/gateway/envoy"
	"github.com/stint-dev/stint/server/rules"
)

// checkMatch is a rule that the request or a descriptor of `stint check` matches.
type checkMatch struct {
	Input     string `json:"input"`
	Rule      string `json:"rule"`
	File      string `json:"file"`
	Line      int    `json:"line"`
	Action    string `json:"action"`              // limit, shadow, pass, refuse, excluded or replaced
	Missing   string `json:"missing,omitempty"`   // the part of the rule's key that the request lacks
	Ambiguous string `json:"ambiguous,omitempty"` // the part of the rule's key that backends could read differently
	TooMany   bool   `json:"too_many,omitempty"`  // the ambiguous part is repeated with too many values
	Unsized   bool   `json:"unsized,omitempty"`   // the rule charges by length, and the body has none
	Limit     string `json:"limit,omitempty"`
	Key       string `json:"key,omitempty"` // the counter's key as the server stores it
	Cost      int64  `json:"cost,omitempty"`
	BadCost   string `json:"bad_cost,omitempty"` // name of the cost header, if its value is not a number
}

// addMatch adds a match, which the caller may amend.
func (r *checkReport) addMatch(input string, o *rules.Origin, l *ask.Limit) *checkMatch {
	m := checkMatch{Input: input, Rule: o.Name, File: o.File, Line: o.Line, Action: "pass"}
	if l.Policy != nil {
		m.Action, m.Limit, m.Key, m.Cost = "limit", string(l.Policy), string(l.Stored()), l.Cost
		if l.Apart == ask.Shadow || r.isShadowPolicy(l.Policy) {
			m.Action = "shadow"
		}
	}
	r.Matches = append(r.Matches, m)
	return &r.Matches[len(r.Matches)-1]
}

// isShadowPolicy reports whether the checked files put a policy, which may name a tier, into shadow mode.
func (r *checkReport) isShadowPolicy(spec []byte) bool {
	name, _, _ := policy.CutTier(spec)
	named := r.policies[string(name)]
	return named != nil && named.Shadow
}

// buildRequest converts --request into the HTTP request that a gateway would send to /check. It returns nil if
// --request is not set.
func (c *checkCommand) buildRequest() (*http.Request, error) {
	if c.Request == "" {
		if c.Header != nil {
			return nil, cli.Invalid("header", "requires --request")
		}
		return nil, nil
	}
	client, err := netip.ParseAddr(c.ClientIP)
	if err != nil {
		return nil, cli.Invalid("client-ip", fmt.Sprintf("%q is not an IP address", c.ClientIP))
	}
	r := &http.Request{Method: http.MethodGet, Host: "localhost", Header: http.Header{}, RemoteAddr: netip.AddrPortFrom(client, 0).String()}
	fields := strings.Fields(c.Request)
	if len(fields) == 2 || (len(fields) == 3 && strings.HasPrefix(fields[2], "HTTP/")) { // a request line, as in an access log
		r.Method, fields = strings.ToUpper(fields[0]), fields[1:2]
	}
	target := strings.Join(fields, " ")
	if u, err := url.Parse(target); err == nil && u.Scheme != "" && u.Host != "" {
		r.Host, target = u.Host, u.RequestURI()
	}
	if len(fields) != 1 || target[0] != '/' {
		return nil, cli.Invalid("request", fmt.Sprintf("%q is not a request: want one like 'POST /login' or 'GET https://api.example.com/users/7'", c.Request))
	}
	for _, line := range c.Header {
		name, value, ok := strings.Cut(line, ":")
		if !ok || name == "" || strings.ContainsAny(name, " \t=") {
			return nil, cli.Invalid("header", "want a name, a colon and a value, like 'X-Api-Key: k1'")
		}
		r.Header.Add(name, strings.Trim(value, " \t"))
	}
	r.Host = cmp.Or(r.Header.Get("Host"), r.Host)
	r.Header.Del("Host") // net/http also moves this header into r.Host
	r.Header.Set("X-Forwarded-Uri", target)
	if codings := r.Header["Transfer-Encoding"]; codings != nil {
		r.Header["X-Forwarded-Content-Length"] = codings
	}
	for name, value := range map[string]string{"X-Forwarded-For": client.String(), "X-Forwarded-Host": r.Host, "X-Forwarded-Method": r.Method} {
		if r.Header[name] == nil {
			r.Header.Set(name, value)
		}
	}
	return r, nil
}

func (r *checkReport) matchRequest(input string, request *http.Request, h *gateway.Handler) error {
	if !slices.ContainsFunc(r.Files, func(f *checkedFile) bool { return f.requests != nil }) {
		return cli.Invalid("request", "requires a rules file; for Envoy files, use --descriptor")
	}
	if h.Forwarded && request.Header["Forwarded"] == nil {
		request.Header.Set("Forwarded", fmt.Sprintf("for=%q;host=%q", request.RemoteAddr, request.Host))
	}
	var all []gateway.Match
	for _, f := range r.Files {
		h.Rules = f.requests
		if h.Rules != nil {
			all = append(all, h.Matches(request)...)
		}
	}
	for _, found := range all {
		m := r.addMatch(input, found.Rule.Origin, &found.Limit)
		switch {
		case found.Excluded:
			m.Action = "excluded"
		case found.Ambiguous:
			m.Ambiguous = found.Missing.String()
			m.TooMany = found.HasTooManyValues()
		case found.Missing != nil:
			m.Missing = found.Missing.String()
		}
		if found.BadCost {
			m.BadCost = found.Rule.CostFrom
		}
		spec, _ := found.Rule.PolicyFor(request.Header)
		shadowPolicy := r.isShadowPolicy([]byte(spec))
		excused := found.Ambiguous && shadowPolicy
		if found.Refuses() && !excused {
			m.Action = "refuse"
		}
		if found.Unsized {
			m.Unsized = true
			if found.Rule.Shadow || shadowPolicy {
				m.Action = "shadow"
			}
		}
	}
	if len(all) == 0 {
		r.Unmatched = append(r.Unmatched, input)
	}
	return nil
}

// parseDescriptors parses Envoy descriptors in the syntax of stored keys: shop,plan=gold,user=7.
func parseDescriptors(texts []string) (domain string, all [][]rules.EnvoyEntry, err error) {
	unescape := strings.NewReplacer("%2C", ",", "%3D", "=", "%25", "%").Replace
	for _, text := range texts {
		first, rest, _ := strings.Cut(text, ",")
		var entries []rules.EnvoyEntry
		for part := range strings.SplitSeq(rest, ",") {
			key, value, ok := strings.Cut(strings.TrimLeft(part, " "), "=")
			if !ok || key == "" || first == "" || strings.Contains(first, "=") {
				return "", nil, fmt.Errorf("%q is not a descriptor: want the domain and the entries, like shop,plan=gold,user=7", text)
			}
			entries = append(entries, rules.EnvoyEntry{Key: []byte(unescape(key)), Value: []byte(unescape(value))})
		}
		if all != nil && domain != unescape(first) {
			return "", nil, errors.New("the descriptors of one request must have the same domain")
		}
		domain, all = unescape(first), append(all, entries)
	}
	return domain, all, nil
}

func (r *checkReport) matchDescriptors(inputs []string, domain string, descriptors [][]rules.EnvoyEntry) error {
	if !slices.ContainsFunc(r.Files, func(f *checkedFile) bool { return f.envoy != nil }) {
		return cli.Invalid("descriptor", "requires an Envoy file; for rules files, use --request")
	}
	for _, f := range r.Files {
		if f.envoy == nil {
			continue
		}
		all, err := envoy.Matches(f.envoy.Rules(), []byte(domain), descriptors)
		if err != nil {
			return cli.Invalid("descriptor", err.Error())
		}
		for i, found := range all {
			if found.Rule == nil {
				continue
			}
			switch m := r.addMatch(inputs[i], found.Rule.Origin, &found.Limit); {
			case found.Replaced:
				m.Action = "replaced"
			case found.Rule.Blocked: // the rule allows 0 requests, and its limit and cost are only placeholders
				m.Limit, m.Key, m.Cost = "", "", 0
				if !found.Rule.Shadow {
					m.Action = "refuse"
				}
			}
		}
	}
	for _, input := range inputs {
		if !slices.ContainsFunc(r.Matches, func(m checkMatch) bool { return m.Input == input }) {
			r.Unmatched = append(r.Unmatched, input)
		}
	}
	return nil
}
