package rules

import (
	"bytes"
	"errors"
	"io"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/server/internal/revision"
)

// The YAML tree of a large Envoy file takes four times as much memory as the parsed rules. So the top-level list of
// descriptors is parsed in chunks, and only one chunk's tree is in memory at a time.
//
// A chunk begins at a line with a dash in the list's column, and is parsed under its own "descriptors:" key. Such a
// line ends every block collection, block scalar and plain scalar of the previous item, so the result is the same
// as parsing the whole file. FuzzPiecesEqualTheWhole checks this.
//
// There are two exceptions, for which the parser falls back to the whole file. First, the line may be inside a
// quoted scalar or a flow collection. A chunk is then invalid YAML, or has fewer items than dashes. Second, aliases
// and directives can make one item depend on another.

const (
	listKey = "descriptors:"
	// chunkBytes is the target size of a chunk, which ends with the item that reaches this size. Smaller files are
	// parsed whole.
	chunkBytes = 64 << 10
)

// chunk is a run of consecutive items of the descriptor list.
type chunk struct {
	text  []byte
	line  int // 1-based line number of the chunk's first item in the file
	items int
}

// splitDescriptorList splits the list of descriptors into chunks of about size bytes. skeleton is the text with the
// list's items replaced by one null item and blank lines. chunks is nil if the text has an unsupported layout.
func splitDescriptorList(text []byte, size int) (skeleton []byte, chunks []chunk) {
	// Give up on unusual line breaks and byte order marks. The YAML library treats them specially, but this
	// function splits only at \n.
	if bytes.ContainsAny(text, "\u0085\u2028\u2029\ufeff") || bytes.Count(text, []byte("\r")) != bytes.Count(text, []byte("\r\n")) {
		return nil, nil
	}
	var number, offset, begin, column int // begin is the offset of the last chunk
	var afterKey, ended bool
	for line := range bytes.Lines(text) {
		number++
		content := bytes.Trim(line, " \r\n")
		indent := len(line) - len(bytes.TrimLeft(line, " "))
		// Give up on directives (%), leading tabs and explicit keys (?). The surrounding lines determine whether a
		// tab is allowed, and which position an explicit key's missing value gets.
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

// parseInChunks is like parse, but uses less memory. It returns false if it finds midway that the file must be
// parsed whole. The caller must then discard f.
func (f *envoyParser) parseInChunks(path string, text []byte, size int) bool {
	var document, list *yaml.Node
	var chunks []chunk
	if len(text) > size {
		document, list, chunks = parseSkeleton(text, size)
	}
	if list == nil {
		f.parse(path, text)
		return true
	}
	f.name, f.texts, f.hasAliases, f.treeBytes = path, append(f.texts, revision.File{Name: path, Text: text}), false, 0
	root, items := document.Content[0], 0
	for _, p := range chunks {
		items += p.items
	}
	minBytes := descriptorBytes * int64(items) // charged up front, to reject an oversized file before parsing it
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

// parseSkeleton parses text without its descriptors, and returns the document, the node of the descriptor list, and
// the chunks. All are nil unless the document consists of just a plain domain and that list, with at least two
// chunks.
func parseSkeleton(text []byte, size int) (document, list *yaml.Node, chunks []chunk) {
	const maxNodes = 10_000 // limit on the skeleton's size; estimateNodes also counts comments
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

// decodeMapping decodes text, which must be one document holding a mapping with the given number of pairs and no
// aliases. Otherwise it returns nil.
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

// parseChunks adds the descriptors of all chunks to top and to the digest. It returns false if the file must be
// parsed whole.
func (f *envoyParser) parseChunks(top *descriptorList, chunks []chunk, digest *nodeDigest) bool {
	// The resolver's errors and warnings must precede all others for the file, so fall back to parsing the whole
	// file if there are any.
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
