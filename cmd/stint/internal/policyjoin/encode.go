package policyjoin

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// encodeParts returns the joined YAML file. The policies of each input file follow a comment that names the file.
func encodeParts(parts []part) ([]byte, error) {
	hasPolicies := func(p part) bool { return len(p.policies.All) > 0 }
	text := []byte("policies: {}\n")
	if slices.ContainsFunc(parts, hasPolicies) {
		text = []byte("policies:\n")
	}
	for _, p := range parts {
		// A valid file has only the key "policies". Only its value is encoded; the surrounding comments are copied
		// separately.
		root := p.document.Content[0]
		key := root.Content[0]
		value := root.Content[1]
		text = fmt.Appendf(text, "\n  # From %q\n", p.name)
		for _, n := range []*yaml.Node{p.document, root, key, value} {
			text = appendIndented(text, n.HeadComment)
			text = appendIndented(text, n.LineComment)
		}
		if hasPolicies(p) {
			var body bytes.Buffer
			encoder := yaml.NewEncoder(&body)
			encoder.SetIndent(2)
			if err := errors.Join(encoder.Encode(&yaml.Node{Kind: yaml.MappingNode, Content: value.Content}), encoder.Close()); err != nil {
				return nil, fmt.Errorf("%s: %w", p.name, err)
			}
			text = appendIndented(text, body.String())
		}
		for _, n := range []*yaml.Node{value, key, root, p.document} {
			text = appendIndented(text, n.FootComment)
		}
	}
	return text, nil
}

func appendIndented(dst []byte, text string) []byte {
	for line := range strings.Lines(text) {
		if line != "\n" {
			dst = append(dst, "  "...)
		}
		dst = append(dst, strings.TrimSuffix(line, "\n")...)
		dst = append(dst, '\n')
	}
	return dst
}

func visitNodes(n *yaml.Node, visit func(*yaml.Node)) {
	visit(n)
	for _, child := range n.Content {
		visitNodes(child, visit)
	}
}

func dropComments(n *yaml.Node) {
	n.HeadComment = ""
	n.LineComment = ""
	n.FootComment = ""
}

// makeNullExplicit replaces an omitted value with "null", because the YAML library would write an empty string. For
// example, {free, pro: …} omits the value of "free".
func makeNullExplicit(n *yaml.Node) {
	if n.Kind == yaml.ScalarNode && n.Tag == "!!null" && n.Value == "" {
		n.Value = "null"
	}
}
