// Package rules parses the server's YAML files (policies, HTTP rules and Envoy rules), and reports each error with
// its line and column.
//
// Applications should not import it: name the files in embedded.Config, and validate them with `stint check`.
//
// yaml.go has the shared parsing code, and memory.go limits its memory use. policies.go reads the --policies file,
// and source.go applies it while no revision has policies; follow.go takes the rules from the revision in force.
// Values are read as plain text, without YAML's type conversion: quotes do not matter, and 1e3 is not a number.
//
// A file with any error is rejected as a whole. So is an empty file, because a failed write leaves one behind. To
// replace a file while a server runs, write a new one and rename it.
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
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/internal/revision"
)

const (
	maxBytes  = revision.MaxFile // largest file that is read
	maxErrors = 10               // errors reported at once
)

// readConfigFile returns the decoded text of the file at path. Its error begins with the path.
func readConfigFile(path string) ([]byte, error) {
	data, err := readRegularFile(path)
	if cause, ok := errors.AsType[*fs.PathError](err); ok {
		err = cause.Err // unwrap, because PathError would repeat the path
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: the file cannot be read: %w", path, err)
	case len(data) > maxBytes:
		return nil, fileTooLargeError(path)
	}
	return input.Text(path, data)
}

func fileTooLargeError(path string) error {
	return fmt.Errorf("%s: the file is larger than 4 MiB", path)
}

func readRegularFile(path string) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, errors.New("not a regular file") // opening a pipe would wait for a writer
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxBytes+1))
}

// fileParser holds the state that all the parsers share: errors, warnings, the digest and the memory budget.
type fileParser struct {
	name string
	errs []string // each begins with name:line:column, counted from 1

	warnings []Warning
	warned   map[Warning]bool
	defects  []Defect
	origins  []*Origin

	texts  []revision.File // the files parsed so far
	digest [sha256.Size]byte
	level  int // the required format level: see revision.Document.Level

	budget    *memlimit.Budget // nil: no memory limit
	treeBytes int64            // bytes that are charged for the nodes of the current text
	tooLarge  bool             // the budget is used up
}

// errorAt adds an error at the position of n.
func (f *fileParser) errorAt(n *yaml.Node, format string, args ...any) {
	if len(f.errs) >= maxErrors {
		if !f.tooLarge && f.chargeMemory(errorBytes) {
			f.errs = append(f.errs, "") // count the error but omit its text, because aliases can repeat an error very often
		}
		return
	}
	f.errs = append(f.errs, fmt.Sprintf("%s:%d:%d: ", f.name, n.Line, n.Column)+fmt.Sprintf(format, args...))
}

// err returns the first errors as lines of text.
func (f *fileParser) err() error {
	if f.tooLarge { // other errors may be mere side effects of exceeding the budget
		return f.memoryError()
	}
	if len(f.errs) == 0 {
		return nil
	}
	return errors.New(strings.Join(f.errs[:min(len(f.errs), maxErrors)], "\n"))
}

// decodeSingleDocument returns the root of the file's only YAML document. It returns a node with Kind 0 for an
// empty file, and nil after an error.
func (f *fileParser) decodeSingleDocument(data []byte) *yaml.Node {
	all, ok := f.decodeDocuments(data)
	switch {
	case !ok:
		return nil
	case len(all) == 0:
		return &yaml.Node{Line: 1, Column: 1}
	case len(all) > 1:
		f.errorAt(all[1], "a second YAML document begins here: the file must have only one")
		return nil
	}
	return all[0].Content[0]
}

// decodeDocuments returns the YAML documents of a text that input.Text has decoded, or that a revision stores.
// 0.9 stored a UTF-16 file undecoded if it contained U+FFFD. The YAML library reads that by its byte order mark.
func (f *fileParser) decodeDocuments(data []byte) (all []*yaml.Node, ok bool) {
	text := lineReader{data: data}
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
			at, problem := text.explainParseError(err)
			f.errorAt(at, "%s", problem)
			return nil, false
		}
		f.addToDigest(n)
		all = append(all, n)
	}
}

