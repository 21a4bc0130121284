package main

import (
	"go/scanner"
	"go/token"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestOneVocabulary keeps synonyms for "denied", "override", "request", "reply" and "burst" out of what the
// subcommands and the admin UI tell people.
func TestOneVocabulary(t *testing.T) {
	synonym := regexp.MustCompile(`(?i)\b(refus\w*|exceptions?|ask(s|ed|ing)?|questions?|answer\w*|at once)\b`)
	// One word without a capital, a JSON tag and a path are names that programs rely on.
	name := regexp.MustCompile(`^[^a-z]+$|^[^A-Z ]+$|^json:\S+$`)
	for _, pattern := range []string{
		"cmd/stint/help.go", "cmd/stint/internal/*/*.go",
		"server/operate/*.go", "server/health/*.go", "server/page/*.go", "server/page/assets/*.js", "server/page/assets/*.html",
		"server/internal/configdiff/*.go", "server/internal/revision/drift/*.go", "cluster/internal/recovery/*.go", "cluster/member_resize.go",
	} {
		files, _ := filepath.Glob(filepath.Join(root, pattern))
		found := 0
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			file, _ = filepath.Rel(root, file)
			for _, text := range literals(file, readRoot(t, file)) {
				found++
				if word := synonym.FindString(text); word != "" && !name.MatchString(text) {
					t.Errorf("%s says %q in %q: see the conventions in CONTRIBUTING.md", file, word, text)
				}
			}
		}
		if found == 0 {
			t.Errorf("%s has no texts", pattern)
		}
	}
}

// literals returns the string literals of a Go or JavaScript file, and the texts and attribute values of an HTML file.
func literals(file, source string) (all []string) {
	switch filepath.Ext(file) {
	case ".js":
		return scriptLiterals(source)
	case ".html":
		return regexp.MustCompile(`[<>"]`).Split(source, -1)
	}
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile(file, -1, len(source)), []byte(source), nil, 0)
	for _, kind, text := s.Scan(); kind != token.EOF; _, kind, text = s.Scan() {
		if kind == token.STRING {
			all = append(all, text[1:len(text)-1])
		}
	}
	return all
}

// scriptLiterals works line by line, so that a quote in a regular expression can hide no more than the rest of its line.
func scriptLiterals(source string) (all []string) {
	literal := regexp.MustCompile("// .*|'[^'\n]*'|`[^`\n]*`")
	placeholder := regexp.MustCompile(`\$\{[^}]*\}?`)
	for _, text := range literal.FindAllString(source, -1) {
		if text[0] == '/' {
			continue
		}
		text = text[1 : len(text)-1]
		all = append(all, placeholder.ReplaceAllString(text, "X"))
		for _, code := range placeholder.FindAllString(text, -1) {
			all = append(all, scriptLiterals(code)...)
		}
	}
	return all
}
