package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/server/input"
)

// fileValue is the value of one key in the --config file.
type fileValue struct {
	values []string // a scalar has one element
	list   bool     // written as a YAML list, possibly with a single element
	line   int
}

// readConfigFile reads the --config file, and rejects keys that are not in known.
func readConfigFile(path string, known map[string]bool) (map[string]fileValue, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, &optionError{"config", fmt.Sprintf("the file cannot be read: %v", err)}
	}
	text, err := input.Text(path, data)
	if err != nil {
		return nil, &optionError{"config", err.Error()}
	}
	values, err := parseConfig(text, known)
	if err != nil {
		return nil, &optionError{"config", fmt.Sprintf("%s: %s", path, explainConfigError(err, text, known))}
	}
	return values, nil
}

// explainConfigError adds the likeliest cause to an error of parseConfig.
func explainConfigError(err error, text []byte, known map[string]bool) string {
	if line, fence := input.FindFence(text); line > 0 {
		return fmt.Sprintf("line %d: %s", line, fence)
	}
	if advice := Foreign(text); advice != "" && !setsKnownOption(text, known) {
		return fmt.Sprintf("%v; this looks like %s", err, advice)
	}
	if !utf8.Valid(text) {
		return "not UTF-8: save the file as UTF-8"
	}
	if before, _, found := bytes.Cut(text, []byte("\u00a0")); found { // a no-break space, typically pasted from a web page
		return fmt.Sprintf("%v; line %d has a no-break space (U+00A0): want a plain space", err, 1+bytes.Count(before, []byte("\n")))
	}
	return err.Error()
}

// setsKnownOption reports whether any line sets a known option. If so, the file is a stint config file, even if
// another line lacks its colon.
func setsKnownOption(data []byte, known map[string]bool) bool {
	for line := range bytes.Lines(data) {
		if name, _, found := bytes.Cut(line, []byte(":")); found && known[string(name)] {
			return true
		}
	}
	return false
}

// parseConfig reads a YAML mapping of option names to scalars or lists of
// scalars. Errors name the line.
func parseConfig(data []byte, known map[string]bool) (map[string]fileValue, error) {
	var doc yaml.Node
	dec := yaml.NewDecoder(bytes.NewReader(data))
	if err := dec.Decode(&doc); errors.Is(err, io.EOF) {
		return nil, nil // empty, or comments only
	} else if err != nil {
		return nil, yamlSyntaxError(err)
	}
	if err := dec.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return nil, errors.New("want one YAML document, but the file has several")
	}
	root := doc.Content[0]
	if root.Kind != yaml.MappingNode {
		if root.Tag == "!!null" {
			return nil, nil
		}
		return nil, fmt.Errorf("line %d: want options as \"name: value\"", root.Line)
	}
	values := map[string]fileValue{}
	for i := 0; i+1 < len(root.Content); i += 2 {
		key, node := root.Content[i], root.Content[i+1]
		switch {
		case !known[key.Value] && mentionsPassword(key.Value):
			return nil, fmt.Errorf("line %d: an unknown key, not shown as it may hold the password: want the line requirepass: \"…\" with a space after the colon", key.Line)
		case !known[key.Value] || key.Value == "config":
			return nil, fmt.Errorf("line %d: unknown key %q%s", key.Line, key.Value, suggestConfigKey(key.Value, known))
		case len(values[key.Value].values) != 0:
			return nil, fmt.Errorf("line %d: %q is set twice, first on line %d", key.Line, key.Value, values[key.Value].line)
		}
		v, err := parseScalarOrList(node)
		if err != nil {
			return nil, fmt.Errorf("line %d: %s: %w", node.Line, key.Value, err)
		}
		v.line = key.Line
		values[key.Value] = v
	}
	return values, nil
}

// suggestConfigKey returns a "did you mean" hint for an unknown key. If no known key is similar, the hint refers to
// the help instead.
func suggestConfigKey(key string, known map[string]bool) string {
	advice, least := "; the keys are the options without the dashes, see stint help serve", 3
	for _, name := range slices.Sorted(maps.Keys(known)) {
		if d := editDistance(strings.ToLower(key), name); len(key) > 2 && name != "config" && d < least {
			advice, least = fmt.Sprintf(", did you mean %q?", name), d
		}
	}
	return advice
}

// yamlSyntaxError rewords an error of the YAML parser. It replaces the "unknown anchor" message, which quotes the
// value and could reveal a password that begins with *.
func yamlSyntaxError(err error) error {
	text := strings.TrimPrefix(err.Error(), "yaml: ")
	if strings.HasPrefix(text, "unknown anchor ") {
		text = "a value begins with *, which YAML reads as a reference to an unknown anchor: put the value into quotes"
	}
	return errors.New("not YAML: " + text)
}

// parseScalarOrList returns the literal text of a scalar or of a list of scalars, without YAML's type conversion:
// "no" stays "no".
func parseScalarOrList(n *yaml.Node) (v fileValue, err error) {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	items := []*yaml.Node{n}
	v.list = n.Kind == yaml.SequenceNode
	if v.list {
		items = n.Content
	}
	for _, item := range items {
		switch {
		case item.Kind == yaml.ScalarNode && !strings.HasPrefix(item.ShortTag(), "!!"):
			// YAML reads a leading !word as a tag, which would silently drop the first word of the value, or the
			// whole value if it has no space.
			return v, errors.New("a value begins with !, which YAML reads as a tag: put the value into quotes")
		case item.Kind == yaml.ScalarNode && item.Tag != "!!null":
			v.values = append(v.values, item.Value)
		case v.list:
			return v, errors.New("a list may hold single values only")
		}
	}
	if len(v.values) == 0 {
		return v, errors.New("the value is missing")
	}
	return v, nil
}

// ConfigKeys returns the names of the server's options. All except "config" are valid keys in the --config file.
func (g *Program) ConfigKeys() map[string]bool {
	names := map[string]bool{}
	for _, o := range g.Commands[0].Options {
		names[o.Name] = true
	}
	return names
}
