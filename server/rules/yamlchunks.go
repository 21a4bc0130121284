package rules

import (
	"bytes"
	"errors"
	"io"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/server/internal/input"
	"github.com/stint-dev/stint/server/internal/revision"
)

// The tree of a large Envoy file takes four times as much memory as its rules. So the YAML library gets the top-level list
// of descriptors in pieces, and only one piece is a tree at a time.
//
// The result is that of the whole file. A piece begins at a line with a dash in the column of the list, and is parsed
// below the same key. Such a line ends every block collection, block scalar and plain scalar in the item before it. It
// can only continue a quoted scalar or a flow collection, and then the piece before it is no YAML, or has fewer items than
// dashes. Aliases and directives are all that connects items. In each of these cases the whole file is parsed after all.
// FuzzPiecesEqualTheWhole compares the two ways.

const (
	listKey = "descriptors:"
	// chunkBytes is the size at which a piece ends with its current item. Smaller files are parsed whole.
	chunkBytes = 64 << 10
)

// chunk is some consecutive items of the list.
type chunk struct {
	text  []byte
	line  int // of its first item in the file, counted from 1
	items int
}

// splitDescriptorList cuts the list of descriptors into pieces of at least size bytes. In the skeleton, one null and empty lines
// stand for them. There are no pieces if the text has another layout.
func splitDescriptorList(text []byte, size int) (skeleton []byte, chunks []chunk) {
	// The library ends lines at more than \n, and skips a byte order mark at their beginning.
	if bytes.ContainsAny(text, "\u0085\u2028\u2029\ufeff") || bytes.Count(text, []byte("\r")) != bytes.Count(text, []byte("\r\n")) {
		return nil, nil
	}
	var number, offset, begin, column int // begin is the offset of the last piece
	var afterKey, ended bool
	for line := range bytes.Lines(text) {
		number++
		content := bytes.Trim(line, " \r\n")
		indent := len(line) - len(bytes.TrimLeft(line, " "))
		// Besides directives: whether a tab is allowed here, and the position of the missing value of an explicit key,
		// depend on the lines around them.
		if first := bytes.TrimLeft(content, "- "); len(first) > 0 && (first[0] == '%' || first[0] == '\t' || first[0] == '?') {
			return nil, nil
		}
		isItem := string(content) == "-" || bytes.HasPrefix(content, []byte("- "))
		switch {
		case ended, len(content) == 0, content[0] == '#':
		case !afterKey:
			afterKey = indent == 0 && string(content) == listKey
		case chunks == nil && !isItem:
			return nil, nil
		case chunks == nil:
			column, begin, chunks = indent, offset, []chunk{{line: number, items: 1}}
			skeleton = append(append(skeleton, line[:indent]...), "- ~"...)
		case isItem && indent == column && offset-begin >= size:
			begin, chunks = offset, append(chunks, chunk{line: number, items: 1})
		case isItem && indent == column:
			chunks[len(chunks)-1].items++
		case indent <= column:
			ended = true
		}
		offset += len(line)
		if chunks == nil || ended {
			skeleton = append(skeleton, line...)
		} else {
			skeleton, chunks[len(chunks)-1].text = append(skeleton, '\n'), text[begin:offset]
		}
	}
	return skeleton, chunks
}

// parseInChunks is parse with less memory. It returns false if it has found midway that the file must be parsed whole, and
// f is then of no use.
func (f *envoyParser) parseInChunks(path string, data []byte, size int) bool {
	text := input.Text(data)
	var document, list *yaml.Node
	var chunks []chunk
	if len(text) > size {
		document, list, chunks = parseSkeleton(text, size)
	}
	if list == nil {
		f.parse(path, data)
		return true
	}
	f.name, f.texts, f.hasAliases, f.treeBytes = path, append(f.texts, revision.File{Name: path, Text: text}), false, 0
	root, items := document.Content[0], 0
	for _, p := range chunks {
		items += p.items
	}
	minBytes := descriptorBytes * int64(items) // so that a file is rejected before it is parsed
	if !f.chargeMemory(keptCopies*int64(len(text)) + minBytes) {
		return true
	}
	f.chargeMemory(-minBytes)
	list.Content = nil
	top := f.parseRoot(root)
	digest := f.continueDigest()
	digest.writeNodeHeader(document, false, 1)
	digest.writeNodeHeader(root, false, len(root.Content))
	for i, n := range root.Content {
		if n != list {
			digest.writeNode(n, i%2 == 0)
			continue
		}
		digest.writeNodeHeader(list, false, items)
		if !f.parseChunks(top, chunks, digest) {
			return false
		}
	}
	f.digest = digest.sum()
	return true
}

