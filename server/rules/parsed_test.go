package rules

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stint-dev/stint/server/internal/revision"
)

func TestTheDigestOfRulesIgnoresOnlyTheirForm(t *testing.T) {
	digest := func(kind revision.Kind, texts ...string) string {
		t.Helper()
		var files []revision.File
		for _, text := range texts {
			files = append(files, revision.File{Name: text, Text: []byte(text)})
		}
		p, err := Parse(kind, files)
		if err != nil {
			t.Fatal(err)
		}
		return p.Digest
	}
	plain := digest(revision.Rules, "rules: [{name: a, policy: p}, {name: b, policy: q}]")
	if want := "69362c69030e9ceb98391e6ae7ebc33ee0228fb097c9d66d5f8c69f61f400512"; plain != want {
		t.Errorf("the digest is %s, and other releases have %s", plain, want)
	}
	for text, same := range map[string]bool{
		"\ufeff---\r\n# of node 2\r\nrules:\r\n- name: \"a\"\r\n  policy: p # why\r\n- {name: b, policy: 'q'}\r\n": true,
		"rules: [{name: b, policy: q}, {name: a, policy: p}]":                                                      false,
		"rules: [{name: a, policy: p}, {name: b, policy: Q}]":                                                      false,
		"rules: [{name: a, policy: p}]":                                                                            false,
	} {
		if (digest(revision.Rules, text) == plain) != same {
			t.Errorf("%q: want the same digest: %t", text, same)
		}
	}
	for _, c := range []struct {
		kind       revision.Kind
		text, a, b string
	}{
		{revision.EnvoyRules, "domain: d\ndescriptors: [{key: k, value: %s}]", "YWJj", "!!binary YWJj"},
		{revision.EnvoyRules, "domain: d\ndescriptors: [{key: k, %s: {value: v}}]", "metadata", "!!merge metadata"},
		{revision.Rules, "rules: [{name: a, policy: p, match: {header: {%s: x}}}]", "null", "~"},
	} {
		if digest(c.kind, fmt.Sprintf(c.text, c.a)) == digest(c.kind, fmt.Sprintf(c.text, c.b)) {
			t.Errorf("%s and %s have one digest in %q", c.a, c.b, c.text)
		}
	}
	const a, b = "domain: a\ndescriptors: []\n", "domain: b\ndescriptors: []\n"
	both := digest(revision.EnvoyRules, a, b)
	if both != digest(revision.EnvoyRules, a+"---\n"+b) || both == digest(revision.EnvoyRules, b) {
		t.Error("the digest of Envoy's files is not that of all their documents")
	}
}

// Up to 0.9, a revision stores the bytes that the YAML library accepted. Those are not always plain UTF-8: a file in
// UTF-16 that contains U+FFFD was not decoded, and only one BOM was removed. The library accepts no other NUL.
func TestRevisionsOfOlderReleasesLoad(t *testing.T) {
	for kind, text := range map[revision.Kind]string{
		revision.Policies:   "policies: {api: {token-bucket: {capacity: 5, rate: 10/s}}}\n",
		revision.Rules:      "rules: [{name: r, match: {path: /café}, key: ip, limit: 5 10/s}]\n",
		revision.EnvoyRules: "domain: shop\ndescriptors:\n- {key: a, value: café}\n#" + strings.Repeat("-", chunkBytes) + "\n- {key: b}\n",
	} {
		want, err := Parse(kind, []revision.File{{Name: "f", Text: []byte(text)}})
		if err != nil {
			t.Fatal(err)
		}
		marked := "\ufeff# \ufffd\n" + text
		little, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune(marked)))
		big, _ := binary.Append(nil, binary.BigEndian, utf16.Encode([]rune(marked)))
		for _, stored := range [][]byte{[]byte(marked), little, big} {
			document := revision.Document{Kind: kind, Files: []revision.File{{Name: "f", Text: stored}}}
			files, err := revision.Unpack(document.Packed())
			if err != nil {
				t.Fatal(err)
			}
			if got, err := Parse(kind, files); err != nil || got.Digest != want.Digest {
				t.Errorf("%s stored as %.8q: want the same digest, got the error %v", kind, stored, err)
			}
		}
	}
}
