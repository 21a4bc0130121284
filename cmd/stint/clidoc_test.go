package main

import (
	"fmt"
	"regexp"
	"slices"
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
	var index, sections strings.Builder
	for _, group := range commandGroups {
		fmt.Fprintf(&index, "\n- **%s:**", group.Title)
		for _, name := range group.Commands {
			fmt.Fprintf(&index, "\n  [`%s`](#stint-%[1]s)", name)
			fmt.Fprintf(&sections, "\n### stint %s\n%s", name, page.renderCommand(commands[name]))
		}
	}
	page.setPart("index", index.String()+"\n")
	page.setPart("commands", sections.String())
	generate(t, "docs/reference/cli.md", page.parts)
}

// cliPage collects the generated parts of the page. Each command's help is complete, but the page has what several
// commands share only once, as a part of its own.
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

var (
	// usualExitCodes matches those that the top of the page gives for all commands.
	usualExitCodes = regexp.MustCompile(`\nExit code 0: done\. 1: not done(, and the error says why)?\. 2: the options are wrong\.\n`)
	keyParagraph   = regexp.MustCompile(`\nKEY can be NAME:CALLER\.(.+\n)+`)
)

// renderCommand returns what stands below the heading of a command.
func (p cliPage) renderCommand(c *cli.Command) string {
	var help strings.Builder
	code := newProgram(new(serveOptions)).Run(&cli.Process{Args: []string{"help", c.Name}, Stdout: &help, Stderr: &help})
	if code != cli.ExitOK {
		p.t.Fatalf("stint help %s: exit code %d\n%s", c.Name, code, &help)
	}
	if c.Name == "serve" {
		purpose, _, _ := strings.Cut(help.String(), "\n")
		return fmt.Sprintf("\n%s Its options are in [options.md](options.md).\n%s", purpose, helpParagraphs(serveSignals))
	}
	text, _, _ := strings.Cut(help.String(), "\nOptions:\n")
	section := helpParagraphs(usualExitCodes.ReplaceAllString(text, ""))
	if keys := keyParagraph.FindString(section); keys != "" {
		p.setPart("keys", keys)
		section = strings.Replace(section, keys, "", 1)
		section = strings.Replace(section, "- `KEY`:", "- [`KEY`](#addresses-networks-and-api-keys):", 1)
	}
	return section + p.renderOptions(c)
}

// optionSet is a set of options that several commands embed.
type optionSet struct {
	field string // what Option.Field contains
	part  string
	link  string
}

var optionSets = []optionSet{
	{field: "Operator.JSON", part: "json", link: "[`--json`](#json-output)"},
	{field: "Changing.", part: "revision", link: "the [revision options](#revision-options)"},
	{field: "Remote.", part: "connection", link: "the [connection options](#connection-options)"},
	{field: "Access.", part: "backup", link: "the [backup credentials](#backup-credentials)"},
}

// renderOptions returns a table of the command's own options, and links to the shared ones.
func (p cliPage) renderOptions(c *cli.Command) string {
	const header = "\n| option | meaning |\n| --- | --- |\n"
	var text string
	sharedRows := make([]string, len(optionSets))
	for _, o := range c.Options {
		set := slices.IndexFunc(optionSets, func(s optionSet) bool { return strings.Contains(o.Field, s.field) })
		if set < 0 {
			text += renderOptionRow(o)
		} else {
			sharedRows[set] += renderOptionRow(o)
		}
	}
	if text != "" {
		text = header + text
	}
	var links []string
	for i, set := range optionSets {
		if sharedRows[i] != "" {
			p.setPart(set.part, header+sharedRows[i])
			links = append(links, set.link)
		}
	}
	if len(links) == 0 {
		return text
	}
	list := strings.Join(links, " and ")
	return text + "\nIt takes " + strings.Replace(list, " and ", ", ", max(0, len(links)-2)) + ".\n"
}

func renderOptionRow(o *cli.Option) string {
	cell := strings.NewReplacer("|", `\|`).Replace
	help := markdown(o.Tag.Get("help"))
	if o.Default != "" {
		help += " Default: `" + o.Default + "`."
	}
	return fmt.Sprintf("| `%s` | %s |\n", cell(o.Usage()), cell(help))
}

var (
	helpArgument = regexp.MustCompile(`(?m)^  (\S.*)((?:\n {6}.*)+)`)
	exitCodes    = regexp.MustCompile(`\s+(Exit codes?[ :])`)
)

// maxExamples is how many of a command's examples the page shows.
const maxExamples = 2

// helpParagraphs turns help without its options into Markdown. The exit codes get a paragraph of their own.
func helpParagraphs(help string) string {
	var b strings.Builder
	for paragraph := range strings.SplitSeq(strings.TrimSpace(help), "\n\n") {
		if usage, ok := strings.CutPrefix(paragraph, "Usage: "); ok {
			fmt.Fprintf(&b, "\n```text\n%s\n```\n", usage)
		} else if examples, ok := strings.CutPrefix(paragraph, "Examples:\n  "); ok {
			lines := strings.Split(examples, "\n  ")
			fmt.Fprintf(&b, "\n```text\n%s\n```\n", strings.Join(lines[:min(len(lines), maxExamples)], "\n"))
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
