package rules

import (
	"regexp"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/server/internal/httpmatch"
)

// parameterName matches the names of query and path parameters. It excludes the characters that separate parts in a
// query string, a stored key or RULES FORMS.
var parameterName = regexp.MustCompile(`^[\w$@.~-][\w$@.~:\[\]-]{0,99}$`)

// resolvePathParams finds, in each of the rule's paths, the parameters that its key refers to as "param:NAME". key
// and paths are the YAML nodes of the key parts and the paths.
func (f *requestsParser) resolvePathParams(r *Request, key, paths []*yaml.Node) {
	for i, n := range key {
		part := r.Key[i]
		if part.From != "param" {
			continue
		}
		if paths == nil {
			f.errorAt(n, "%s needs a path with that parameter: add one like \"match: {path: '/users/{%s}'}\"", quote(n.Value), part.Name)
		}
		for j, text := range paths {
			path := &r.Selector.Match.Paths[j]
			p, ok := f.findParam(text.Value, part.Name)
			if !ok {
				f.errorAt(text, "%s lacks the parameter of the key %s: write {%s} for a segment, or (?P<%[3]s>…) in a regular expression", quote(text.Value), quote(n.Value), part.Name)
			}
			path.Params = append(path.Params, p)
		}
	}
}

// findParam finds a parameter in a route template, or a named group in a regular expression.
func (f *fileParser) findParam(text, name string) (p httpmatch.Param, ok bool) {
	if len(text) > maxPattern {
		return p, false
	}
	expr, marked := cutRegexpMarker(text)
	group := name
	if !marked {
		expr, _, p.Segment = templateToRegexp(text, name)
		group = captureGroupName
	}
	compiled, err := f.compileRegexpWithinBudget(expr, false)
	if err != nil {
		return p, false
	}
	p.Name, p.Regexp, p.Group = name, compiled, compiled.SubexpIndex(group)
	return p, p.Group > 0
}
