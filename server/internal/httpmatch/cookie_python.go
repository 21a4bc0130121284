package httpmatch

import (
	"regexp"
	"strings"
)

// Python's http.cookies also ends a cookie at a blank, so it reads sid=a in both "sid=a x=1" and "x=1 sid=a". Its
// grammar is followed closely, because it finds nothing in most honest values with blanks, such as JSON and prose.

// mayDifferInPython reports whether the cookie got=sent may make Python read another value for name.
func mayDifferInPython(got, sent, name string) bool {
	if got == name && (hasBlank(sent) || strings.HasPrefix(sent, `"`)) {
		return true
	}
	if strings.HasSuffix(got, name) && hasBlank(got) {
		return true
	}
	return strings.Contains(sent, name) && (hasBlank(sent) || strings.HasPrefix(sent, name)) // sent has lost its leading blanks
}

func hasBlank(s string) bool {
	return strings.IndexByte(s, ' ') >= 0 || strings.IndexByte(s, '\t') >= 0
}

// readPythonCookie returns the value that Python reads for a cookie, with its quotes. It returns "" if there is none,
// or only a piece of a list or of JSON, such as the "[1," of "[1, 2]", which many callers would share.
func readPythonCookie(line, name string) (value string) {
	for {
		line = trimBlanksLeft(line)
		got, sent, rest, hasValue := cutPythonCookie(line)
		if got == "" || !endsPythonCookie(rest) {
			break // Python keeps the cookies before a syntax error
		}
		isFlag := got[0] == '$' || strings.EqualFold(got, "secure") || strings.EqualFold(got, "httponly") || strings.EqualFold(got, "partitioned")
		if !hasValue && !isFlag {
			return "" // a bare word voids the whole header
		}
		if got == name {
			value = sent
		}
		line = strings.TrimPrefix(trimBlanksLeft(rest), ";")
	}
	if !strings.HasPrefix(value, `"`) && strings.ContainsAny(value, ",[{") {
		return ""
	}
	return value
}

// cutPythonCookie cuts the first cookie off s. The cookie is malformed unless rest begins with a separator.
func cutPythonCookie(s string) (name, value, rest string, hasValue bool) {
	word := s[:spanPythonWord(s, true)]
	if word == "" {
		return "", "", s, false
	}
	// A name may contain "=". The shortest name that a well-formed value follows wins.
	for _, end := range [...]int{1 + strings.IndexByte(word[1:], '='), len(word) - 1, len(word)} {
		after, found := strings.CutPrefix(trimBlanksLeft(s[end:]), "=")
		if end == 0 || !found {
			continue
		}
		value = trimBlanksLeft(after)
		if size := spanPythonValue(value); endsPythonCookie(value[size:]) {
			return s[:end], value[:size], value[size:], true
		}
		if value != after {
			return s[:end], "", after, true
		}
	}
	return word, "", s[len(word):], false
}

func endsPythonCookie(rest string) bool { return rest == "" || rest[0] == ';' || isBlank(rest[0]) }

// spanPythonValue returns the length of the quoted string, date or word with which s begins.
func spanPythonValue(s string) int {
	if strings.HasPrefix(s, `"`) {
		for i := 1; i < len(s); i++ {
			switch s[i] {
			case '"':
				return i + 1
			case '\\':
				i++
			}
		}
	}
	if len(s) > len("Wed,") && s[3] == ',' {
		for size := len("Wed, 09-Jun-21 10:18:14 GMT"); size <= len("Wed, 09 Jun 2021 10:18:14 GMT"); size++ {
			if size <= len(s) && pythonDate.MatchString(s[:size]) && endsPythonCookie(s[size:]) {
				return size
			}
		}
	}
	return spanPythonWord(s, false)
}

var pythonDate = regexp.MustCompile(`^\w{3},\s[\w\s-]{9,11}\s[\d:]{8}\sGMT$`)

// spanPythonWord returns the length of the unquoted word with which s begins. A name cannot have brackets.
func spanPythonWord(s string, isName bool) int {
	for i := range len(s) {
		c := s[i]
		isWordByte := c > ' ' && c <= '~' && c != '"' && c != ';' && c != '\\'
		if !isWordByte || (isName && (c == '[' || c == ']')) {
			return i
		}
	}
	return len(s)
}
