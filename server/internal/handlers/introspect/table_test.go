package introspect

import (
	"bytes"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/access/acl"
	"github.com/stint-dev/stint/server/internal/command"
)

// commands is the table of all commands.
var commands = NewTable(nil)

func TestEveryCommandIsDescribed(t *testing.T) {
	for _, c := range commands.All {
		if c.FullName() == "" || c.Name != strings.ToLower(c.Name) {
			t.Errorf("%q: the name must be in lower case", c.FullName())
		}
		if c.Summary == "" || strings.HasSuffix(c.Summary, ".") || c.Since == "" || !slices.Contains(commandGroups, c.Group) {
			t.Errorf("%s: summary %q, since %q, group %q: want a text without a full stop, a version, and one of commandGroups", c.FullName(), c.Summary, c.Since, c.Group)
		}
		n := 0
		for _, has := range []bool{c.Run != nil, c.Conn != nil, c.Sub != nil} {
			if has {
				n++
			}
		}
		if n != 1 && !(n == 2 && c.Conn != nil && c.Sub != nil) {
			t.Errorf("%s: what it does is not said once", c.FullName())
		}
		if c.Run != nil && c.Flags&(command.Write|command.ReadOnly) == 0 {
			t.Errorf("%s: a store command either writes or only reads", c.FullName())
		}
		if (c.Flags&command.Write != 0 && c.Flags&command.ReadOnly != 0) || (c.Flags&command.DenyOOM != 0 && c.Flags&command.Write == 0) {
			t.Errorf("%s: flags %v contradict each other", c.FullName(), c.Flags.Names())
		}
		if (c.FirstKey == 0) != (c.Step == 0) || (c.FirstKey == 0) != (c.LastKey == 0) {
			t.Errorf("%s: keys at %d, %d, %d", c.FullName(), c.FirstKey, c.LastKey, c.Step)
		}
	}
}

// An omitted trait could skip a key check, run a command on the wrong shard, or lose an audit line.
func TestEveryCommandDeclaresItsTraits(t *testing.T) {
	for _, c := range commands.All {
		require := func(needed, declared bool, trait, reason string) {
			if needed && !declared {
				t.Errorf("%s: its row needs Traits.%s, because %s", c.FullName(), trait, reason)
			}
		}
		scope := c.Traits.Scope
		hasScope := scope != command.KeyArguments
		hasRoute := c.Traits.Route != command.ByPosition
		scopeHasKeys := hasScope && scope != command.NoKeys && scope != command.FoundKeys && scope < command.OneChannel
		usesKeyspace := c.Flags&(command.Write|command.ReadOnly) != 0
		takesPolicy := strings.HasPrefix(c.Syntax, "policy ")
		routed := c.Store() && c.Name != "check" // the store sees a CHECK as a LIMITALL
		changesPolicies := c.Group == "policies" && c.Flags&command.Write != 0
		isAdmin := slices.Contains(acl.Categories(c), "@admin")

		require(hasKeys(c) || scopeHasKeys, c.Traits.Access != 0, "Access", "it has keys")
		require(usesKeyspace && !hasKeys(c), hasScope, "Scope", "it uses the keyspace without key positions")
		require(takesPolicy, hasScope, "Scope", "its keys are stored under a policy")
		require(c.Group == "messages" && c.Sub == nil && c.FullName() == c.Name, hasScope, "Scope", "it may name channels")
		require(routed && !hasKeys(c), hasRoute, "Route", "it runs on the store without key positions")
		require(routed && takesPolicy, hasRoute, "Route", "its keys are stored under a policy")
		require(changesPolicies, isAdmin, "Categories with @admin", "+@write must not allow a change of limits")
		require(c.Flags&command.Admin != 0 || changesPolicies, c.Traits.Audit != 0, "Audit", "it is administrative")
		require(c.Traits.AuditIf != nil, c.Traits.Audit == command.Audited, "Audit", "it has AuditIf")

		if access := c.Traits.Access; access != 0 && usesKeyspace {
			onlyReads := access == command.AccessRead || access == command.AccessMetadata
			if onlyReads != (c.Flags&command.ReadOnly != 0) {
				t.Errorf("%s: Traits.Access contradicts the flags %v", c.FullName(), c.Flags.Names())
			}
		}
	}
}

// The syntax is for people and the arity for the machine: they must say the
// same, and the first key must be what the syntax calls so.
func TestSyntaxAgreesWithArityAndKeys(t *testing.T) {
	for _, c := range commands.All {
		if c.Sub != nil {
			continue
		}
		least, open := 1, false
		if strings.Contains(c.FullName(), "|") {
			least = 2
		}
		words := least
		for i, part := range syntaxParts(c.Syntax) {
			if part == "key" && c.FirstKey == 0 && words == 1 {
				t.Errorf("%s: the syntax has a key, the row has none", c.FullName())
			}
			if i == c.FirstKey-words && part != "key" {
				t.Errorf("%s: argument %d is no key in %q", c.FullName(), i, c.Syntax)
			}
			fewest, most := wordsOf(part)
			open = open || most > fewest
			least += fewest
		}
		want := least
		if open {
			want = -least
		}
		if c.Name == "grant" { // without its ID it explains why it needs one
			want = -(least - 2)
		}
		if c.Arity != want {
			t.Errorf("%s %s: arity %d, the syntax says %d", c.FullName(), c.Syntax, c.Arity, want)
		}
	}
}

