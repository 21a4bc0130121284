package httpapi

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/server/internal/check"
)

var update = flag.Bool("update", false, "write the generated tables of the documents instead of comparing them")

// TestHTTPDocumentIsCurrent holds the tables of docs/reference/http.md to /openapi.json.
func TestHTTPDocumentIsCurrent(t *testing.T) {
	s := readSpec(t)
	limit := s.at(s.root, "paths", "/limit/{policy}/{key}")
	var parameters, statuses, codes [][]string
	for _, p := range limit["parameters"].([]any) {
		p := p.(object)
		parameters = append(parameters, []string{code(p["name"]), p["in"].(string), description(p)})
	}
	for _, status := range slices.Sorted(maps.Keys(s.at(limit, "get", "responses"))) {
		statuses = append(statuses, []string{code(status), description(s.at(limit, "get", "responses", status))})
	}
	for line := range strings.Lines(description(s.at(s.root, "components", "schemas", "Code"))) {
		m := regexp.MustCompile("^- (`\\w+`) \\((\\d+)\\): (.*)").FindStringSubmatch(line)
		if m == nil {
			t.Fatalf("the schema Code has the line %q, want \"- `code` (status): meaning\"", line)
		}
		codes = append(codes, []string{m[1], code(m[2]), m[3]})
	}
	fields := func(schema string) string { return table(t, "field|type|meaning", s.fields(t, schema, "")) }
	checkDocument(t, "docs/reference/http.md", map[string]string{
		"parameters": table(t, "parameter|in|meaning", parameters),
		"statuses":   table(t, "status|meaning", statuses),
		"codes":      table(t, "`code`|status|meaning", codes),
		"endpoints":  table(t, "endpoint|purpose", s.endpoints(t)),
		"request":    fields("Request"),
		"response":   fields("Allowed"),
	})
}

// TestGatewaysDocumentIsCurrent compares the table of misconfigurations with the causes that the server counts.
func TestGatewaysDocumentIsCurrent(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/gateways.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "## Causes of misconfiguration")
	var documented []string
	for _, row := range regexp.MustCompile("(?m)^\\| `(.+?)` \\| \\S").FindAllStringSubmatch(section, -1) {
		documented = append(documented, strings.Split(row[1], "`, `")...)
	}
	slices.Sort(documented)

	var counts check.WiringErrors
	counted := slices.Sorted(maps.Keys(maps.Collect(counts.All())))
	if !slices.Equal(documented, counted) {
		t.Errorf("the manual explains\n%v\nbut the server counts\n%v", documented, counted)
	}
}

// endpoints returns a row for each path.
func (s *spec) endpoints(t *testing.T) (rows [][]string) {
	for _, path := range sourceOrder(t, "paths") {
		var methods []string
		var operation object
		for _, method := range slices.Sorted(maps.Keys(s.at(s.root, "paths", path))) {
			if o := s.at(s.root, "paths", path, method); o != nil { // not the parameters
				methods, operation = append(methods, strings.ToUpper(method)), o
			}
		}
		rows = append(rows, []string{strings.Join(methods, ", ") + " " + code(path), fmt.Sprint(operation["summary"], ". ", description(operation))})
	}
	return rows
}

// fields returns a row for each property of a schema, and after a list those of its elements.
func (s *spec) fields(t *testing.T, schema, prefix string) (rows [][]string) {
	properties := s.at(s.root, "components", "schemas", schema, "properties")
	for _, name := range sourceOrder(t, "components", "schemas", schema, "properties") {
		property := properties[name].(object)
		kind := s.at(properties, name)["type"]
		if orNull, ok := kind.([]any); ok {
			kind = orNull[0]
		}
		rows = append(rows, []string{code(prefix + name), kind.(string), description(property)})
		if items, ok := property["items"].(object); ok {
			rows = append(rows, s.fields(t, strings.TrimPrefix(items["$ref"].(string), "#/components/schemas/"), prefix+name+"[].")...)
		}
	}
	return rows
}

// sourceOrder returns the keys of a mapping as openapi.yaml orders them. The JSON has them sorted.
func sourceOrder(t *testing.T, path ...string) (keys []string) {
	var node yaml.Node
	if err := yaml.Unmarshal(openAPISource, &node); err != nil {
		t.Fatal(err)
	}
	for _, name := range path {
		var members map[string]yaml.Node
		if err := node.Decode(&members); err != nil {
			t.Fatal(err)
		}
		node = members[name]
	}
	for pair := range slices.Chunk(node.Content, 2) {
		keys = append(keys, pair[0].Value)
	}
	return keys
}

func code(text any) string { return fmt.Sprint("`", text, "`") }

func description(o object) string {
	text, _ := o["description"].(string)
	return text
}

// table writes Markdown. The names of the columns are separated by |.
func table(t *testing.T, columns string, rows [][]string) string {
	head := strings.Split(columns, "|")
	var b strings.Builder
	for _, row := range append([][]string{head, slices.Repeat([]string{"---"}, len(head))}, rows...) {
		for _, cell := range row {
			if cell == "" {
				t.Errorf("%s has no description", row[0])
			}
			b.WriteString("| " + strings.NewReplacer("|", `\|`, "\n", "<br>").Replace(strings.TrimSpace(cell)) + " ")
		}
		b.WriteString("|\n")
	}
	return b.String()
}

// checkDocument compares the marked parts of a document with the tables of their names. With -update it writes them.
func checkDocument(t *testing.T, name string, tables map[string]string) {
	doc, err := os.ReadFile("../../../" + name)
	if err != nil {
		t.Fatal(err)
	}
	marked := regexp.MustCompile(`(?s)(<!-- (\w+): written by make docs -->\n).*?<!-- end -->`)
	want := marked.ReplaceAllStringFunc(string(doc), func(part string) string {
		m := marked.FindStringSubmatch(part)
		defer delete(tables, m[2])
		return m[1] + "\n" + tables[m[2]] + "\n<!-- end -->"
	})
	if len(tables) > 0 {
		t.Errorf("%s has no place for %v", name, slices.Sorted(maps.Keys(tables)))
	}
	if *update {
		if err := os.WriteFile("../../../"+name, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(doc) != want {
		t.Errorf("%s is out of date: run make docs", name)
	}
}
