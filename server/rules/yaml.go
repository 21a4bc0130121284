// Package rules parses the server's YAML files (policies, HTTP rules and Envoy rules), and reports each error with
// its line and column.
//
// Applications should not import it: name the files in embedded.Config, and validate them with `stint check`.
//
// yaml.go reads any such file, within the memory that memory.go accounts for.
// policies.go reads that of --policies, and source.go applies it while no revision has policies; follow.go
// takes the rules from the revision in force. Values are what the file says, not what YAML makes of it:
// quotes do not matter, and 1e3 is not a number.
//
// If a file has a mistake, nothing of it is used. The same is true for an empty file, because a failed write
// leaves one behind. To replace a file while a server runs, write a new one and rename it.
package rules

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/input"
	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/internal/revision"
)

const (
	maxBytes  = revision.MaxFile // largest file that is read
	maxErrors = 10               // errors reported at once
)

// readConfigFile returns the content of the file at path. Its error begins with the path.
func readConfigFile(path string) ([]byte, error) {
	data, err := readRegularFile(path)
	var cause *fs.PathError
	if errors.As(err, &cause) {
		err = cause.Err // its text repeats the path
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: the file cannot be read: %w", path, err)
	case len(data) > maxBytes:
		return nil, fileTooLargeError(path)
	}
	return data, nil
}

func fileTooLargeError(path string) error {
	return fmt.Errorf("%s: the file is larger than 4 MiB", path)
}

func readRegularFile(path string) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, errors.New("it is no regular file") // opening a pipe would wait for a writer
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxBytes+1))
}

// fileParser collects the mistakes in a file.
type fileParser struct {
	name string
	errs []string // each begins with name:line:column, counted from 1

	warnings []Warning
	warned   map[Warning]bool
	origins  []*Origin

	texts  []revision.File // all that were parsed
	digest [sha256.Size]byte
	level  int // for revision.Document

	budget    *memlimit.Budget // nil: any size is parsed
	treeBytes int64            // bytes that are charged for the nodes of the current text
	tooLarge  bool             // the budget is used up
}

// errorAt adds an error at the position of n.
func (f *fileParser) errorAt(n *yaml.Node, format string, args ...any) {
	if len(f.errs) >= maxErrors {
		if !f.tooLarge && f.chargeMemory(errorBytes) {
			f.errs = append(f.errs, "") // only counted: aliases can repeat an error very often
		}
		return
	}
	f.errs = append(f.errs, fmt.Sprintf("%s:%d:%d: ", f.name, n.Line, n.Column)+fmt.Sprintf(format, args...))
}

// err returns the first errors as lines of text.
func (f *fileParser) err() error {
	if f.tooLarge { // the other errors may only be its consequences
		return f.memoryError()
	}
	if len(f.errs) == 0 {
		return nil
	}
	return errors.New(strings.Join(f.errs[:min(len(f.errs), maxErrors)], "\n"))
}

// decodeSingleDocument returns the content of the only YAML document in the file. If there is none, it is a node without
// a Kind; after an error it is nil.
func (f *fileParser) decodeSingleDocument(data []byte) *yaml.Node {
	all, ok := f.decodeDocuments(data)
	switch {
	case !ok:
		return nil
	case len(all) == 0:
		return &yaml.Node{Line: 1, Column: 1}
	case len(all) > 1:
		f.errorAt(all[1], "a second document begins here: want one")
		return nil
	}
	return all[0].Content[0]
}

// decodeDocuments returns the YAML documents of a file in UTF-8 or UTF-16.
func (f *fileParser) decodeDocuments(data []byte) (all []*yaml.Node, ok bool) {
	text := lineReader{data: input.Text(data)}
	f.texts = append(f.texts, revision.File{Name: f.name, Text: text.data})
	if !f.chargeTreeMemory(text.data) {
		return nil, false
	}
	decoder := yaml.NewDecoder(&text)
	for {
		n := new(yaml.Node)
		err := decoder.Decode(n)
		if errors.Is(err, io.EOF) {
			return all, true
		}
		if err != nil {
			at, problem := text.locateParseError(err)
			if place, cause := findInvalidChar(text.data, at.Line); cause != "" {
				f.errorAt(place, "%s", cause)
			} else {
				if before, _, found := bytes.Cut(text.data, []byte("\u00a0")); found { // pasted from a web page
					problem += fmt.Sprintf("; line %d has a no-break space (U+00A0): want a plain space", 1+bytes.Count(before, []byte("\n")))
				}
				f.errorAt(at, "not YAML: %s", problem)
			}
			return nil, false
		}
		f.addToDigest(n)
		all = append(all, n)
	}
}

// CheckYAML returns the error of a file whose kind cannot be told because it is no YAML mapping, or nil.
func CheckYAML(name string, data []byte) error {
	f := fileParser{name: name}
	if root := f.decodeSingleDocument(data); root != nil {
		f.mappingPairs(root, "the key policies, rules or domain")
	}
	return f.err()
}

// lineReader passes one line at a time to the YAML parser, so that the parser has read hardly more than the line
// that it does not understand.
type lineReader struct {
	data []byte
	read int // bytes of data
}

