package rules

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/httpmatch"
)

// piece is a part of a pattern, with texts that it matches or nearly matches.
type piece struct {
	pattern string
	texts   []string
}

var (
	longWord = strings.Repeat("ab", 35) // longer than a block of httpmatch's index
	anyTexts = []string{"", "a", "b", "7", "ab", "a/b", "a.b", "/", "É", "\xff", "a,b", longWord, longWord[:61] + "/" + longWord}

	literalPieces = []piece{
		{"a", []string{"a", "A"}}, {"b", []string{"b"}}, {"Ab", []string{"Ab", "ab"}}, {"7", []string{"7"}}, {"-", []string{"-"}},
		{"k", []string{"k", "K", "\u212a"}}, {"S", []string{"s", "S", "ſ"}}, {"i", []string{"i", "I", "İ", "ı"}},
		{"z", []string{"z", "Z"}}, {"_", []string{"_", "_", "\x7f"}}, {longWord, []string{longWord}}, {"*", anyTexts},
	}
	unusualPieces = []piece{
		{"\u212a", []string{"k", "K", "\u212a"}}, {"ſ", []string{"s", "S", "ſ"}}, {"İ", []string{"i", "İ"}},
		{"é", []string{"é", "É", "ü"}}, {"\ufffd", []string{"\ufffd", "\xff", "\xc3"}}, {"@", []string{"@", "`"}},
		{".", []string{"."}}, {"/", []string{"/"}},
	}
	templatePieces = []piece{
		{"/", []string{"/"}}, {"/a", []string{"/a"}}, {"/b", []string{"/b"}}, {"/*", prefixEach("/", anyTexts)}, {"**", anyTexts}, {"{id}", anyTexts},
		{"/{id}", prefixEach("/", anyTexts)}, {"/:id", []string{"/7", "/ab"}}, {"/**/", []string{"/", "/a/", "/a/b/", "/a"}},
		{"/{id?}", []string{"", "/", "/a"}}, {"/{id:int}", []string{"/7", "/+7", "/a", "/é"}}, {"/{rest+}", prefixEach("/", anyTexts)},
		{"/{ab,ak,b}", []string{"/ab", "/aK", "/b", "/a"}}, {"{id:[0-9]{2}}", []string{"77", "7"}}, {"/{name=a/*}", []string{"/a/b", "/a/b/b"}},
	}
	hostPieces = []piece{
		{".a", []string{".a", "a", "b.a"}}, {".b", []string{".b"}}, {"{tenant}", anyTexts}, {".{tenant}", []string{".a", ".a.b"}}, {",a", []string{"", "a"}},
	}
	valuePieces  = []piece{{"*", anyTexts}, {",", []string{","}}, {";", []string{";"}}, {" ", []string{" ", "\t"}}}
	regexpPieces = []piece{
		{".*", anyTexts}, {".+", anyTexts}, {".*?", anyTexts}, {".", anyTexts}, {"(?-s:.*)", []string{"a", "\n"}}, {"[^/]*", anyTexts}, {"[^.]+", anyTexts},
		{"[^/.]+", anyTexts}, {"[^,]*", anyTexts}, {`\d+`, []string{"7", "77", "a"}}, {"[a./]+", anyTexts}, {"(ab)+", []string{"ab", "abab", ""}},
		{"(a|bb|)", []string{"a", "bb", ""}}, {"(a(b(k(s|7b)?)?)?)?", []string{"", "a", "ab", "abk", "abk7b", "abk7"}}, {"?", []string{""}},
		{"(?-i:aK)", []string{"aK", "ak", "a\u212a"}}, {"(?i:aK)", []string{"Ak", "a\u212a"}}, {"[Aa]", []string{"a", "A"}},
		{"$", []string{""}}, {"^", []string{""}}, {"(?m:$)", []string{"", "\n"}}, {`\b`, []string{""}}, {"|", []string{""}}, {"/", []string{"/"}},
	}

	// noise is what a caller inserts to reach another interpretation of a request.
	noise = []string{"/", "//", "/.", "/../", "%2f", "%2E", "%41", "%c3%a9", "%20", "%", ";", " ;x=1", ",", " ,\t", "a,b;,7,,k;a,s,", " ", ".", ":80", "[",
		"a", "B", "\n", "\x00", "\xff", "\xc3", "\xa9", "\xe2\x84", "\xaa", "\xe2\x84,\u212a,", "\xc5,ſ,", "İ", longWord[:57] + ","}
)

func prefixEach(prefix string, texts []string) (all []string) {
	for _, text := range texts {
		all = append(all, prefix+text)
	}
	return all
}

func pickOne[T any](random *rand.Rand, all []T) T { return all[random.IntN(len(all))] }

// drawPattern returns the pieces of a pattern for a field.
func drawPattern(random *rand.Rand, field string) (pieces []piece) {
	own := map[string][]piece{"path": templatePieces, "host": hostPieces, "header": valuePieces}[field]
	isRegexp := random.IntN(4) == 0
	if isRegexp {
		own = regexpPieces
		pieces = append(pieces, pickOne(random, []piece{{"^", []string{""}}, {"~", anyTexts}}))
	}
	if field == "path" && random.IntN(8) > 0 {
		pieces = append(pieces, piece{"/", []string{"/"}})
	}
	for range 1 + random.IntN(5) {
		pieces = append(pieces, pickOne(random, pickOne(random, [][]piece{own, own, own, literalPieces, literalPieces, literalPieces, unusualPieces})))
	}
	if isRegexp && random.IntN(2) == 0 {
		pieces = append(pieces, piece{"$", []string{""}})
	}
	return pieces
}

