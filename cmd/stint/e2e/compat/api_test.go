//go:build compat && unix

package compat

import (
	"errors"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// newFormatLevel matches the constants that are defined as the newest format level, and so must follow it.
var newFormatLevel = regexp.MustCompile(`^\./(engine|cluster)\.(FormatLevel|EncodingVersion): value changed `)

// inMain matches the names of the binary's package main, which Go lets no program import.
var inMain = regexp.MustCompile(`^\./cmd/stint\.`)

// TestGoAPI allows only the breaks in testdata/api-breaks-RELEASE.txt, and none without such a file.
func TestGoAPI(t *testing.T) {
	export := sync.OnceValue(func() error { return current.exportAPI(root) })
	eachRelease(t, func(t *testing.T, old *build) {
		must(t, export())
		report, err := tool(root, "go", "run", apidiff, "-m", "-incompatible", old.api(), current.api())
		must(t, err)
		path := "testdata/api-breaks-" + old.name + ".txt"
		list, err := os.ReadFile(path)
		if !errors.Is(err, fs.ErrNotExist) {
			must(t, err)
		}
		found, accepted := matches(`(?m)^- (.+)`, report), matches(`(?m)^- (.+)`, string(list))
		found = slices.DeleteFunc(slices.DeleteFunc(found, inMain.MatchString), newFormatLevel.MatchString)
		if breaks := without(found, accepted); len(breaks) > 0 {
			t.Errorf("breaks of the Go API:\n- %s", strings.Join(breaks, "\n- "))
		}
		if stale := without(accepted, found); len(stale) > 0 {
			t.Errorf("no longer broken, remove from %s:\n- %s", path, strings.Join(stale, "\n- "))
		}
	})
}

// without returns the sorted elements of all that are not in others.
func without(all, others []string) []string {
	rest := slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(others, s) })
	slices.Sort(rest)
	return slices.Compact(rest)
}
