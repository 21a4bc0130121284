package httpmatch

import (
	"strings"

	"github.com/stint-dev/stint/server/internal/rulekey"
)

// QueryValue returns the value of a query parameter in the canonical form used in keys, or "" if it is missing or
// empty.
//
// ok is false if backends disagree about the value. Picking one interpretation would let callers invent a fresh
// counter, and treating the value as missing would let them evade their real counter.
func (r *Request) QueryValue(name string) (value string, ok bool) {
	var found, certain bool // found: some backends see the parameter; certain: all backends do
	var hidden, ended bool  // hidden: the pair follows a ";"; ended: it follows a "#"; backends disagree about both delimiters
	for rest := r.Query; rest != ""; {
		pair, end := rest, byte('&')
		if i := strings.IndexAny(rest, "&;#"); i >= 0 {
			pair, end, rest = rest[:i], rest[i], rest[i+1:]
		} else {
			rest = ""
		}
		rawName, raw, _ := strings.Cut(pair, "=")
		begin := len(r.buf)
		got := r.percentDecode(rawName)
		exact := got == name
		alike := exact || mayAliasParam(got, name)
		r.buf = r.buf[:begin]
		if alike {
			v, valid := r.canonicalizeValue(r.percentDecode(raw))
			if !valid || end != '&' || (found && v != value) {
				return "", false
			}
			value, found, certain = v, true, certain || (exact && !hidden && !ended)
		}
		hidden, ended = end == ';', ended || end == '#'
	}
	if !certain && value != "" {
		return "", false
	}
	return value, true
}

// mayAliasParam reports whether some backends treat the query parameter names got and name as the same:
//   - ASP.NET ignores case.
//   - PHP drops leading spaces, stops at NUL, and replaces a dot, space or bracket with "_".
//   - Rack and qs accept "[name]", "name[]" and "name[0]".
func mayAliasParam(got, name string) bool {
	got = strings.TrimLeft(got, " +?[")
	if len(got) < len(name) {
		return false
	}
	for i := range len(name) {
		if lowerByte(got[i]) != lowerByte(name[i]) && (name[i] != '_' || strings.IndexByte(". +[", got[i]) < 0) {
			return false
		}
	}
	rest := got[len(name):]
	return rest == "" || rest[0] == 0 || rest[0] == ']' || (len(rest) > 1 && rest[0] == '[' && (rest[1] == ']' || rest[1]-'0' < 10))
}

// canonicalizeValue converts a decoded value to the form used in keys. ok is false if the value contains a NUL, at
// which some backends truncate it.
func (r *Request) canonicalizeValue(decoded string) (value string, ok bool) {
	begin := len(r.buf)
	r.buf = rulekey.AppendCanonical(r.buf, decoded)
	return r.bufStringFrom(begin), strings.IndexByte(decoded, 0) < 0
}