// drawText returns a text that often matches the pattern, and otherwise nearly does.
func drawText(random *rand.Rand, pattern []piece) (text string) {
	for _, p := range pattern {
		text += pickOne(random, p.texts)
	}
	for random.IntN(5) < 2 {
		at := pickOne(random, []int{0, len(text), random.IntN(len(text) + 1)})
		if random.IntN(6) == 0 {
			text = text[:at] + text[min(at+1, len(text)):]
		} else {
			text = text[:at] + pickOne(random, noise) + text[at:]
		}
	}
	return text
}

// parseSelector parses a pattern as the match of a rule and as its exclusion. It returns nil for an invalid pattern.
func parseSelector(field, pattern string) *httpmatch.Selector {
	value := strconv.QuoteToASCII(pattern)
	if field == "header" {
		value = "{X-A: " + value + "}"
	}
	f := requestsParser{}
	n := f.decodeSingleDocument([]byte(field + ": " + value))
	if n == nil {
		return nil
	}
	match, _ := f.parseCondition(n, "match")
	except, _ := f.parseCondition(n, "except")
	if f.err() != nil {
		return nil
	}
	return &httpmatch.Selector{Match: match, Except: []httpmatch.Condition{except}}
}

// fillRequest resets r, so that it reuses its memory as in a server, and sets the parts that patterns see.
func fillRequest(r *httpmatch.Request, host, path string, lines []string) {
	r.Reset()
	r.RawHost, r.RawPath, r.Header = host, path, http.Header{"X-A": lines}
	r.Known = httpmatch.Host | httpmatch.URI
}

// verdict is what a selector says of a request.
type verdict struct {
	matches, excludes bool
	path              string
}

// compareWithOracle fails the test if httpmatch and the oracle disagree about r.
func compareWithOracle(t *testing.T, s *httpmatch.Selector, r *httpmatch.Request, o *oracle) verdict {
	got := verdict{s.Matches(r), s.Excludes(r), s.Path(r)}
	want := verdict{o.matches(&s.Match), o.excludes(&s.Except[0]), o.findPath(&s.Match)}
	if got != want {
		t.Fatalf("%+v\nhost %q, path %q, header %q: %+v, want %+v", s.Match, r.RawHost, r.RawPath, r.Header, got, want)
	}
	return got
}

var patternFields = []string{"host", "path", "header"}

// checkMatchesAgainstOracle compares at least the given number of requests, each with two patterns of every field.
func checkMatchesAgainstOracle(t *testing.T, seed uint64, requests int) {
	const requestsPerRuleSet = 20
	random := rand.New(rand.NewPCG(seed, 0))
	var r httpmatch.Request
	hits := map[string]int{}
	for range requests / requestsPerRuleSet {
		var selectors []*httpmatch.Selector
		patterns := map[string][][]piece{}
		for len(selectors) < 2*len(patternFields) {
			field := patternFields[len(selectors)%len(patternFields)]
			pieces, pattern := drawPattern(random, field), ""
			for _, p := range pieces {
				pattern += p.pattern
			}
			if s := parseSelector(field, pattern); s != nil {
				selectors = append(selectors, s)
				patterns[field] = append(patterns[field], pieces)
			}
		}
		draw := func(field string) string { return drawText(random, pickOne(random, patterns[field])) }
		for range requestsPerRuleSet {
			var lines []string
			for range pickOne(random, []int{0, 1, 1, 1, 1, 1, 2, 10}) {
				lines = append(lines, draw("header"))
			}
			fillRequest(&r, draw("host"), draw("path"), lines)
			o := newOracle(&r)
			for i, s := range selectors {
				v := compareWithOracle(t, s, &r, o)
				field := patternFields[i%len(patternFields)]
				if v.matches {
					hits[field+" matches"]++
				}
				if v.excludes {
					hits[field+" excludes"]++
				}
			}
		}
	}
	for _, field := range patternFields {
		matched, excluded := 100*hits[field+" matches"]/(2*requests), 100*hits[field+" excludes"]/(2*requests)
		summary := fmt.Sprintf("seed %d, %d requests: %d %% match a %s pattern, and %d %% are excluded", seed, requests, matched, field, excluded)
		t.Log(summary)
		if matched < 15 || excluded < 5 {
			t.Errorf("too few hits: %s", summary)
		}
	}
}

func TestMatchesAgreeWithOracle(t *testing.T) { checkMatchesAgainstOracle(t, 1, 3000) }

// FuzzMatchesAgreeWithOracle uses the text as the host, the path, and the lines of a header.
func FuzzMatchesAgreeWithOracle(f *testing.F) {
	for pattern, text := range map[string]string{
		"/v1/**/orders/{id}": "/v1/a%2Fb/../Orders/7/",
		"*Sk*bot":            "a, ſ\u212abot ;v=1\nb",
		"^/a/$":              "/a",
		"*\ufffd":            "\xc5,ſ",
		"k":                  "a,b,c,d,e,f,g,\xe2\x84,\u212a",
		".{tenant}.example":  "a.B.example.:80",
		`~(a|b/)?\d+$`:       "/b/77",
	} {
		f.Add(pattern, text)
	}
	f.Fuzz(func(t *testing.T, pattern, text string) {
		var r httpmatch.Request
		fillRequest(&r, text, text, strings.Split(text, "\n"))
		o := newOracle(&r)
		for _, field := range patternFields {
			if s := parseSelector(field, strings.ToValidUTF8(pattern, "")); s != nil {
				compareWithOracle(t, s, &r, o)
			}
		}
	})
}