// CheckYAML returns an error if data is not a valid YAML mapping. Callers use the error to explain why they could
// not detect the file's kind.
func CheckYAML(name string, data []byte) error {
	f := fileParser{name: name}
	if root := f.decodeSingleDocument(data); root != nil {
		f.mappingPairs(root, "the key policies, rules or domain")
	}
	return f.err()
}

// lineReader feeds the YAML parser one line at a time, so that the read offset shows roughly where a syntax error
// occurred.
type lineReader struct {
	data []byte
	read int // bytes of data consumed so far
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

// explainParseError returns the position and the likeliest cause of a YAML syntax error.
func (l *lineReader) explainParseError(err error) (at *yaml.Node, problem string) {
	if line, fence := input.FindFence(l.data); line > 0 {
		return &yaml.Node{Line: line, Column: 1}, fence
	}
	at, problem = l.locateParseError(err)
	if place, cause := findInvalidChar(l.data, at.Line); cause != "" {
		return place, cause
	}
	if before, _, found := bytes.Cut(l.data, []byte("\u00a0")); found { // no-break spaces are common in text pasted from a web page
		problem += fmt.Sprintf("; line %d has a no-break space (U+00A0): want a plain space", 1+bytes.Count(before, []byte("\n")))
	}
	return at, "not YAML: " + problem
}

// unquoted finds an unquoted pattern that YAML would parse as an alias or a collection.
var unquoted = regexp.MustCompile(`(host|method|path|value): +(\[?\*|\{\w+\}|[/^][^\s,]*[{\[])|path: +\[[^"']*/\{|: +\[?\*(\S*\*|\s*($|[,}\]]))`)

// locateParseError returns the position of a YAML syntax error, and the error text without its line prefix.
func (l *lineReader) locateParseError(err error) (at *yaml.Node, problem string) {
	problem = strings.TrimPrefix(err.Error(), "yaml: ")
	line := bytes.Count(l.data[:max(l.read-1, 0)], []byte("\n")) + 1
	var named int
	if n, _ := fmt.Sscanf(problem, "line %d:", &named); n == 1 {
		_, problem, _ = strings.Cut(problem, ": ")
		switch {
		case strings.HasSuffix(problem, "expected key"): // ignore the reported line, which is the start of the enclosing mapping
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

// findInvalidChar locates a character that YAML forbids, because the YAML parser does not report its position. Some
// leading tabs are legal, so tabs are reported only at or after line, the line of the parser's error.
func findInvalidChar(data []byte, line int) (at *yaml.Node, problem string) {
	at = &yaml.Node{Line: 1, Column: 1}
	indent := true
	for len(data) > 0 {
		c, size := utf8.DecodeRune(data)
		data = data[size:]
		switch {
		case c == utf8.RuneError && size == 1:
			return at, "not UTF-8: save the file as UTF-8"
		case c == '\n':
			at.Line, at.Column, indent = at.Line+1, 1, true
			continue
		case c == '\t' && indent && at.Line >= line:
			return at, "the line is indented with a tab: use spaces"
		case unicode.IsControl(c) && !strings.ContainsRune("\t\r\u0085", c):
			return at, fmt.Sprintf("invalid control character %U", c)
		}
		indent = indent && c == ' '
		at.Column++
	}
	return nil, ""
}

// pair is a key of a mapping with its value.
type pair struct{ key, value *yaml.Node }

// mappingPairs returns the pairs of a mapping in order, and records an error for each invalid or duplicate key. The
// parameter "what" describes the expected mapping in errors.
func (f *fileParser) mappingPairs(n *yaml.Node, what string) []pair {
	if !f.requireNoAliasOrTag(n) {
		return nil
	}
	if n.Kind != yaml.MappingNode {
		f.errorAt(n, "want %s", what)
		return nil
	}
	lines := make(map[string]int, min(len(n.Content)/2, maxPolicies)) // the line number of each key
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

// requireScalar reports whether the value of p is a non-null scalar, and records an error if not.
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

// requireNoAliasOrTag reports whether n has no alias, anchor or explicit tag, and records an error otherwise.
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
