package rules

import (
	"regexp"
	"strings"
)

// Regular expressions for the parameter types of route templates.
const (
	oneSegment  = `[^/]+`
	optional    = `[^/]*`
	anyRest     = `.*`
	nonEmpty    = `.+`
	wholeNumber = `[^/\pL]+` // lenient, so that signs, spaces or non-ASCII digits, which some routers accept, cannot evade the limit
)

// parameterForms lists the parameter syntaxes of common routers. The first match wins.
var parameterForms = []struct {
	form   *regexp.Regexp
	expr   func(group string) string // returns the parameter's regexp; group is the capture group of form
	begins bool                      // valid only in a segment that begins with a parameter, so that /jobs/7:cancel stays literal
}{
	{compileParamSyntax(`\{\$\}$`), constantExpr(""), false},
	{compileParamSyntax(`\{(?:NAME\.\.\.|\*\*?NAME|\*\*|NAME:path|NAME:\*)\}|<NAME\.\.>|\*\*+`), constantExpr(anyRest), false},
	{compileParamSyntax(`\{NAME\+\}|<path:NAME>`), constantExpr(nonEmpty), false},
	{compileParamSyntax(`\{NAME:(?:int|long)(?::TYPE)*\}|<int(?:\([^()]*\))?:NAME>`), constantExpr(wholeNumber), false},
	{compileParamSyntax(`\{NAME(?::TYPE)*(?:\?|=[\w.-]+)\}`), constantExpr(optional), false},
	{compileParamSyntax(`\{NAME(?::TYPE)*\}|\{\*\}|<(?:TYPE:)?NAME>`), constantExpr(oneSegment), false},
	{compileParamSyntax(`\{NAME=([\w*/.-]+)\}`), resourcePatternToRegexp, false},
	{compileParamSyntax(`\{NAME ?: ?((?:[^{}]|\{[^{}]*\})+)\}`), nonCapturingGroup, false},
	{compileParamSyntax(`\{([\w.-]+(?:,[\w.-]+)+)\}`), choicesToRegexp, false},
	{compileParamSyntax(`:[A-Za-z_]\w*\(([^():]+)\)`), nonCapturingGroup, true},
	{compileParamSyntax(`:[A-Za-z_]\w*\*|\[\[\.\.\.NAME\]\]`), constantExpr(anyRest), true},
	{compileParamSyntax(`:[A-Za-z_]\w*\+|\[\.\.\.NAME\]`), constantExpr(nonEmpty), true},
	{compileParamSyntax(`:[A-Za-z_]\w*\?\B`), constantExpr(optional), true},
	{compileParamSyntax(`:[A-Za-z_]\w*(?:-\w+)*|\[[A-Za-z_]\w*\]\B`), constantExpr(oneSegment), true},
}

func compileParamSyntax(expr string) *regexp.Regexp {
	return regexp.MustCompile("^(?:" + strings.NewReplacer("NAME", `[A-Za-z_][\w.-]*`, "TYPE", `[A-Za-z]\w*(?:\([^()]*\))?`).Replace(expr) + ")")
}

func constantExpr(expr string) func(string) string { return func(string) string { return expr } }

// nonCapturingGroup strips the anchors from a constraint, such as [0-9]+ in {id:[0-9]+}, and wraps it in (?:).
func nonCapturingGroup(expr string) string {
	return "(?:" + strings.TrimSuffix(strings.TrimPrefix(expr, "^"), "$") + ")"
}

// choicesToRegexp converts the comma-separated choices of {login,signup} to an alternation.
func choicesToRegexp(choices string) string {
	return nonCapturingGroup(strings.ReplaceAll(regexp.QuoteMeta(choices), ",", "|"))
}

// resourcePatternToRegexp converts the pattern in {name=shelves/*}, as used by gRPC transcoding and Envoy, where *
// is one segment.
func resourcePatternToRegexp(pattern string) string {
	return strings.NewReplacer(`\*\*`, anyRest, `\*`, oneSegment).Replace(regexp.QuoteMeta(pattern))
}

// globToRegexp converts a glob in which only * is special.
func globToRegexp(text string) string {
	return strings.ReplaceAll(regexp.QuoteMeta(text), `\*`, anyRest)
}

// templateToRegexp converts a route template to a regular expression. sample is the template with an x in place of
// each parameter.
//
// The first parameter whose name equals capture becomes the group captureGroupName. If that parameter is a whole
// segment at the same position in every matching path, segment is its 1-based index, and otherwise 0.
func templateToRegexp(text, capture string) (expr, sample string, segment int) {
	var out, shown strings.Builder
	fixed := true   // the template so far matches a fixed number of slashes
	begins := false // the current segment does not begin with literal text
	for i := 0; i < len(text); {
		first := i > 0 && text[i-1] == '/'
		begins = begins || first
		part, size := parseTemplateParam(text[i:], first || (begins && (text[i-1] == '-' || text[i-1] == '.')))
		group := part
		if size > 0 && capture != "" && templateParamName(text[i:i+size]) == capture {
			group, capture = "(?P<"+captureGroupName+">"+part+")", ""
			if after := text[i+size:]; fixed && first && matchesOneSegment(part) && (after == "" || after[0] == '/') {
				segment = strings.Count(shown.String(), "/")
			}
		}
		fixed = fixed && ((size == 0 && text[i] != '*') || matchesOneSegment(part))
		switch {
		case size == 0:
			begins = begins && !first
			group, size = globToRegexp(text[i:i+1]), 1
			shown.WriteByte(text[i])
		case i == 0 && text[0] == '*':
			shown.WriteByte('*')
		case first && (part == anyRest || part == optional) && strings.HasPrefix(text[i+size:], "/"):
			group, size = "(?:"+group+"/)?", size+1 // /a/**/b matches /a/b
			shown.WriteString("x/")
		default:
			shown.WriteByte('x')
		}
		out.WriteString(group)
		i += size
	}
	return "^" + out.String() + "$", shown.String(), segment
}

// captureGroupName is the name of the capture group that templateToRegexp generates.
const captureGroupName = "stint_value"

func matchesOneSegment(expr string) bool { return expr == oneSegment || expr == wholeNumber }

// templateParamNameRegexp finds the name of a parameter: the last word in <int:id>, and otherwise the first.
var templateParamNameRegexp = regexp.MustCompile(`^<.*:([\w.-]+)>$|^[{<:\[.*]+([A-Za-z_](?:[\w.-]*\w)?)(?:$|[^\w,.-]|\.\.)`)

// templateParamName returns the name in a template parameter, such as "id" for {id}, or "" if it has none.
func templateParamName(parameter string) string {
	found := templateParamNameRegexp.FindStringSubmatch(parameter)
	if found == nil {
		return ""
	}
	return found[1] + found[2]
}

// parseTemplateParam returns the regular expression and the length of the parameter at the start of text. size is 0
// if there is no parameter. allowLeadingForms enables the forms, such as :id, that are valid only in a segment that
// begins with a parameter.
func parseTemplateParam(text string, allowLeadingForms bool) (expr string, size int) {
	if !strings.Contains("{<:[*", text[:1]) {
		return "", 0
	}
	for _, p := range parameterForms {
		found := p.form.FindStringSubmatch(text)
		if found == nil || (p.begins && !allowLeadingForms) || strings.HasPrefix(text[len(found[0]):], "+") { // [abc]+ is regexp syntax, not a parameter
			continue
		}
		return p.expr(found[len(found)-1]), len(found[0])
	}
	return "", 0
}
