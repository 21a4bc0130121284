package introspect

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/command"
)

// ofRedis are the groups whose commands work as in Redis: their names are enough.
var ofRedis = []string{"strings", "hashes", "lists", "sets", "sorted sets", "keys", "scripts", "transactions", "messages", "connection"}

// documentation is docs/reference/commands.md.
func documentation(t *command.Table) string {
	var b strings.Builder
	b.WriteString("# Commands\n\n" +
		"Send them with any Redis client, or from a shell: `stint call LIMIT api alice`. [limits.md](limits.md#reply-fields) explains the replies.\n\n" +
		"`[a]` is optional, and `a | b` is a choice.\n")
	for _, group := range command.Groups {
		if slices.Contains(ofRedis, group) {
			continue
		}
		fmt.Fprintf(&b, "\n## %s\n\n", strings.ToUpper(group[:1])+group[1:])
		for _, c := range inGroup(t, group) {
			fmt.Fprintf(&b, "- `%s`: %s.\n", c.Usage(), c.Summary)
		}
	}
	b.WriteString("\n## Redis commands\n\n" +
		"They have the same arguments and replies as in Redis, with [few differences](redis.md#differences). `COMMAND DOCS SET` shows the arguments of `SET`.\n\n" +
		"| | |\n| --- | --- |\n")
	for _, group := range ofRedis {
		fmt.Fprintf(&b, "| %s |", group)
		for _, c := range inGroup(t, group) {
			fmt.Fprintf(&b, " `%s`", shown(c))
		}
		b.WriteString(" |\n")
	}
	return b.String()
}

// inGroup has the commands of a group: of a container, its subcommands without HELP.
func inGroup(t *command.Table, group string) (list []*command.Command) {
	for _, c := range t.All {
		if c.Group == group && c.Sub == nil && c.Name != "help" {
			list = append(list, c)
		}
	}
	return list
}

// shown is a command's name as people write it.
func shown(c *command.Command) string {
	return strings.ToUpper(strings.ReplaceAll(c.FullName(), "|", " "))
}

var update = flag.Bool("update", false, "write docs/reference/commands.md anew from the table")

const documented = "../../docs/reference/commands.md"

// The documentation is made from the table. When this fails, run
// go test ./server/introspect -run Documentation -update
func TestDocumentationIsUpToDate(t *testing.T) {
	want := documentation(commands)
	if *update {
		if err := os.WriteFile(documented, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(documented)
	if err != nil {
		t.Fatalf("%v: make it with go test ./server/introspect -run Documentation -update", err)
	}
	if string(got) != want {
		t.Errorf("%s is not what the table says: go test ./server/introspect -run Documentation -update", documented)
	}
	for _, c := range commands.All {
		if c.Sub == nil && c.Name != "help" && !strings.Contains(want, "`"+shown(c)) {
			t.Errorf("%s is not documented", c.FullName())
		}
	}
}
