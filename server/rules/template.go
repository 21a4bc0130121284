package rules

import (
	"regexp"
	"strings"
)

// What a parameter of a route template matches.
const (
	oneSegment  = `[^/]+`
	optional    = `[^/]*`
	anyRest     = `.*`
	nonEmpty    = `.+`
	wholeNumber = `[^/\pL]+` // routers differ on signs, spaces and digits of other scripts, and none may avoid the limit
)

// parameterForms are the ways in which routers write a parameter. The first that fits counts.
var parameterForms = []struct {
	form   *regexp.Regexp
	expr   func(group string) string // group is the first one of form
	begins bool                      // only in a segment that begins with a parameter: /jobs/7:cancel has none
}{
	{form(`\{\$\}$`), always(""), false},
	{form(`\{(?:NAME\.\.\.|\*\*?NAME|\*\*|NAME:path|NAME:\*)\}|<NAME\.\.>|\*\*+`), always(anyRest), false},
	{form(`\{NAME\+\}|<path:NAME>`), always(nonEmpty), false},
	{form(`\{NAME:(?:int|long)(?::TYPE)*\}|<int(?:\([^()]*\))?:NAME>`), always(wholeNumber), false},
	{form(`\{NAME(?::TYPE)*(?:\?|=[\w.-]+)\}`), always(optional), false},
	{form(`\{NAME(?::TYPE)*\}|\{\*\}|<(?:TYPE:)?NAME>`), always(oneSegment), false},
	{form(`\{NAME=([\w*/.-]+)\}`), resourceExpr, false},
	{form(`\{NAME ?: ?((?:[^{}]|\{[^{}]*\})+)\}`), groupExpr, false},
	{form(`\{([\w.-]+(?:,[\w.-]+)+)\}`), choiceExpr, false},
	{form(`:[A-Za-z_]\w*\(([^():]+)\)`), groupExpr, true},
	{form(`:[A-Za-z_]\w*\*|\[\[\.\.\.NAME\]\]`), always(anyRest), true},
	{form(`:[A-Za-z_]\w*\+|\[\.\.\.NAME\]`), always(nonEmpty), true},
	{form(`:[A-Za-z_]\w*\?\B`), always(optional), true},
	{form(`:[A-Za-z_]\w*(?:-\w+)*|\[[A-Za-z_]\w*\]\B`), always(oneSegment), true},
}

func form(expr string) *regexp.Regexp {
	return regexp.MustCompile("^(?:" + strings.NewReplacer("NAME", `[A-Za-z_][\w.-]*`, "TYPE", `[A-Za-z]\w*(?:\([^()]*\))?`).Replace(expr) + ")")
}

func always(expr string) func(string) string { return func(string) string { return expr } }

// groupExpr is for the constraint in {id:[0-9]+}.
func groupExpr(expr string) string {
	return "(?:" + strings.TrimSuffix(strings.TrimPrefix(expr, "^"), "$") + ")"
}

// choiceExpr is for {login,signup}.
func choiceExpr(words string) string {
	return groupExpr(strings.ReplaceAll(regexp.QuoteMeta(words), ",", "|"))
}

// resourceExpr is for {name=shelves/*} of gRPC transcoding and Envoy, where * is one segment.
func resourceExpr(pattern string) string {
	return strings.NewReplacer(`\*\*`, anyRest, `\*`, oneSegment).Replace(regexp.QuoteMeta(pattern))
}

// globExpr is for text in which only * is special.
func globExpr(text string) string { return strings.ReplaceAll(regexp.QuoteMeta(text), `\*`, anyRest) }

// templateExpr turns a route template into a regular expression. sample is the template with an x for each parameter.
//
// The first parameter called capture becomes the group captured. If it is always one whole segment, the same one
// in every path, segment is its number, counted from 1.
func templateExpr(text, capture string) (expr, sample string, segment int) {
	var out, shown strings.Builder
	fixed := true   // no slash can be added or left out so far
	begins := false // no literal text has begun the segment
	for i := 0; i < len(text); {
		first := i > 0 && text[i-1] == '/'
		begins = begins || first
		part, size := parameter(text[i:], first || (begins && (text[i-1] == '-' || text[i-1] == '.')))
		group := part
		if size > 0 && capture != "" && nameOf(text[i:i+size]) == capture {
			group, capture = "(?P<"+captured+">"+part+")", ""
			if after := text[i+size:]; fixed && first && isSegment(part) && (after == "" || after[0] == '/') {
				segment = strings.Count(shown.String(), "/")
			}
		}
		fixed = fixed && ((size == 0 && text[i] != '*') || isSegment(part))
		switch {
		case size == 0:
			begins = begins && !first
			group, size = globExpr(text[i:i+1]), 1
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

// captured names the group of templateExpr.
const captured = "stint_value"

func isSegment(expr string) bool { return expr == oneSegment || expr == wholeNumber }

// namePlace finds the name of a parameter: the last word in <int:id>, and otherwise the first.
var namePlace = regexp.MustCompile(`^<.*:([\w.-]+)>$|^[{<:\[.*]+([A-Za-z_](?:[\w.-]*\w)?)(?:$|[^\w,.-]|\.\.)`)

// nameOf returns the name of a parameter as a template writes it, or "" if it has none.
func nameOf(parameter string) string {
	found := namePlace.FindStringSubmatch(parameter)
	if found == nil {
		return ""
	}
	return found[1] + found[2]
}

// parameter returns the regular expression and the length of the parameter that text begins with, or 0.
func parameter(text string, begins bool) (expr string, size int) {
	if !strings.Contains("{<:[*", text[:1]) {
		return "", 0
	}
	for _, p := range parameterForms {
		found := p.form.FindStringSubmatch(text)
		if found == nil || (p.begins && !begins) || strings.HasPrefix(text[len(found[0]):], "+") { // [abc]+ is none
			continue
		}
		return p.expr(found[len(found)-1]), len(found[0])
	}
	return "", 0
}
