//go:build compat && unix

package compat

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const apidiff = "golang.org/x/exp/cmd/apidiff@v0.0.0-20261211212107-2c960c75c82f"

func exportAPI(source, to string, env []string) error {
	_, err := tool(source, env, "go", "run", apidiff, "-m", "-w", to, module)
	return err
}

// newFormatLevel matches the constants that are defined as the newest format level, and so must follow it.
var newFormatLevel = regexp.MustCompile(`^\./(engine|cluster)\.(FormatLevel|EncodingVersion): value changed `)

// inCommand matches the names of the binary's package main, which Go lets no program import, and the packages of its tests.
var inCommand = regexp.MustCompile(`^(\.|package ` + module + `)/cmd/stint[./]`)

// movedAlias matches two aliases whose internal packages have other names in b62fc2e, and the fields and methods that
// use them. apidiff takes them for new types, but no program could name the old ones.
var movedAlias = regexp.MustCompile(`^\./engine(\.(Period|Refusals|Refused\.Refusals|Usage\.(Current|Past)|\(\*Tx\)\.Refusals)|/store\.NodeCounts\.Refusals): changed from `)

// usesMovedAlias matches the lines of docs/api.txt that declare what movedAlias matches, with the fields of the two types.
const usesMovedAlias = `(?m)^(engine\b.*\b(Period|Refusals)\b.*)`

// movedInternal matches a method and a field whose types are internal, and were in other packages in b62fc2e.
var movedInternal = regexp.MustCompile(`^\./server/ask\.(\(\*Error\)\.Code: changed from func\(\) \S+/checkerr\.Code to func\(\) \S+/check\.Code|Asker\.Wiring: changed from \S+/wiring\.Errors to \S+/check\.WiringErrors)$`)

// TestGoAPI allows no break of the newest release's Go API.
func TestGoAPI(t *testing.T) {
	t.Parallel()
	api := filepath.Join(t.TempDir(), "api")
	must(t, exportAPI(root, api, nil))
	report, err := tool(root, nil, "go", "run", apidiff, "-m", "-incompatible", filepath.Join(newest.dir, "api"), api)
	must(t, err)
	breaks := slices.DeleteFunc(matches(`(?m)^- (.+)`, report), func(change string) bool {
		return inCommand.MatchString(change) || newFormatLevel.MatchString(change) || movedAlias.MatchString(change) || movedInternal.MatchString(change)
	})
	if len(breaks) > 0 {
		t.Errorf("breaks of the Go API of %s:\n- %s", newest.name, strings.Join(breaks, "\n- "))
	}

	released, err := tool(root, nil, "git", "show", newest.name+":docs/api.txt")
	must(t, err)
	listed, err := os.ReadFile(filepath.Join(root, "docs", "api.txt"))
	must(t, err)
	noneLost(t, "declarations with moved aliases", matches(usesMovedAlias, released), matches(usesMovedAlias, string(listed)))
}
