package rules

import (
	"encoding/base64"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"
)

// maxExpansion is the maximum number of YAML nodes that a file's aliases may expand to. Every 64 bytes of text
// count as an extra node. envoyproxy/ratelimit has a similar limit.
const maxExpansion = 1_250_000

// aliasResolver replaces aliases, merge keys and tags in place. Nodes are shared, not copied.
type aliasResolver struct {
	*fileParser
	sizes    map[*yaml.Node]int // expanded size of each anchored node; 0 while the node is being resolved
	expanded int
}

// hasAlias reports whether there is an alias in or below n.
func hasAlias(n *yaml.Node) bool {
	return n.Kind == yaml.AliasNode || slices.ContainsFunc(n.Content, hasAlias)
}

// resolve returns n with its aliases resolved, and its expanded size in nodes. It returns nil after an error.
func (r *aliasResolver) resolve(n *yaml.Node) (_ *yaml.Node, size int) {
	if n.Kind == yaml.AliasNode {
		target, size := r.resolve(n.Alias)
		if target == nil || !r.chargeExpansion(n, size) {
			return nil, 0
		}
		return target, size
	}
	if size, seen := r.sizes[n]; size > 0 {
		return n, size
	} else if seen {
		r.errorAt(n, "an alias is inside its own anchor")
		return nil, 0
	}
	if n.Anchor != "" {
		n.Anchor, r.sizes[n] = "", 0
		defer func() { r.sizes[n] = size }()
	}
	n.Style &^= yaml.TaggedStyle
	if n.Tag == "!!binary" {
		text, err := base64.StdEncoding.DecodeString(n.Value)
		if err != nil {
			r.errorAt(n, "invalid !!binary value: want base64")
			return nil, 0
		}
		n.Tag, n.Value = "!!str", string(text)
	}
	size = 1 + len(n.Value)/64
	for i, child := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 1 && n.Content[i-1].Value == "metadata" {
			continue // metadata is never read, except through an alias
		}
		more := 0
		n.Content[i], more = r.resolve(child)
		if more == 0 {
			return nil, 0
		}
		size += more
	}
	if written := len(n.Content); n.Kind == yaml.MappingNode {
		r.expandMergeKeys(n)
		if !r.chargeExpansion(n, max(len(n.Content)-written, 0)) {
			return nil, 0
		}
	}
	return n, size
}

// chargeExpansion accounts for the nodes that expanding n adds, and reports whether the file is still within
// maxExpansion and the memory budget.
func (r *aliasResolver) chargeExpansion(n *yaml.Node, nodes int) bool {
	r.expanded += nodes
	if r.expanded > maxExpansion {
		r.errorAt(n, "aliases expand to more than %d nodes: nest fewer of them", maxExpansion)
	}
	return r.expanded <= maxExpansion && r.chargeMemory(expansionBytes*int64(nodes))
}

// reportRepeatedKey reports a key that overrides the same key on an earlier line. That is a defect if it discards
// a descriptor, as happens when a dash is missing.
func (r *aliasResolver) reportRepeatedKey(key, value *yaml.Node, line int) {
	text := fmt.Sprintf("%s overrides the same key on line %d: remove one, or begin a new list item with -", quote(key.Value), line)
	w := Warning{r.name, key.Line, key.Column, text}
	if key.Value == "key" || key.Value == "descriptors" {
		r.addDefect(Defect{Warning: w, subject: "repeated " + key.Value + ": " + value.Value})
	} else {
		r.addWarning(w)
	}
}

// expandMergeKeys replaces each << key with the pairs that it refers to, ordered so that the last duplicate key
// wins. Unlike the YAML specification, the parser of envoyproxy/ratelimit lets a << override the keys above it.
func (r *aliasResolver) expandMergeKeys(n *yaml.Node) {
	content := make([]*yaml.Node, 0, len(n.Content))
	own := map[string]int{} // line numbers of the keys written directly in this mapping
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if key.Tag != "!!merge" {
			if line := own[key.Value]; line > 0 {
				r.reportRepeatedKey(key, value, line)
			}
			content, own[key.Value] = append(content, key, value), key.Line
			continue
		}
		sources := []*yaml.Node{value}
		if value.Kind == yaml.SequenceNode {
			sources = value.Content
		}
		for _, from := range slices.Backward(sources) {
			if from.Kind != yaml.MappingNode {
				r.errorAt(key, "<< needs a mapping or a list of mappings, like \"<<: *defaults\"")
				break
			}
			for k := 0; k < len(from.Content); k += 2 {
				if name := from.Content[k].Value; own[name] > 0 {
					r.warnAt(key, "<< overrides %s on line %d, as in envoyproxy/ratelimit: put << first", quote(name), own[name])
				}
			}
			content = append(content, from.Content...)
		}
	}
	n.Content = content
}
