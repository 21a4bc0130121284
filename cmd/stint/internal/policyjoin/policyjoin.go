// Package policyjoin merges several policies files, because a revision holds only one. The result is an ordinary
// file, so every release with revisions can store it, show it and roll back to it.
package policyjoin

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/cmd/stint/internal/check"
	"github.com/stint-dev/stint/cmd/stint/internal/render"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/rules"
)

const (
	maxName       = 200 // max bytes of a joined file's name; a longer list of parts is abbreviated
	maxDuplicates = 10  // max duplicate policies that an error lists
)

// Joined is the result of merging several policies files.
type Joined struct {
	render.File
	// Positions maps the file:line:column of each warning about the joined file to the position in the original
	// file.
	Positions *strings.Replacer
}

// part is one parsed and validated input file.
type part struct {
	name     string
	policies *rules.Policies
	document *yaml.Node
}

// Join joins at least two files, whose order does not matter. Errors have one line each, and name the original files.
func Join(files []render.File) (*Joined, error) {
	files = slices.SortedFunc(slices.Values(files), func(a, b render.File) int { return strings.Compare(a.Name, b.Name) })
	files = slices.Compact(files) // two globs may name the same file
	parts := make([]part, len(files))
	errs := make([]error, len(files))
	for i, f := range files {
		parts[i], errs[i] = parsePart(f)
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	if err := checkPolicyNames(parts); err != nil {
		return nil, err
	}
	joined, err := joinParts(parts)
	if err == nil {
		return joined, nil
	}
	// Retry without comments. The YAML library can misplace a comment so that it breaks a flow mapping, and
	// comments may make the file too large.
	for _, p := range parts {
		visitNodes(p.document, dropComments)
	}
	return joinParts(parts)
}

func parsePart(f render.File) (p part, err error) {
	text := []byte(f.Text)
	p = part{name: f.Name, document: new(yaml.Node)}
	p.policies, err = rules.ParsePolicies(f.Name, text)
	if err != nil {
		return p, err
	}
	// Convert CRLF, because the YAML library reads CRLF after a comment as an extra empty line.
	if err := yaml.Unmarshal(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), p.document); err != nil {
		return p, fmt.Errorf("%s: %w", f.Name, err)
	}
	visitNodes(p.document, makeNullExplicit)
	return p, nil
}

// checkPolicyNames enforces policy.MaxPolicies, and rejects a policy that two files define. Even identical
// definitions are rejected, because a later edit to only one of them would fail.
func checkPolicyNames(parts []part) error {
	var errs []error
	first := map[string]string{}
	for _, p := range parts {
		for i := range p.policies.All {
			name := p.policies.All[i].Name
			position := fmt.Sprintf("%s:%d", p.name, p.policies.Lines[name])
			if first[name] == "" {
				first[name] = position
			} else if len(errs) < maxDuplicates {
				errs = append(errs, fmt.Errorf("%s: the policy %q is also in %s: keep it in one file, or rename one", position, name, first[name]))
			}
		}
	}
	if len(first) > policy.MaxPolicies {
		errs = append(errs, fmt.Errorf("the files have %d policies together: want at most %d", len(first), policy.MaxPolicies))
	}
	return errors.Join(errs...)
}

// joinParts encodes the joined file, and parses it again to verify that it defines the same policies as the parts.
func joinParts(parts []part) (*Joined, error) {
	text, err := encodeParts(parts)
	if err != nil {
		return nil, err
	}
	if len(text) > check.MaxFile {
		return nil, fmt.Errorf("the policies files total %d bytes: want at most 4 MiB", len(text))
	}
	var policies []policy.Policy
	var warnings []rules.Warning
	for _, p := range parts {
		policies = append(policies, p.policies.All...)
		warnings = append(warnings, p.policies.Warnings...)
	}
	slices.SortFunc(policies, func(a, b policy.Policy) int { return strings.Compare(a.Name, b.Name) })

	name := joinNames(parts)
	read, err := rules.ParsePolicies(name, text)
	isSame := func(a, b policy.Policy) bool { return a.Name == b.Name && slices.Equal(a.Words(), b.Words()) }
	if err != nil || !slices.EqualFunc(read.All, policies, isSame) || len(read.Warnings) != len(warnings) {
		return nil, fmt.Errorf("%s cannot be joined without changing a policy: put them into one file", name)
	}
	var positions []string
	for i, w := range read.Warnings {
		positions = append(positions, formatPosition(w), formatPosition(warnings[i]))
	}
	return &Joined{render.File{Kind: "policies", Name: name, Text: string(text)}, strings.NewReplacer(positions...)}, nil
}

// formatPosition formats only the position of a warning, because a server of another release may word the text
// differently.
func formatPosition(w rules.Warning) string {
	w.Text = ""
	return w.String()
}

func joinNames(parts []part) string {
	var names []string
	for _, p := range parts {
		names = append(names, p.name)
	}
	if all := strings.Join(names, " + "); len(all) <= maxName {
		return all
	}
	return fmt.Sprintf("%s + %d more", names[0], len(names)-1)
}
