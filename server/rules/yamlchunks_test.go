package rules

import (
	"fmt"
	"math"
	"reflect"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/internal/revision"
)

// layouts says of some files whether they are parsed in pieces.
var layouts = map[string]bool{
	envoyHead + "  - key: a\n    rate_limit: {unit: day, requests_per_unit: 1}\n  - key: b\n    descriptors:\n    - key: c\n      policy: p": true,
	"# c\r\n---\r\ndescriptors:\r\n\r\n- key: a\r\n# c\r\n-\r\n  key: b\r\n  value: |+\r\n   - x\r\n\r\ndomain: d\r\n":                       true,
	envoyHead + "- key: a\n  value: x\n    - y\n- {key: a, <<: {policy: p}}\n- key: !!binary YQ==\n- &x {key: b}\n":                          true,
	envoyHead + "- key: a\n- key: a\n- 5\n- key: b\n  policy:\n-\n":                                                                          true,

	envoyHead + "- key: a\n- key: \"b\n- key: c\"\n":                         false,
	envoyHead + "- key: a\n- {key: b, metadata: [\n- c]}\n":                  false,
	envoyHead + "- &a {key: a}\n- {<<: *a, value: b}\n":                      false,
	envoyHead + "- key: a\n- key: b\n  key: c\n":                             false,
	envoyHead + "- key: a\n- key: b\n---\ndomain: e\n":                       false,
	envoyHead + "- key: a\n- key: b\ndescriptors: []\n":                      false,
	envoyHead + "  - key: a\n  - key: b\n - key: c\n":                        false,
	envoyHead + "- key: a\r- key: b\n- key: c\n":                             false,
	envoyHead + "- key: a\n  ? policy\n- key: b\n":                           false,
	"%TAG !! x:\n---\n" + envoyHead + "- key: a\n- key: !!binary YQ==\n":     false,
	"domain: \"d\ndescriptors:\n- key: a\n- key: b\n\"\ndescriptors:\n- ~\n": false,
}

func TestWhichFilesAreParsedInPieces(t *testing.T) {
	for text, want := range layouts {
		_, list, _ := parseSkeleton([]byte(text), 1)
		f := &envoyParser{rules: Envoy{domains: map[string]*descriptorList{}}}
		if got := list != nil && f.parseInChunks("f.yaml", []byte(text), 1); got != want {
			t.Errorf("%q: %v", text, got)
		}
	}
}

func FuzzPiecesEqualTheWhole(f *testing.F) {
	for text := range layouts {
		f.Add(text, uint8(1))
		f.Add(text, uint8(12))
	}
	f.Fuzz(func(t *testing.T, text string, size uint8) {
		files := []revision.File{{Name: "first.yaml", Text: []byte(envoyHead + "- key: x\n- key: y\n")}, {Name: "f.yaml", Text: []byte(text)}}
		want, whole, wantErr := decodeEnvoyInChunks(files, nil, nil, math.MaxInt)
		got, pieces, err := decodeEnvoyInChunks(files, nil, nil, int(size))
		if fmt.Sprint(err) != fmt.Sprint(wantErr) {
			t.Fatalf("in pieces: %v\nwhole: %v", err, wantErr)
		}
		if err != nil {
			return
		}
		whole.treeBytes, whole.tooLarge, pieces.treeBytes, pieces.tooLarge = 0, false, 0, false
		if !reflect.DeepEqual(got, want) || !reflect.DeepEqual(pieces, whole) {
			t.Errorf("in pieces: %+v\nwhole: %+v", pieces, whole)
		}
	})
}

func TestLongListTakesNoWholeTree(t *testing.T) {
	files := shapes[0].files(32 << 10)
	const pieceSize = 2 << 10
	peak := func(size int) int64 {
		budget := &memlimit.Budget{Room: memlimit.Unbounded}
		defer budget.Close()
		if _, _, err := decodeEnvoyInChunks(files, nil, budget, size); err != nil {
			t.Fatal(err)
		}
		return budget.Peak()
	}
	if pieces, whole := peak(pieceSize), peak(math.MaxInt); pieces > whole*2/3 {
		t.Errorf("%d bytes are charged in pieces, and %d for the whole", pieces, whole)
	}
	// A file that turns out to need the whole tree is not charged for both attempts.
	files[0].Text = []byte(strings.Replace(string(files[0].Text), "rate_limit:", "rate_limit: &a", 1) + "  - {key: k, rate_limit: *a}\n")
	if again, whole := peak(pieceSize), peak(math.MaxInt); again != whole {
		t.Errorf("%d bytes are charged after an attempt in pieces, and %d without", again, whole)
	}
}
