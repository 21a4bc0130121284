package tools

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/stint-dev/stint/cmd/stint/internal/check"
	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/cmd/stint/internal/policyjoin"
	"github.com/stint-dev/stint/cmd/stint/internal/render"
	"github.com/stint-dev/stint/server/embedded"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/rules"
)

const envoyKind = string(embedded.EnvoyRules)

var kinds = []string{string(embedded.Policies), string(embedded.Rules), envoyKind}

func checkKind(option, kind string) error {
	if !slices.Contains(kinds, kind) {
		return cli.Invalid(option, fmt.Sprintf("%q is not one of %s", kind, strings.Join(kinds, ", ")))
	}
	return nil
}

// documents holds the policies and rules files to apply. The server parses them.
type documents struct {
	files    []render.File
	warnings []string
	piped    bool // a file was read from stdin, so stdin cannot be used for a prompt

	joined *policyjoin.Joined // nil unless several files of policies were given
}

// readPaths adds files and directories. The path - is the standard input.
func (d *documents) readPaths(paths []string, stdin io.Reader, configKeys map[string]bool) error {
	for _, path := range paths {
		if info, err := os.Stat(path); path != "-" && err == nil && info.IsDir() {
			if err := d.readDir(path, configKeys); err != nil {
				return err
			}
			continue
		}
		name, data, err := d.readFile(path, stdin)
		if err != nil {
			return err
		}
		kind, err := check.KindOf(name, data, configKeys)
		earlier := slices.IndexFunc(d.files, func(f render.File) bool { return f.Kind == kind })
		switch {
		case err != nil:
			return err
		case !slices.Contains(kinds, kind):
			return wrongFileKindError(name, data, kind)
		case earlier >= 0 && kind == string(embedded.Rules):
			return fmt.Errorf("%s and %s are both %s files, but a revision can have only one: merge them", d.files[earlier].Name, name, kind)
		}
		d.files = append(d.files, render.File{Kind: kind, Name: name, Text: string(data)})
	}
	return nil
}

// joinPolicies replaces several files of policies with one. A single file is sent as it is.
func (d *documents) joinPolicies() (err error) {
	var policies, others []render.File
	for _, f := range d.files {
		if f.Kind == string(embedded.Policies) {
			policies = append(policies, f)
		} else {
			others = append(others, f)
		}
	}
	if len(policies) < 2 {
		return nil
	}
	d.joined, err = policyjoin.Join(policies)
	if err != nil {
		return err
	}
	d.files = append(others, d.joined.File)
	return nil
}

// allWarnings returns the server's warnings, with positions mapped back to the original files, followed by the
// warnings from readPaths.
func (d *documents) allWarnings(serverWarnings []string) []string {
	if d.joined != nil {
		for i, w := range serverWarnings {
			serverWarnings[i] = d.joined.Positions.Replace(w)
		}
	}
	return append(serverWarnings, d.warnings...)
}

// wrongFileKindError returns the error for a file that cannot be part of a revision. check.KindOf may classify
// invalid YAML as a config file, so in that case the syntax error is returned.
func wrongFileKindError(name string, data []byte, kind string) error {
	if err := rules.CheckYAML(name, data); kind == "config" && err != nil {
		return err
	}
	return fmt.Errorf("%s is a file for --%s, which is set on each node and cannot be applied: want policies, rules or Envoy rules", name, kind)
}

func (d *documents) readFile(path string, stdin io.Reader) (name string, data []byte, err error) {
	name, r := "stdin", stdin
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return "", nil, fmt.Errorf("%s: the file cannot be read: %w", path, cmp.Or(errors.Unwrap(err), err))
		}
		defer f.Close()
		name, r = path, f
	}
	d.piped = d.piped || path == "-"
	data, err = io.ReadAll(io.LimitReader(r, check.MaxFile+1))
	switch {
	case err != nil:
		return "", nil, fmt.Errorf("%s: the file cannot be read: %w", name, cmp.Or(errors.Unwrap(err), err))
	case len(data) > check.MaxFile:
		return "", nil, fmt.Errorf("%s: the file is larger than 4 MiB", name)
	}
	data, err = input.Text(name, data)
	if err == nil && len(bytes.TrimSpace(data)) == 0 {
		err = fmt.Errorf("%s: the file is empty; to drop a document, give stint apply --remove KIND", name)
	}
	return name, data, err
}

// readDir reads a directory as --envoy-rules does.
func (d *documents) readDir(dir string, configKeys map[string]bool) error {
	files, skipped, err := rules.ReadFiles(dir, true)
	for _, w := range skipped {
		d.warnings = append(d.warnings, w.String())
	}
	for _, f := range files {
		if kind, _ := check.KindOf(f.Name, f.Text, configKeys); kind != envoyKind && slices.Contains(kinds, kind) {
			return fmt.Errorf("%s is a %s file, but a directory may contain only Envoy rules: list the files individually", f.Name, kind)
		}
		d.files = append(d.files, render.File{Kind: envoyKind, Name: f.Name, Text: string(f.Text)})
	}
	return err
}

const (
	// maxChunkBytes is the size of the chunks in which files are sent. It is the lowest --max-argument that a
	// server can have.
	maxChunkBytes = 4096
	// maxTotalBytes limits the total bytes of the files, so that with their framing they fit in a command's 32 MiB.
	maxTotalBytes = 30 << 20
)

// buildApplyArgs encodes the files as arguments of REVISION APPLY. If there are several errors, it returns the last
// and writes the others to stderr.
func (d *documents) buildApplyArgs(stderr io.Writer) (args []string, err error) {
	if err := d.joinPolicies(); err != nil {
		return nil, errors.New(printAllButLastError(stderr, strings.Split(err.Error(), "\n")))
	}
	size := 0
	for _, f := range d.files {
		size += len(f.Name) + len(f.Text) + 64
		args = append(args, "FILE", f.Kind, f.Name)
		text := f.Text
		for ; len(text) > maxChunkBytes; text = text[maxChunkBytes:] {
			args = append(args, text[:maxChunkBytes], "MORE")
		}
		args = append(args, text)
	}
	if size > maxTotalBytes {
		return nil, fmt.Errorf("the files total %d bytes: want at most 30 MiB", size)
	}
	return args, nil
}