// wordsOf is the smallest number of words that a part of a syntax can be, and the largest.
func wordsOf(part string) (least, most int) {
	if part == "" {
		return 0, 0
	}
	if part[0] == '[' {
		return 0, math.MaxInt
	}
	least = math.MaxInt
	for choice := range strings.SplitSeq(strings.Trim(part, "<>"), " | ") {
		words, inner := 0, syntaxParts(choice)
		for _, word := range inner {
			if word[0] != '[' {
				words++
			}
		}
		least, most = min(least, words), max(most, len(inner))
	}
	return least, most
}

func TestFindIgnoresCase(t *testing.T) {
	for _, c := range commands.All {
		args := bytes.Split([]byte(c.FullName()), []byte("|"))
		for len(args) < c.Arity || len(args) < -c.Arity {
			args = append(args, []byte("x"))
		}
		if c.Sub != nil && !strings.Contains(c.FullName(), "|") && c.Conn == nil {
			continue
		}
		for _, change := range []func([]byte) []byte{bytes.ToLower, bytes.ToUpper, mixedCase} {
			for i := range strings.Count(c.FullName(), "|") + 1 {
				args[i] = change(args[i])
			}
			if got, line := commands.Find(args); got != c {
				t.Errorf("%q: found %v, %s", args, got, line)
			}
		}
		if commands.All[c.Index()] != c {
			t.Errorf("%s: its index is another's", c.FullName())
		}
	}
}

func TestFindRefuses(t *testing.T) {
	long := strings.Repeat("x", 300)
	cases := []struct {
		args []string
		line string
	}{
		{nil, "ERR empty command"},
		{[]string{""}, "ERR unknown command '', with args beginning with: "},
		{[]string{"nope", "a", "b"}, "ERR unknown command 'nope', with args beginning with: 'a' 'b' "},
		{[]string{"pin"}, "ERR unknown command 'pin', with args beginning with: "},
		{[]string{"pingg"}, "ERR unknown command 'pingg', with args beginning with: "},
		{[]string{"client|id"}, "ERR unknown command 'client|id', with args beginning with: "},
		{[]string{"a\r\n+OK\r\n", "b'\x00"}, `ERR unknown command 'a\r\n+OK\r\n', with args beginning with: 'b\'\x00' `},
		{[]string{long}, "ERR unknown command '" + long[:64] + "'..., with args beginning with: "},
		{[]string{"x", "1", "2", "3", "4", "5", "6", "7", "8", "9"}, "ERR unknown command 'x', with args beginning with: '1' '2' '3' '4' '5' '6' '7' '8' "},
		{[]string{"ECHO"}, "ERR wrong number of arguments for 'echo' command"},
		{[]string{"ECHO", "a", "b"}, "ERR wrong number of arguments for 'echo' command"},
		{[]string{"AUTH"}, "ERR wrong number of arguments for 'auth' command"},
		{[]string{"CLIENT"}, "ERR wrong number of arguments for 'client' command"},
		{[]string{"CLIENT", "ID", "x"}, "ERR wrong number of arguments for 'client|id' command"},
		{[]string{"CLIENT", "SETNAME"}, "ERR wrong number of arguments for 'client|setname' command"},
		{[]string{"CLIENT", "bad\n"}, `ERR unknown subcommand 'bad\n'. Try CLIENT HELP.`},
		{[]string{"RAFT", "LEADER", "x"}, "ERR wrong number of arguments for 'raft|leader' command: RAFT LEADER"},
		{[]string{"CONFIG", "SET", "a"}, "ERR wrong number of arguments for 'config|set' command"},
		{[]string{"COMMAND", "NOPE"}, "ERR unknown subcommand 'NOPE'. Try COMMAND HELP."},
	}
	for _, c := range cases {
		var args [][]byte
		for _, a := range c.args {
			args = append(args, []byte(a))
		}
		if cmd, line := commands.Find(args); cmd != nil || line != c.line {
			t.Errorf("%q: %v, %q, want %q", c.args, cmd, line, c.line)
		}
	}
}

func mixedCase(name []byte) []byte {
	out := bytes.ToLower(name)
	for i := 0; i < len(out); i += 2 {
		copy(out[i:], bytes.ToUpper(out[i:i+1]))
	}
	return out
}

// syntaxParts splits the syntax of a row at blanks that are not in brackets.
func syntaxParts(syntax string) (parts []string) {
	depth, start := 0, 0
	for i, r := range syntax {
		switch r {
		case '[', '<':
			depth++
		case ']', '>':
			depth--
		case ' ':
			if depth == 0 {
				parts = append(parts, syntax[start:i])
				start = i + 1
			}
		}
	}
	return append(parts, syntax[start:])
}

// commandGroups are the families of commands in the order of the documentation.
var commandGroups = []string{"limits", "policies", "strings", "hashes", "lists", "sets", "sorted sets", "scripts", "transactions", "messages", "keys", "connection", "server", "cluster"}
