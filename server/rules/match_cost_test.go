package rules

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/httpmatch"
	"github.com/stint-dev/stint/server/internal/revision"
)

// costlyRequest is a request that is written to be slow with 100 rules. In rule, # is the rule's number.
type costlyRequest struct {
	name, rule string
	text       string // the host, the path, or the lines of User-Agent
}

// fillTo4000 repeats text up to 4,000 bytes. Each # becomes the next number below 100.
func fillTo4000(text string) string {
	var b strings.Builder
	for i := 0; b.Len() < 4000; i++ {
		b.WriteString(strings.ReplaceAll(text, "#", fmt.Sprint(i%100)))
	}
	return b.String()[:4000]
}

const (
	agentRule  = "match: {header: {User-Agent: '*some#bot*'}}"
	ordersRule = "match: {path: '/v1/**/orders#'}"
)

var costlyRequests = []costlyRequest{
	{"short path", "match: {path: '/v1/orgs/{org}/orders#/{id}'}", "/v1/orgs/acme/invoices/1234567"},
	{"commas", agentRule, fillTo4000(",")},
	{"semicolons", agentRule, fillTo4000(";")},
	{"elements", agentRule, fillTo4000("s;,o;,")},
	{"elements, literal", "match: {header: {User-Agent: some#bot}}", fillTo4000("s;,o;,")},
	{"lines", agentRule, fillTo4000("s\no\n")},
	{"upper case", agentRule, fillTo4000("SOME#BO")},
	{"non-ASCII", agentRule, fillTo4000("ſ\u212aÉ")},
	{"invalid UTF-8", agentRule, fillTo4000("\xff")},
	{"near misses", agentRule, fillTo4000("some#bo,")},
	{"excluded header", "except: {header: {User-Agent: '*some#bot*'}}", fillTo4000("SOME#BOT")},
	{"path", ordersRule, "/v1" + fillTo4000("/orders#") + "/x"},
	{"path, four interpretations", ordersRule, "/v1/%2e/A%2fb" + fillTo4000("/orders#") + "/x"},
	{"path, four interpretations, invalid UTF-8", ordersRule, "/v1/%2e/A%2fb/" + fillTo4000("\xff")},
	{"path, non-ASCII", ordersRule, "/v1/" + fillTo4000("É")},
	{"excluded path", "except: {path: '/v1/**/orders#'}", "/v1/%20" + fillTo4000("/orders#") + "/x"},
	{"host", "match: {host: '.{tenant}.shop#.example'}", fillTo4000("A.shop#.example.") + "x"},
	{"excluded host", "except: {host: '.{tenant}.shop#.example'}", fillTo4000("A.shop#.example.") + "x"},
}

// newMatcher returns a function that compares the request with all rules, as a check does.
func (c costlyRequest) newMatcher(t testing.TB) (match func()) {
	text := "rules:\n"
	for i := range 100 {
		text += strings.ReplaceAll("- {policy: p#, "+c.rule+"}\n", "#", fmt.Sprint(i))
	}
	all, err := parseRequests("f", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	var r httpmatch.Request
	header := http.Header{"User-Agent": strings.Split(c.text, "\n")}
	return func() {
		r.Reset()
		r.RawHost, r.RawPath, r.Header, r.Known = c.text, c.text, header, httpmatch.Host|httpmatch.URI
		for i := range all {
			if s := &all[i].Selector; s.Matches(&r) {
				s.Excludes(&r)
			}
		}
	}
}

// Each expression is replaced after parsing by one that matches nothing, so only its wildcard can match.
func TestWildcardsNeedNoRegexp(t *testing.T) {
	never := regexp.MustCompile(`a^`)
	for _, c := range []struct{ field, pattern, text string }{
		{"path", "/v1/{org}/orders/:id", "/v1/a/orders/7"},
		{"path", "/v1/**/orders", "/v1/orders"},
		{"path", "/a/{b?}/{from}-{to}.json/*", "/a/b-c.json/d"},
		{"path", "/{login,signup}/{rest+}", "/login/a/b"},
		{"header", "*some*bot*", "a somebot/1"},
		{"host", ".{tenant}.example, b.example", "a.b.example"},
	} {
		s := parseSelector(c.field, c.pattern)
		for _, condition := range []httpmatch.Condition{s.Match, s.Except[0]} {
			switch c.field {
			case "path":
				condition.Paths[0].Regexp = never
			case "header":
				condition.Headers[0].Values[0].Regexp = never
			case "host":
				condition.Hosts[0].Regexp = never
			}
		}
		var r httpmatch.Request
		fillRequest(&r, c.text, c.text, []string{c.text})
		if !s.Matches(&r) || !s.Excludes(&r) {
			t.Errorf("the %s %s needs its regular expression", c.field, c.pattern)
		}
	}
}

func TestCostlyRequestsDoNotAllocate(t *testing.T) {
	for _, c := range costlyRequests {
		if n := testing.AllocsPerRun(1, c.newMatcher(t)); n > 0 {
			t.Errorf("%s: %v allocations", c.name, n)
		}
	}
}

func BenchmarkCostlyRequests(b *testing.B) {
	for _, c := range costlyRequests {
		b.Run(c.name, func(b *testing.B) {
			match := c.newMatcher(b)
			for b.Loop() {
				match()
			}
		})
	}
}

// BenchmarkEnvoyWildcards looks up a value of 4,000 bytes among 100 wildcard descriptors.
func BenchmarkEnvoyWildcards(b *testing.B) {
	for _, c := range []costlyRequest{
		{"short value", "key: agent, value: '*some#bot*'", "curl/8.14.1"},
		{"near misses", "key: agent, value: '*some#bot*'", fillTo4000("some#bo")},
		{"first letters", "key: agent, value: '*some#bot*'", fillTo4000("s")},
		{"wildcard in the key", "key: 'agent_some#*'", fillTo4000("s")},
	} {
		b.Run(c.name, func(b *testing.B) {
			text := envoyHead
			for i := range 100 {
				text += strings.ReplaceAll("- {"+c.rule+", policy: p}\n", "#", fmt.Sprint(i))
			}
			e, _, err := decodeEnvoy([]revision.File{{Name: "f.yaml", Text: []byte(text)}}, nil, nil)
			if err != nil {
				b.Fatal(err)
			}
			entries := []EnvoyEntry{{Key: []byte("agent"), Value: []byte(c.text)}}
			for b.Loop() {
				e.Find([]byte("d"), entries)
			}
		})
	}
}
