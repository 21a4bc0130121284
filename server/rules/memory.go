package rules

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"

	"go.yaml.in/yaml/v3"
)

// The YAML library builds the tree of a whole document, which takes 20 to 100 times the text. So the nodes are counted
// first, and charged to a memlimit.Budget. What the text does not show, because aliases and repetitions in regular
// expressions multiply it, is charged before each piece is built.

// What things take, in bytes. TestChargesCoverTheHeap compares them with the heap.
const (
	nodeBytes       = 192  // a yaml.Node, its value and its place in the parent
	textCopies      = 4    // of each byte: the scanner's buffers, the values and the stored document
	keptCopies      = 2    // of those, what outlasts the parser: the stored document, and its text when the next change reads it
	descriptorBytes = 800  // with its limit, and its places in the indexes and in a comparison
	listBytes       = 700  // the maps of a list of descriptors
	warningBytes    = 300  // without its text
	errorBytes      = 40   // one that is only counted
	expansionBytes  = 16   // a node that an alias stands for, which is shared
	regexpBytes     = 1000 // a compiled expression, without its instructions
	opBytes         = 140  // an instruction, and its copy for one-pass matching
	rangeBytes      = 16   // a range of a character class, in each such copy
)

// chargeMemory reports whether so many more bytes fit. Once they do not, the file has an error and parsers should stop.
func (f *fileParser) chargeMemory(bytes int64) bool {
	f.tooLarge = !f.budget.Charge(bytes)
	return !f.tooLarge
}

// memoryError is the error of files that are too large.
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

// chargeTreeMemory charges for the tree of a text, before it is parsed.
func (f *fileParser) chargeTreeMemory(text []byte) bool {
	f.treeBytes = nodeBytes * estimateNodes(text)
	return f.chargeMemory(f.treeBytes + textCopies*int64(len(text)))
}

// freeChildNodes frees what is below a node that has been read and that nothing else refers to.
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

// estimateNodes returns about how many nodes a YAML text has, by counting the indicators that begin them. It parses
// nothing: an indicator in a quoted value counts too, and a bracket there can at worst halve the result.
func estimateNodes(text []byte) int64 {
	const (
		maxDepth     = 10_000 // the library rejects more
		commentNodes = 2      // the library keeps a record of each block of comments
	)
	nodes := int64(2)  // the document and its root
	var open []byte    // the brackets of flow collections
	paired := false    // the key and value of this entry of a flow mapping are counted
	inComment := false // the previous line was one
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
				if !isBlankAt(line, i+1) && i > 0 && isWordByte(line[i-1]) { // as in header:X-Api-Key or an IPv6 address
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

var errNoMemory = errors.New("there is no memory for it")

// compileRegexpWithinBudget is compileRegexp for an expression that is kept. When memory has run out it still counts, so that the
// error says how much the whole file needs.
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

// estimateRegexpBytes returns about how much the instructions of an expression take.
func estimateRegexpBytes(re *syntax.Regexp) int64 {
	size := int64(opBytes)
	switch re.Op {
	case syntax.OpLiteral:
		size *= int64(len(re.Rune))
	case syntax.OpCharClass:
		size += rangeBytes * int64(len(re.Rune)/2)
	}
	for _, sub := range re.Sub {
		size += estimateRegexpBytes(sub)
	}
	if re.Op == syntax.OpRepeat {
		size *= int64(max(re.Min, re.Max, 1))
	}
	return size
}
