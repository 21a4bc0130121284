//go:build !race

package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/introspect"
)

// sources lists the repository's files whose names match, relative to its root.
func sources(t *testing.T, name string) (files []string) {
	t.Helper()
	wanted := regexp.MustCompile(name)
	// What a build or a server has left behind is no source.
	leftover := regexp.MustCompile(`^(\.git|bin|dist|stint-data|stint-cluster)$|(^|/)(node_modules|testdata|\.?venv)$`)
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case leftover.MatchString(path) && d.IsDir():
			return fs.SkipDir
		case err == nil && d.Type().IsRegular() && wanted.MatchString(path):
			files = append(files, path)
		}
		return nil // a folder that cannot be read is a server's
	})
	if err != nil || len(files) == 0 {
		t.Fatalf("%s: %d files, %v", name, len(files), err)
	}
	return files
}

// TestPagesThatTheCodeNamesExist checks the pages and headings to which messages, comments and scripts send the reader.
func TestPagesThatTheCodeNamesExist(t *testing.T) {
	named := regexp.MustCompile(`\bdocs/([\w/-]+\.md)(?:#([\w-]+))?`)
	for _, file := range sources(t, `\.(go|ya?ml|json|py|ts|js|sh|conf|cfg|lua|txt|tpl|service|toml)$|(^|/)[\w-]+$`) {
		var matches [][]string
		for line := range strings.Lines(readRoot(t, file)) {
			if strings.Contains(line, "docs/") { // the pattern alone needs a second for all sources
				matches = append(matches, named.FindAllStringSubmatch(line, -1)...)
			}
		}
		for _, m := range matches {
			page := filepath.Join(root, "docs", m[1])
			if _, err := os.Stat(page); err != nil {
				t.Errorf("%s names %s, which is not there", file, m[0])
			} else if m[2] != "" && !slices.Contains(anchors(prose(t, page)), m[2]) {
				t.Errorf("%s names %s, but there is no such heading", file, m[0])
			}
		}
	}
}

// Base64 has / and +, which break a password in a URL.
func TestGeneratedSecretsAreSafeInAURL(t *testing.T) {
	for _, file := range sources(t, `\.(md|ya?ml|sh)$|^cmd/stint/package/`) {
		text := readRoot(t, file)
		for _, generator := range []string{"rand -base64", "urandom | base64", "randAscii", "randBytes"} {
			if file != "CHANGELOG.md" && strings.Contains(text, generator) {
				t.Errorf("%s generates a secret with %q: use openssl rand -hex, or randAlphaNum", file, generator)
			}
		}
	}
}

func TestTheIndexOfTheManualHasEveryPage(t *testing.T) {
	index := readRoot(t, "docs/README.md")
	for _, page := range sources(t, `^docs/.*\.md$`) {
		if page != "docs/README.md" && !strings.Contains(index, "]("+strings.TrimPrefix(page, "docs/")+")") {
			t.Errorf("docs/README.md has no link to %s", page)
		}
	}
}

// TestTheManualNamesVersionsNotCommits leaves commits to the table of versions and to the setup of the benchmarks.
func TestTheManualNamesVersionsNotCommits(t *testing.T) {
	words, hash := regexp.MustCompile(`[\w-]+`), regexp.MustCompile(`^[0-9a-f]{7,8}$`)
	for _, page := range sources(t, `\.md$`) {
		for line := range strings.Lines(prose(t, filepath.Join(root, page))) {
			if (page == "docs/reference/compatibility.md" && strings.HasPrefix(line, "|")) || strings.HasPrefix(line, "- Versions: stint") {
				continue
			}
			for _, word := range words.FindAllString(line, -1) {
				if hash.MatchString(word) && strings.ContainsAny(word, "abcdef") && strings.ContainsAny(word, "0123456789") {
					t.Errorf("%s names the commit %s: give the version", page, word)
				}
			}
		}
	}
}

// TestTheManualNamesNoEarlierRelease leaves history to the changelog and compatibility.md. A number such as 0.4 counts
// as a release if the changelog has it, unless it begins a table cell, has a unit, or is in a command's "Since".
func TestTheManualNamesNoEarlierRelease(t *testing.T) {
	var earlier []string
	for _, m := range regexp.MustCompile(`(?m)^## (\d+\.\d+)\.`).FindAllStringSubmatch(readRoot(t, "CHANGELOG.md"), -1) {
		if !strings.HasPrefix(introspect.BuildVersion(), m[1]+".") {
			earlier = append(earlier, regexp.QuoteMeta(m[1]))
		}
	}
	if len(earlier) == 0 {
		t.Fatal("CHANGELOG.md has no earlier release")
	}
	release := regexp.MustCompile(`(?:^|[\s(\x60])v?(` + strings.Join(earlier, "|") + `)(?:\.0)?\.?[^\w.–]`)
	exempt := regexp.MustCompile(`\*Since [\d.]+|\| +[\d.]+|[\d.]+ ?(%|×|([nµm]?s|seconds|[KMG]iB|cores|times)\b)`)
	for _, page := range sources(t, `^(README|docs/.*|client/\w+/README)\.md$`) {
		if page == "docs/reference/compatibility.md" {
			continue
		}
		for line := range strings.Lines(prose(t, filepath.Join(root, page))) {
			if m := release.FindStringSubmatch(exempt.ReplaceAllString(line, "")); m != nil {
				t.Errorf("%s names the release %s, which belongs in the changelog: %s", page, m[1], strings.TrimSpace(line))
			}
		}
	}
}
