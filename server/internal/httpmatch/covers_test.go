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
				s := search{outer: program(outer), inner: program(inner), paths: paths}
				if !s.escapesAt(inner.Glob) {
					continue
				}
				taken++
				if s.work != 0 || !s.escapes() {
					t.Errorf("%q within %q, paths %v: only the shortcut finds a text", inner.Glob, outer.Glob, paths)
				}
			}
		}
	}
	if taken == 0 {
		t.Error("the shortcut is never taken")
	}
}
