package rules

import (
	"net/http"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/internal/rulekey"
)

// Part is a part of a key.
type Part struct {
	From   string // all, ip, host, method, path, header, cookie, query or param
	Name   string // the name of the header, cookie or parameter
	Secret bool   // the part is written with "secret:"
	Hashed bool   // keys have the hash of the value, because of Secret or because the part is a credential

	IsAddressHeader bool // the part is a header with a name like X-Real-Ip
}

const secretPrefix = "secret:"

// String returns the part in the syntax of the rules file, such as "header:X-User" or "secret:query:sig".
func (p Part) String() string {
	switch {
	case !p.Secret:
		return p.Source()
	case p.From == "header":
		return secretPrefix + p.Name
	}
	return secretPrefix + p.Source()
}

// Source returns the part of the request that has the value, as it is named in keys, such as "header:X-Api-Key".
func (p Part) Source() string {
	if p.Name == "" {
		return p.From
	}
	return p.From + ":" + p.Name
}

// parseKeyParts reads a key: one part or a list of them.
func (f *requestsParser) parseKeyParts(key *yaml.Node, values []*yaml.Node, want string) (all []Part) {
	for _, v := range values {
		p, ok := f.parseKeyPart(v.Value)
		if !ok {
			f.errorAt(v, "unknown %s %s: want %s", key.Value, quote(v.Value), want)
		}
		if p.From == rulekey.All {
			f.level = max(f.level, revision.SyntaxLevel)
			if len(values) > 1 {
				f.errorAt(v, "the key 'all' counts every request together, so it cannot be combined with other parts: remove it, or write \"%s: all\"", key.Value)
			}
		}
		if p.From == "header" {
			p.Name = f.parseKeyHeader(v, p.Name)
			p.IsAddressHeader = rulekey.NamesAddress(p.Name)
		} else {
			f.lintName(v, p)
		}
		p.Hashed = p.Secret || p.isImplicitCredential()
		all = append(all, p)
	}
	return all
}

// parseKeyPart reads a part such as "ip", "cookie:sid", "secret:X-Key" or "secret:query:sig".
func (f *requestsParser) parseKeyPart(text string) (p Part, ok bool) {
	text, p.Secret = strings.CutPrefix(text, secretPrefix)
	var named bool
	p.From, p.Name, named = strings.Cut(text, ":")
	switch {
	case p.Secret && named:
		f.level = max(f.level, policy.DefaultsLevel)
	case p.Secret:
		f.level = max(f.level, revision.SecretsLevel)
		p.From, p.Name, named = "header", text, true
	}
	switch p.From {
	case "ip", "host", "method", "path", rulekey.All:
		return p, !named
	case "header", "cookie":
		return p, isHTTPToken(p.Name)
	case "query", "param":
		return p, parameterName.MatchString(p.Name)
	}
	return p, false
}

// parseKeyHeader returns the canonical name of a header in a key, and reports a header that cannot tell callers apart.
func (f *requestsParser) parseKeyHeader(n *yaml.Node, written string) string {
	f.lintName(n, Part{From: "header", Name: written})
	name := http.CanonicalHeaderKey(written)
	if caller.ListsHops(name) || name == "Forwarded" {
		f.defectAt(n, "callers can put any text before their address in %s, and get a new counter for each: write ip, which reads it from the right", name)
	}
	return name
}
