//go:build compat && unix

package compat

import (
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

// TestGoAPI allows no break of the newest release's Go API.
func TestGoAPI(t *testing.T) {
	t.Parallel()
	api := filepath.Join(t.TempDir(), "api")
	must(t, exportAPI(root, api, nil))
	report, err := tool(root, nil, "go", "run", apidiff, "-m", "-incompatible", filepath.Join(newest.dir, "api"), api)
	must(t, err)
	breaks := slices.DeleteFunc(matches(`(?m)^- (.+)`, report), func(change string) bool {
		return inCommand.MatchString(change) || newFormatLevel.MatchString(change)
	})
	if len(breaks) > 0 {
		t.Errorf("breaks of the Go API of %s:\n- %s", newest.name, strings.Join(breaks, "\n- "))
	}
}