// parseSkeleton returns the document of a text without its descriptors, and the node of their list. That is nil unless the
// document has just a plain domain and this list.
func parseSkeleton(text []byte, size int) (document, list *yaml.Node, chunks []chunk) {
	const maxNodes = 10_000 // comments count too
	skeleton, chunks := splitDescriptorList(text, size)
	if len(chunks) < 2 || estimateNodes(skeleton) > maxNodes {
		return nil, nil, nil
	}
	document = decodeMapping(skeleton, 2)
	if document == nil {
		return nil, nil, nil
	}
	root, scratch := document.Content[0], new(fileParser)
	pairs := scratch.mappingPairs(root, "")
	if len(pairs) != 2 {
		return nil, nil, nil
	}
	if pairs[0].key.Value != "domain" {
		slices.Reverse(pairs)
	}
	domain, list := pairs[0], pairs[1].value
	isPlain := domain.key.Value == "domain" && scratch.requireScalar(domain) && pairs[1].key.Value+":" == listKey && scratch.requireNoAliasOrTag(list)
	if !isPlain || list.Kind != yaml.SequenceNode || list.Style != 0 || list.Line != chunks[0].line || len(list.Content) != 1 || !isNull(list.Content[0]) {
		return nil, nil, nil
	}
	return document, list, chunks
}

// decodeMapping returns the only document of a text if that is a mapping of so many pairs without aliases, or else nil.
func decodeMapping(text []byte, pairs int) *yaml.Node {
	decoder, document := yaml.NewDecoder(bytes.NewReader(text)), new(yaml.Node)
	err := decoder.Decode(document)
	if err != nil {
		return nil
	}
	err = decoder.Decode(new(yaml.Node))
	if !errors.Is(err, io.EOF) || document.Content[0].Kind != yaml.MappingNode || len(document.Content[0].Content) != 2*pairs || hasAlias(document) {
		return nil
	}
	return document
}

// parseChunks adds the descriptors of the pieces to a list and to the digest. Its result is that of parseInChunks.
func (f *envoyParser) parseChunks(top *descriptorList, chunks []chunk, digest *nodeDigest) bool {
	// What the resolver reports comes before all else about a file, so a file with such a report is parsed whole.
	r := aliasResolver{fileParser: new(fileParser), sizes: map[*yaml.Node]int{}}
	for _, p := range chunks {
		buffers := textCopies * int64(len(p.text))
		if !f.chargeTreeMemory(p.text) {
			return true
		}
		document := decodeMapping(slices.Concat([]byte(listKey+"\n"), p.text), 1)
		if document == nil {
			return false
		}
		list := document.Content[0].Content[1]
		if len(list.Content) != p.items {
			return false
		}
		shiftLineNumbers(list, p.line-2)
		for _, item := range list.Content {
			digest.writeNode(item, false)
		}
		r.resolve(list)
		if len(r.errs)+len(r.warnings) > 0 {
			return false
		}
		clear(r.sizes)
		f.parseDescriptors(top, list, "")
		if !f.chargeMemory(-f.treeBytes - buffers) {
			return true
		}
		f.treeBytes = 0
	}
	return true
}

func shiftLineNumbers(n *yaml.Node, by int) {
	n.Line += by
	for _, child := range n.Content {
		shiftLineNumbers(child, by)
	}
}
