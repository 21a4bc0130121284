package introspect

import (
	"regexp"
	"strings"
	"testing"
)

// describeArgs writes arguments so that a test can read them.
func describeArgs(args []argument) string {
	var parts []string
	for _, a := range args {
		text := a.name + ":" + a.kind
		if a.token != "" {
			text = a.token + "=" + text
		}
		if a.inner != nil {
			text = a.kind + "(" + describeArgs(a.inner) + ")"
		}
		if a.optional {
			text += "?"
		}
		if a.multiple {
			text += "*"
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, " ")
}

func TestParseSyntax(t *testing.T) {
	for _, c := range []struct{ syntax, want string }{
		{"", ""},
		{"key", "key:key"},
		{"key capacity rate [cost] [PEEK | FORCE | ATMOST]",
			"key:key capacity:string rate:string cost:string? oneof(PEEK=peek:pure-token FORCE=force:pure-token ATMOST=atmost:pure-token)?"},
		{"key [key ...]", "key:key*"},
		{"[key [key ...]]", "key:key?*"},
		{"ID id [id ...]", "ID=id:string*"},
		{"key BEFORE|AFTER pivot", "key:key oneof(BEFORE=before:pure-token AFTER=after:pure-token) pivot:string"},
		{"key [ID id] [key [ID id] ...]", "block(key:key ID=id:string?)*"},
		{"[section ...]", "section:string?*"},
		{"pattern [pattern ...]", "pattern:pattern*"},
		{"parameter value [parameter value ...]", "block(parameter:string value:string)*"},
		{"subcommand [argument ...]", "subcommand:string argument:string?*"},
		{"cursor [MATCH pattern] [COUNT count]", "cursor:string MATCH=pattern:pattern? COUNT=count:string?"},
		{"<ON | OFF> [OPTIN]", "oneof(ON=on:pure-token OFF=off:pure-token) OPTIN=optin:pure-token?"},
		{"[username] password", "username:string? password:string"},
		{"[protover [AUTH username password] [SETNAME clientname]]",
			"block(protover:string block(AUTH=username:string password:string)? SETNAME=clientname:string?)?"},
		{"[TIER name [limit] ... | TIERS none]", "oneof(block(TIER=name:string limit:string?)* TIERS=none:string)?"},
		{"<ns | REAL>", "oneof(ns:string REAL=real:pure-token)"},
		{"[FILTERBY <MODULE name | PATTERN pattern>]", "block(FILTERBY=filterby:pure-token oneof(MODULE=name:string PATTERN=pattern:pattern))?"},
	} {
		if got := describeArgs(parseSyntax(c.syntax)); got != c.want {
			t.Errorf("%s\n got %s\nwant %s", c.syntax, got, c.want)
		}
	}
}

func TestDocsHaveEveryWordOfTheSyntax(t *testing.T) {
	s, words := newServer(), regexp.MustCompile(`[\w:+-]+`)
	for _, c := range s.Commands.All {
		if c.Sub != nil {
			continue
		}
		docs := callFlat(t, s, newConn(s), "COMMAND", "DOCS", c.FullName())
		for _, word := range words.FindAllString(c.Syntax, -1) {
			want := " display_text " + word + " "
			if word == strings.ToUpper(word) {
				want = " token " + word + " "
			}
			if !strings.Contains(docs, want) || strings.Contains(docs, "token ...") {
				t.Errorf("%s: want%sin %s", c.Usage(), want, docs)
			}
		}
	}
}

func FuzzParseSyntax(f *testing.F) {
	for _, seed := range []string{"key [ID id] [key [ID id] ...]", "<A|B | c> [...]", "[<|", "]>"} {
		f.Add(seed)
	}
	f.Fuzz(func(_ *testing.T, syntax string) { argumentDocsReply(parseSyntax(syntax), true) })
}
