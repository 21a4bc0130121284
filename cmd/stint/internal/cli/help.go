package cli

import (
	"fmt"
	"strings"
)

// helpWidth is the column at which help text is wrapped.
const helpWidth = 96

// helpCommand is `stint help [COMMAND]`.
type helpCommand struct {
	Command string `arg:"" optional:"" help:"Command to explain."`

	program *Program
}

func (h *helpCommand) run(p *Process) (code int, err error) {
	if h.Command == "" {
		_, err = fmt.Fprint(p.Stdout, h.program.overviewHelp())
		return ExitOK, err
	}
	c := h.program.findCommand(h.Command)
	if c == nil {
		return ExitUsage, fmt.Errorf("there is no command %q%s; see stint --help", h.Command, h.program.suggestCommand(h.Command))
	}
	_, err = fmt.Fprint(p.Stdout, commandHelp(c))
	return ExitOK, err
}

// Group is a titled list of related commands in the help.
type Group struct {
	Title    string
	Commands []string
}

// overviewHelp returns the text of stint --help.
func (g *Program) overviewHelp() string {
	var b strings.Builder
	b.WriteString(g.About)
	for _, group := range g.Groups {
		fmt.Fprintf(&b, "\n%s:\n", group.Title)
		for _, name := range group.Commands {
			fmt.Fprintf(&b, "  %-9s %s\n", name, g.findCommand(name).help)
		}
	}
	fmt.Fprintf(&b, "\n%s", g.Examples)
	return b.String()
}

// commandHelp returns the help of a subcommand.
func commandHelp(c *Command) string {
	var b strings.Builder
	if c.Name == "serve" {
		writeServerHelp(&b, c)
	} else {
		writeSubcommandHelp(&b, c)
	}
	return b.String()
}

func writeServerHelp(b *strings.Builder, serve *Command) {
	fmt.Fprintf(b, "%s\n\nUsage: stint [options]\n", serve.help)
	group := ""
	for _, o := range serve.Options {
		if g := o.Tag.Get("group"); g != group {
			group = g
			fmt.Fprintf(b, "\n%s:\n", group)
		}
		writeOptionHelp(b, o)
	}
	fmt.Fprintf(b, "\n%s", serve.program.ServeNotes)
}

func writeSubcommandHelp(b *strings.Builder, c *Command) {
	usage := c.usage() + " [options]"
	if len(c.args) > 0 && c.args[0].isList() { // options must come first
		usage = strings.Replace(c.usage(), " ", " [options] ", 1)
	}
	fmt.Fprintf(b, "%s\n\nUsage: stint %s\n", c.help, usage)
	if more, ok := c.fields.(interface{ Help() string }); ok {
		about, examples, _ := strings.Cut(more.Help(), "\n")
		fmt.Fprintf(b, "\n%s%s", wrapText(about, ""), examples)
	}
	if len(c.args) > 0 {
		fmt.Fprint(b, "\nArguments:\n")
		for _, arg := range c.args {
			fmt.Fprintf(b, "  %s\n%s", strings.ToUpper(arg.Name), wrapText(arg.Tag.Get("help"), "      "))
		}
	}
	if len(c.Options) > 0 {
		fmt.Fprint(b, "\nOptions:\n")
		for _, o := range c.Options {
			writeOptionHelp(b, o)
		}
	}
}

// usage returns the name and arguments of a subcommand, such as "backup FILE". An optional argument is in brackets,
// unless it is a list.
func (c *Command) usage() string {
	args := []string{c.Name}
	for _, arg := range c.args {
		word := strings.ToUpper(arg.Name)
		if arg.hasTag("optional") && !arg.isList() {
			word = "[" + word + "]"
		}
		args = append(args, word)
	}
	return strings.Join(args, " ")
}

func writeOptionHelp(b *strings.Builder, o *Option) {
	text := o.Tag.Get("help")
	if def := o.Default; def != "" {
		text += " Default: " + def + "."
	}
	fmt.Fprintf(b, "  %s\n%s", o.Usage(), wrapText(text, "      "))
}

// Usage returns an option with a placeholder for its value, such as "--dir DIR".
func (o *Option) Usage() string {
	if o.IsSwitch() {
		return "--" + o.Name
	}
	return "--" + o.Name + " " + o.Tag.Get("placeholder")
}

// wrapText breaks text into lines of at most helpWidth columns, each indented.
func wrapText(text, indent string) string {
	var b strings.Builder
	line := indent
	for word := range strings.FieldsSeq(text) {
		if len(line)+1+len(word) > helpWidth && line != indent {
			b.WriteString(line + "\n")
			line = indent
		}
		if line != indent {
			line += " "
		}
		line += word
	}
	b.WriteString(line + "\n")
	return b.String()
}
