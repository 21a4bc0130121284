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
	commands := map[string]*cli.Command{}
	for _, c := range newProgram(new(serveOptions)).Commands {
		commands[c.Name] = c
	}
	page := cliPage{t: t, parts: map[string]string{}}
	var index strings.Builder
	for _, group := range commandGroups {
		fmt.Fprintf(&index, "\n- **%s:**", group.Title)
		for _, name := range group.Commands {
			fmt.Fprintf(&index, "\n  - `%s`: %s", name, page.summarizeCommand(commands[name]))
		}
	}
	page.setPart("index", index.String()+"\n")
	generate(t, "docs/reference/cli.md", page.parts)
}

// cliPage collects the generated parts of the page. The page is for finding a command, and leaves arguments
// and options to the help. Text that several commands share appears once, as a part of its own.
type cliPage struct {
	t     *testing.T
	parts map[string]string
}

// setPart fails the test if the commands that share a part disagree about its text.
func (p cliPage) setPart(name, text string) {
	text += "\n"
	if before, ok := p.parts[name]; ok && before != text {
		p.t.Errorf("the commands disagree about the part %s:\n%s\n%s", name, before, text)
	}
	p.parts[name] = text
}

var keyParagraph = regexp.MustCompile(`\nKEY can be NAME:CALLER\.(.+\n)+`)

// summarizeCommand returns the first paragraph of a command's help, and sets the parts that the help shares.
func (p cliPage) summarizeCommand(c *cli.Command) string {
	var help strings.Builder
	code := newProgram(new(serveOptions)).Run(&cli.Process{Args: []string{"help", c.Name}, Stdout: &help, Stderr: &help})
	if code != cli.ExitOK {
		p.t.Fatalf("stint help %s: exit code %d\n%s", c.Name, code, &help)
	}
	summary, _, _ := strings.Cut(help.String(), "\n\n")
	if keys := keyParagraph.FindString(help.String()); keys != "" {
		p.setPart("keys", markdown(keys))
	}
	return markdown(summary)
}

// helpMarkup matches what Markdown must treat specially: code, an option, and its own signs.
var helpMarkup = regexp.MustCompile("`[^`]*`|--[a-z][a-z-]*|[*<]")

func markdown(help string) string {
	return helpMarkup.ReplaceAllStringFunc(help, func(s string) string {
		switch s[0] {
		case '`':
			return s
		case '-':
			return "`" + s + "`"
		}
		return `\` + s
	})
}