func (l *lineReader) Read(p []byte) (int, error) {
	if l.read == len(l.data) {
		return 0, io.EOF
	}
	line, _, _ := bytes.Cut(l.data[l.read:], []byte("\n"))
	n := copy(p, l.data[l.read:min(l.read+len(line)+1, len(l.data))])
	l.read += n
	return n, nil
}

// unquoted finds a pattern that YAML takes for an alias or a collection.
var unquoted = regexp.MustCompile(`(host|method|path|value): +(\[?\*|\{\w+\}|[/^][^\s,]*[{\[])|path: +\[[^"']*/\{|: +\[?\*(\S*\*|\s*($|[,}\]]))`)

// locateParseError returns the position of an error of the YAML parser, and its text without that.
func (l *lineReader) locateParseError(err error) (at *yaml.Node, problem string) {
	problem = strings.TrimPrefix(err.Error(), "yaml: ")
	line := bytes.Count(l.data[:max(l.read-1, 0)], []byte("\n")) + 1
	var named int
	if n, _ := fmt.Sscanf(problem, "line %d:", &named); n == 1 {
		_, problem, _ = strings.Cut(problem, ": ")
		switch {
		case strings.HasSuffix(problem, "expected key"): // it reports the beginning of the whole mapping
		case strings.HasPrefix(problem, "did not find"): // these errors count lines from 0
			line = min(line, named+1)
		default:
			line = min(line, named)
		}
	}
	text := l.data
	for range line - 1 {
		_, text, _ = bytes.Cut(text, []byte("\n"))
	}
	text, _, _ = bytes.Cut(text, []byte("\n"))
	if unquoted.Match(text) {
		problem += "; put a value with *, { or [ into quotes"
	}
	return &yaml.Node{Line: line, Column: len(text) - len(bytes.TrimLeft(text, " ")) + 1}, problem
}

// findInvalidChar finds what YAML does not allow in a text, because the YAML parser does not say where that is.
// YAML allows some tabs at the beginning of a line, so they count only from the line of the error on.
func findInvalidChar(data []byte, line int) (at *yaml.Node, problem string) {
	at = &yaml.Node{Line: 1, Column: 1}
	indent := true
	for len(data) > 0 {
		c, size := utf8.DecodeRune(data)
		data = data[size:]
		switch {
		case c == utf8.RuneError && size == 1:
			return at, "not UTF-8"
		case c == '\n':
			at.Line, at.Column, indent = at.Line+1, 1, true
			continue
		case c == '\t' && indent && at.Line >= line:
			return at, "a tab in front of the line: want blanks"
		case unicode.IsControl(c) && !strings.ContainsRune("\t\r\u0085", c):
			return at, fmt.Sprintf("a character that text does not have: %U", c)
		}
		indent = indent && c == ' '
		at.Column++
	}
	return nil, ""
}

// pair is a key of a mapping with its value.
type pair struct{ key, value *yaml.Node }

// mappingPairs returns the pairs of a mapping in order, and adds an error for each that cannot be used. what
// describes the mapping in errors.
func (f *fileParser) mappingPairs(n *yaml.Node, what string) []pair {
	if !f.requireNoAliasOrTag(n) {
		return nil
	}
	if n.Kind != yaml.MappingNode {
		f.errorAt(n, "want %s", what)
		return nil
	}
	lines := make(map[string]int, min(len(n.Content)/2, maxPolicies)) // of the keys
	var pairs []pair
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := n.Content[i]
		value, skipped := f.rejectSplitNumber(n.Content[i+1:])
		i += skipped
		switch {
		case !f.requireNoAliasOrTag(key):
		case key.Kind != yaml.ScalarNode:
			f.errorAt(key, "a list or mapping cannot be a key")
		case lines[key.Value] > 0:
			f.errorAt(key, "%s is given twice, first on line %d", quote(key.Value), lines[key.Value])
		default:
			lines[key.Value] = key.Line
			pairs = append(pairs, pair{key, value})
		}
	}
	return pairs
}

// requireScalar reports whether the value of a pair is a single value.
func (f *fileParser) requireScalar(p pair) bool {
	switch {
	case !f.requireNoAliasOrTag(p.value):
	case p.value.Kind != yaml.ScalarNode:
		f.errorAt(p.value, "%s must be a single value", p.key.Value)
	case isNull(p.value):
		f.errorAt(p.value, "%s has no value", p.key.Value)
	default:
		return true
	}
	return false
}

// requireNoAliasOrTag reports whether n is written in place, without aliases and tags.
func (f *fileParser) requireNoAliasOrTag(n *yaml.Node) bool {
	switch {
	case n.Kind == yaml.AliasNode:
		f.errorAt(n, "aliases are not supported: write out what %s stands for", quote("*"+n.Value))
	case n.Anchor != "":
		f.errorAt(n, "anchors are not supported: remove %s", quote("&"+n.Anchor))
	case n.Style&yaml.TaggedStyle != 0:
		f.errorAt(n, "tags are not supported: remove %s", quote(n.Tag))
	default:
		return true
	}
	return false
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

func quote(s string) string { return policy.Quote([]byte(s)) }
