package rules

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/internal/revision"
)

// shape is a file that repeats an item, in which # is its number.
type shape struct {
	name             string
	kind             revision.Kind
	head, item, tail string
	valid            bool
}

func (s shape) files(size int) []revision.File {
	text := []byte(s.head)
	for i := 0; len(text) < size; i++ {
		text = append(text, strings.ReplaceAll(s.item, "#", fmt.Sprint(i))...)
	}
	return []revision.File{{Name: "f.yaml", Text: append(text, s.tail...)}}
}

func ruleWithPaths(path string, n int) string {
	return "- {policy: p#, match: {path: [" + strings.Repeat(path+",", n) + "]}}\n"
}

const envoyHead = "domain: d\ndescriptors:\n"

var (
	denseList = shape{"flow sequence", revision.EnvoyRules, "domain: d\ndescriptors: []\nmetadata: [", "a,", "]\n", true}
	aliased   = shape{"aliases", revision.EnvoyRules,
		"domain: d\nmetadata: &a [{key: a}, {key: b}, {key: c}, {key: d}]\ndescriptors:\n", "- {key: k#, descriptors: *a}\n", "", true}
	repeated = shape{"repetitions", revision.Rules, "rules:\n", ruleWithPaths(`'^/#a{100}$'`, 50), "", true}
	longKey  = shape{"a long key above many", revision.EnvoyRules,
		envoyHead + "- key: " + strings.Repeat("k", 2000) + "\n  descriptors:\n", "  - {key: k#, rate_limit: {unlimited: true}}\n", "", true}
)

// shapes are the usual files and the worst ones.
var shapes = []shape{
	{"Envoy", revision.EnvoyRules, envoyHead, "  - key: user\n    value: u#\n    rate_limit:\n      unit: minute\n      requests_per_unit: 10\n", "", true},
	{"API keys", revision.EnvoyRules, envoyHead, "- {key: api_key, value: k#, policy: p}\n", "", true},
	{"Envoy in flow style", revision.EnvoyRules, envoyHead, "- {key: k#, rate_limit: {unit: day, requests_per_unit: 1}}\n", "", true},
	{"Envoy in JSON", revision.EnvoyRules, `{"domain":"d","descriptors":[`, `{"key":"k#","policy":"p"},`, "]}", true},
	{"a warning on each line", revision.EnvoyRules, envoyHead, "- key: k#\n", "", true},
	{"policies", revision.Policies, "policies:\n", "  p#:\n    token-bucket: {capacity: 20, rate: 100/m}\n    ban: {after: 5, within: 1m, for: 10m}\n", "", true},
	{"paths", revision.Rules, "rules:\n", ruleWithPaths("/v1/a#", 300), "", true},
	{"templates", revision.Rules, "rules:\n", ruleWithPaths(`"/a#/{id}"`, 300), "", true},
	{"flow mapping", revision.Policies, "policies: {", "a,", "}\n", false},
	{"pairs", revision.Rules, "rules: [", "a: ,", "]\n", false},
	{"documents", revision.Rules, "", "---\n", "", false},
	denseList, aliased, repeated, longKey,
}

func parseCounting(t *testing.T, text []byte) int64 {
	t.Helper()
	all, _ := new(fileParser).decodeDocuments(text)
	nodes := int64(0)
	for _, document := range all {
		nodes += countNodes(document)
	}
	return nodes
}

func TestEstimateOfNodesIsClose(t *testing.T) {
	for _, s := range shapes {
		text := s.files(4 << 10)[0].Text
		nodes, estimate := parseCounting(t, text), estimateNodes(text)
		most := nodes + nodes/4
		if strings.Contains(s.item, `{id}`) || strings.Contains(s.item, `{100}`) { // braces in quotes count too
			most = 4 * nodes
		}
		if estimate < nodes || estimate > most {
			t.Errorf("%s: %d nodes are estimated as %d", s.name, nodes, estimate)
		}
	}
}

func FuzzEstimateNodes(f *testing.F) {
	for _, s := range shapes {
		f.Add(s.files(100)[0].Text)
	}
	f.Add([]byte("? a\n: - - b\n# c\rd: [{e}, ? f, g: h]\n--- {[]: :i}"))
	f.Fuzz(func(t *testing.T, text []byte) {
		estimate := estimateNodes(text)
		if strings.ContainsAny(string(text), "\"'#&*!\x00\ufffd") { // these can hide an indicator, or mean UTF-16
			return
		}
		if nodes := parseCounting(t, text); estimate < nodes {
			t.Errorf("%d nodes are estimated as %d", nodes, estimate)
		}
	})
}

// allocated returns the bytes that f allocates, garbage included.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func noRoom() int64 { return 0 }

func TestTreeThatCannotFitIsNotParsed(t *testing.T) {
	files := denseList.files(256 << 10)
	var err error
	took := allocated(func() { _, err = ParseWithin(&memlimit.Budget{Room: noRoom}, denseList.kind, files) })
	const want = "f.yaml: the file has 262147 bytes, and was not loaded: loading takes at least 25 MiB of memory, and there is room for 16 MiB: " +
		"raise the memory cap of the server (or GOMEMLIMIT), or shorten the file"
	if fmt.Sprint(err) != want || took > 1<<20 {
		t.Errorf("after allocating %d bytes: %v", took, err)
	}
}

func TestSmallFilesThatMultiplyAreStopped(t *testing.T) {
	for size, s := range map[int]shape{100 << 10: aliased, 30 << 10: repeated, 120 << 10: longKey} {
		_, err := ParseWithin(&memlimit.Budget{Room: noRoom}, s.kind, s.files(size))
		if _, ok := errors.AsType[*memlimit.Error](err); !ok {
			t.Errorf("%s: %v", s.name, err)
		}
	}
}
