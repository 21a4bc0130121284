package httpmatch

import (
	"regexp"
	"testing"
)

func TestShortcutAgreesWithSearch(t *testing.T) {
	all := []Pattern{
		{Glob: "/a/{id}", Regexp: regexp.MustCompile(`(?is)^/a/[^/]+$`)},
		{Glob: "/a/{id}/*", Regexp: regexp.MustCompile(`(?is)^/a/[^/]+/.*$`)},
		{Glob: "/a/{id:int}", Regexp: regexp.MustCompile(`(?is)^/a/[^/\pL]+$`)},
		{Glob: "^/a", Regexp: regexp.MustCompile(`(?s)^/a`)},
		{Glob: "^/[^/]", Regexp: regexp.MustCompile(`(?s)^/[^/]`)},
	}
	for _, glob := range []string{"", "/", "*", "/*", "/a", "/A", "/a/", "/a*", "/a/*", "/*/a", "*a", "/a//b", "/é", "a.*", "*.a"} {
		all = append(all, Pattern{Glob: glob})
	}
	taken := 0
	for _, outer := range all {
		for _, inner := range all {
			for _, paths := range []bool{false, true} {
				s := inclusionSearch{outer: compilePatterns(outer), inner: compilePatterns(inner), paths: paths}
				if !s.isCounterexample(inner.Glob) {
					continue
				}
				taken++
				if s.work != 0 || !s.mayHaveCounterexample() {
					t.Errorf("%q within %q, paths %v: only the shortcut finds a text", inner.Glob, outer.Glob, paths)
				}
			}
		}
	}
	if taken == 0 {
		t.Error("the shortcut is never taken")
	}
}

func regexpPattern(expr string) Pattern { return Pattern{Regexp: regexp.MustCompile(expr)} }

func TestWorkDoesNotGrowWithUnicodeTables(t *testing.T) {
	work := func(class string) int {
		s := inclusionSearch{
			outer: compilePatterns(regexpPattern(`^/users/[^/]+/orders$`)),
			inner: compilePatterns(regexpPattern(`^/users/[^/` + class + `]+/orders$`)),
			paths: true,
		}
		if s.mayHaveCounterexample() {
			t.Errorf("with %s, the inclusion is not found", class)
		}
		return s.work
	}
	ascii := work(`a-z`)
	if all := work(`\pL`); all > 2*ascii {
		t.Errorf("all letters take %d steps, and ASCII letters %d", all, ascii)
	}
}

func TestTheAlphabetKeepsRunesThatPatternsTellApart(t *testing.T) {
	for _, c := range []struct{ narrow, wide string }{
		{`^[a-z]$`, `^\pL$`},
		{`^\pL$`, `^[\pL\p{Nl}]$`},
		{`^éx$`, `^[éê]x$`},
		{`^\b.$`, `^.$`},
		{`^\B.$`, `^.$`},
	} {
		narrow := []Pattern{regexpPattern(c.narrow)}
		wide := []Pattern{regexpPattern(c.wide)}
		if !patternsCover(wide, narrow, false) || patternsCover(narrow, wide, false) {
			t.Errorf("%s must include %s, and not the reverse", c.wide, c.narrow)
		}
	}
}
