package rules

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"

	"go.yaml.in/yaml/v3"
)

// The YAML library builds a tree of the whole document, which takes 20 to 100 times the size of the text. So the
// nodes are estimated before parsing, and charged to a memlimit.Budget. The memory for expanded aliases and regexp
// repetitions cannot be estimated from the text, and is charged just before each is built.

// Estimated memory costs, in bytes. TestChargesCoverTheHeap compares them with the real heap usage.
const (
	nodeBytes       = 192  // a yaml.Node, its value and the parent's pointer to it
	textCopies      = 4    // copies of each input byte: the scanner's buffers, the values and the stored document
	keptCopies      = 2    // copies that outlive the parser: the stored document, and one more when the next revision reads it
	descriptorBytes = 800  // a descriptor with its limit, its index entries, and its share of a comparison of rule sets
	credentialBytes = 250  // the hash of a descriptor's credential, and its index entries
	listBytes       = 700  // the maps of a list of descriptors
	warningBytes    = 300  // a warning, excluding its text
	errorBytes      = 40   // an error beyond maxErrors, which has no text
	expansionBytes  = 16   // a reference to a shared node in an expanded alias
	regexpBytes     = 1200 // a compiled expression and its wildcard, without their instructions
	opBytes         = 140  // an instruction, and its copy for one-pass matching
	stepBytes       = 56   // a step of httpmatch's wildcard; there is at most about one for each node of an expression
	rangeBytes      = 16   // a range of a character class, in each copy of its instruction
)

// chargeMemory charges bytes to the budget, and reports whether the budget still suffices. If not, f.err returns an
// error and parsing should stop.
func (f *fileParser) chargeMemory(bytes int64) bool {
	f.tooLarge = !f.budget.Charge(bytes)
	return !f.tooLarge
}

// memoryError returns the error for files that exceed the memory budget.
func (f *fileParser) memoryError() error {
	size := 0
	for _, t := range f.texts {
		size += len(t.Text)
	}
	if len(f.texts) > 1 {
		return fmt.Errorf("%s: this file and the %d before it have %d bytes, and were not loaded: %w", f.name, len(f.texts)-1, size, f.budget.Err())
	}
	return fmt.Errorf("%s: the file has %d bytes, and was not loaded: %w", f.name, size, f.budget.Err())
}

// chargeTreeMemory charges the estimated size of the YAML tree for text, before the text is parsed.
func (f *fileParser) chargeTreeMemory(text []byte) bool {
	f.treeBytes = nodeBytes * estimateNodes(text)
	return f.chargeMemory(f.treeBytes + textCopies*int64(len(text)))
}

// freeChildNodes drops the children of a processed node, and refunds their memory. Nothing else may refer to them.
func (f *fileParser) freeChildNodes(n *yaml.Node) {
	freed := min(f.treeBytes, nodeBytes*(countNodes(n)-1))
	n.Content = nil
	f.treeBytes -= freed
	f.chargeMemory(-freed)
}

func countNodes(n *yaml.Node) int64 {
	count := int64(1)
	for _, child := range n.Content {
		count += countNodes(child)
	}
	return count
}

// estimateNodes estimates the number of nodes in a YAML text by counting indicator characters such as ":" and "-".
// It does not parse the text, so indicators inside quoted values count too. A quoted bracket can at worst halve the
// estimate.
func estimateNodes(text []byte) int64 {
	const (
		maxDepth     = 10_000 // the YAML library rejects deeper nesting
		commentNodes = 2      // the YAML library keeps a record of each block of comments
	)
	nodes := int64(2)  // the document and its root
	var open []byte    // stack of the open brackets of flow collections
	paired := false    // the key and value of the current flow mapping entry are already counted
	inComment := false // the previous line was a comment
	for line := range bytes.Lines(text) {
		content := bytes.TrimLeft(line, " \t")
		isComment := bytes.HasPrefix(content, []byte("#")) && !bytes.ContainsAny(bytes.TrimRight(content, "\r\n"), "\r\u0085\u2028\u2029")
		if isComment && !inComment {
			nodes += commentNodes
		}
		inComment = isComment
		if isComment {
			continue
		}
		for i, c := range line {
			switch c {
			case '[', '{', ',':
				if c != ',' && len(open) < maxDepth {
					open = append(open, c)
				}
				paired = len(open) > 0 && open[len(open)-1] == '{'
				nodes++
				if paired {
					nodes++
				}
			case ']', '}':
				open, paired = open[:max(len(open)-1, 0)], false
			case ':':
				if !isBlankAt(line, i+1) && i > 0 && isWordByte(line[i-1]) { // the colon is part of a scalar, as in header:X-Api-Key or an IPv6 address
					continue
				}
				if !paired {
					nodes += 2
				}
				paired = false
			case '?':
				nodes += 2
			case '#':
				nodes += commentNodes
			case '-':
				if isBlankAt(line, i+1) {
					nodes++
				}
				if bytes.HasPrefix(line[i:], []byte("---")) {
					nodes++
				}
			}
		}
	}
	return nodes
}

// isBlankAt reports whether white space or a line break may begin at line[i].
func isBlankAt(line []byte, i int) bool { return i == len(line) || line[i] <= ' ' || line[i] >= 0x80 }

func isWordByte(c byte) bool {
	return ('0' <= c && c <= '9') || ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z')
}

var errNoMemory = errors.New("not enough memory to compile the pattern")

// compileRegexpWithinBudget charges the estimated size of a regexp to the budget, and compiles it. It keeps
// charging after the budget is exceeded, so that the error reports the memory that the whole file needs.
func (f *fileParser) compileRegexpWithinBudget(expr string, caseSensitive bool) (*regexp.Regexp, error) {
	size := int64(0)
	if len(expr) <= maxPattern {
		if parsed, err := syntax.Parse(regexpFlags(caseSensitive)+expr, syntax.Perl); err == nil {
			size = regexpBytes + estimateRegexpBytes(parsed)
		}
	}
	if !f.chargeMemory(size) {
		return nil, errNoMemory
	}
	return compileRegexp(expr, caseSensitive)
}

// estimateRegexpBytes estimates the memory of a regexp's compiled instructions.
func estimateRegexpBytes(re *syntax.Regexp) int64 {
	size := int64(opBytes)
	switch re.Op {
	case syntax.OpLiteral:
		size *= int64(len(re.Rune))
	case syntax.OpCharClass:
		size += rangeBytes * int64(len(re.Rune)/2)
	}
	for _, sub := range re.Sub {
		size += stepBytes + estimateRegexpBytes(sub)
	}
	if re.Op == syntax.OpRepeat {
		size *= int64(max(re.Min, re.Max, 1))
	}
	return size
}
