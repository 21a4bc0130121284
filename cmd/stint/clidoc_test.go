package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
)

// TestCLIDocumentIsCurrent holds docs/reference/cli.md to the help of the subcommands. With -update it writes it.
func TestCLIDocumentIsCurrent(t *testing.T) {
	var index, connection, sections strings.Builder
	index.WriteString("\n| command | purpose |\n| --- | --- |\n")
	for _, c := range program(new(serveOptions)).Commands {
		var help strings.Builder
		if code := program(new(serveOptions)).Run(&cli.Process{Args: []string{"help", c.Name}, Stdout: &help, Stderr: &help}); code != cli.ExitOK {
			t.Fatalf("stint help %s: exit code %d\n%s", c.Name, code, &help)
		}
		purpose, _, _ := strings.Cut(help.String(), "\n")
		fmt.Fprintf(&index, "| [`stint %s`](#stint-%[1]s) | %s |\n", c.Name, markdown(purpose))
		fmt.Fprintf(&sections, "\n### stint %s\n", c.Name)
		if c.Name == "serve" {
			_, notes, _ := strings.Cut(help.String(), "\nExamples:\n")
			fmt.Fprintf(&sections, "\n%s Its options are in [options.md](options.md).\n%s", purpose, helpParagraphs("Examples:\n"+notes))
			continue
		}
		text, _, _ := strings.Cut(help.String(), "\nOptions:\n")
		sections.WriteString(helpParagraphs(text))
		own, shared := optionRows(c)
		if own != "" {
			sections.WriteString(optionHeader + own)
		}
		if shared != "" {
			sections.WriteString("\nIt takes the [connection options](#connection-options).\n")
			if connection.Len() == 0 {
				connection.WriteString(optionHeader + shared)
			} else if connection.String() != optionHeader+shared {
				t.Errorf("stint %s has other connection options than the commands before it", c.Name)
			}
		}
	}
	generate(t, "docs/reference/cli.md", map[string]string{"index": index.String() + "\n", "connection": connection.String() + "\n", "commands": sections.String() + "\n"})
}

const optionHeader = "\n| option | meaning |\n| --- | --- |\n"

// optionRows returns table rows for the command's own options, and for those of tools.Remote.
func optionRows(c *cli.Command) (own, shared string) {
	cell := strings.NewReplacer("|", `\|`).Replace
	for _, o := range c.Options {
		help := markdown(o.Tag.Get("help"))
		if o.Default != "" {
			help += " Default: `" + o.Default + "`."
		}
		if row := fmt.Sprintf("| `%s` | %s |\n", cell(o.Usage()), cell(help)); strings.Contains(o.Field, "Remote.") {
			shared += row
		} else {
			own += row
		}
	}
	return own, shared
}

var (
	helpArgument = regexp.MustCompile(`(?m)^  (\S.*)((?:\n {6}.*)+)`)
	exitCodes    = regexp.MustCompile(`\s+(Exit codes?[ :])`)
)

// helpParagraphs turns help without its options into Markdown. The exit codes get a paragraph of their own.
func helpParagraphs(help string) string {
	var b strings.Builder
	for paragraph := range strings.SplitSeq(strings.TrimSpace(help), "\n\n") {
		if usage, ok := strings.CutPrefix(paragraph, "Usage: "); ok {
			fmt.Fprintf(&b, "\n```text\n%s\n```\n", usage)
		} else if examples, ok := strings.CutPrefix(paragraph, "Examples:\n  "); ok {
			fmt.Fprintf(&b, "\n```text\n%s\n```\n", strings.ReplaceAll(examples, "\n  ", "\n"))
		} else if strings.HasPrefix(paragraph, "Arguments:\n") {
			b.WriteString("\n")
			for _, m := range helpArgument.FindAllStringSubmatch(paragraph, -1) {
				fmt.Fprintf(&b, "- `%s`: %s\n", m[1], markdown(strings.Join(strings.Fields(m[2]), " ")))
			}
		} else {
			fmt.Fprintf(&b, "\n%s\n", exitCodes.ReplaceAllString(markdown(paragraph), "\n\n$1"))
		}
	}
	return b.String()
}

// helpMarkup matches what Markdown must treat specially: code, a page of the manual, an option, and its own signs.
var helpMarkup = regexp.MustCompile("`[^`]*`|docs/[a-z/-]+\\.md|--[a-z][a-z-]*|[*<]")

func markdown(help string) string {
	return helpMarkup.ReplaceAllStringFunc(help, func(s string) string {
		switch s[0] {
		case '`':
			return s
		case 'd':
			return fmt.Sprintf("[%s](%s)", s, strings.Replace(s, "docs", "..", 1))
		case '-':
			return "`" + s + "`"
		}
		return `\` + s
	})
}
