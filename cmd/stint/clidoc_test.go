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
	page := cliPage{t: t, parts: map[string]string{}}
	var index strings.Builder
	for _, group := range commandGroups {
		fmt.Fprintf(&index, "\n- **%s:** `%s`", group.Title, strings.Join(group.Commands, "`, `"))
		for _, name := range group.Commands {
			page.setSharedParts(name)
		}
	}
	page.setPart("index", index.String()+"\n")
	generate(t, "docs/reference/cli.md", page.parts)
}

// cliPage collects the generated parts of the page. The page is for finding a command, and leaves descriptions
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

// setSharedParts sets the parts that a command's help shares with other commands.
func (p cliPage) setSharedParts(name string) {
	var help strings.Builder
	code := newProgram(new(serveOptions)).Run(&cli.Process{Args: []string{"help", name}, Stdout: &help, Stderr: &help})
	if code != cli.ExitOK {
		p.t.Fatalf("stint help %s: exit code %d\n%s", name, code, &help)
	}
	if keys := keyParagraph.FindString(help.String()); keys != "" {
		p.setPart("keys", markdown(keys))
	}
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
