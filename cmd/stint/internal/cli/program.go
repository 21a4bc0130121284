// Package cli reads the command line, environment variables and the config file into structs, and generates the help
// from their tags.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"

	"golang.org/x/term"

	"github.com/stint-dev/stint/server/input"
)

// Exit codes.
const (
	ExitOK      = 0 // graceful shutdown, or the command succeeded
	ExitFailure = 1 // could not start, or failed while running
	ExitUsage   = 2 // an option, variable, file or argument is wrong, and nothing was started
)

// Process holds a command's arguments, environment and standard streams, so that tests can replace them.
type Process struct {
	Args    []string
	Environ []string
	Stdin   io.Reader
	Stdout  io.Writer
	Stderr  io.Writer

	Attended bool // the session is interactive, so a command may prompt the user
	// Dial, if not nil, replaces the system's dialer for the operator commands.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// Attended reports whether all three standard streams of this process are terminals.
func Attended() bool { return IsTerminal(os.Stdin) && IsTerminal(os.Stdout) && IsTerminal(os.Stderr) }

// IsTerminal reports whether a stream of a Process is a terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Lookup finds an environment variable.
func (p *Process) Lookup(name string) (string, bool) {
	for _, kv := range p.Environ {
		if k, v, ok := strings.Cut(kv, "="); ok && k == name {
			return v, true
		}
	}
	return "", false
}

// Fail writes err to stderr as one line and returns code.
func (p *Process) Fail(code int, err error) int {
	fmt.Fprintf(p.Stderr, "stint: %s\n", input.Printable(strings.ReplaceAll(err.Error(), "\n", " ")))
	return code
}

// Program is a set of commands. It can parse only one command line.
type Program struct {
	// Commands lists the subcommands. The first must be serve, the default command. Its options are the keys of the
	// config file.
	Commands []*Command
	Groups   []Group // the list in stint --help, which must name each command once

	About, Examples string // help text before and after the list of commands
	ServeNotes      string // help text after the options of the server
	Version         string // output of --version, including the newline

	Callable func(name string) bool // reports whether name is a server command that stint call can send
	Ready    func() error           // checks the process's resource limits; called before any command that has options
}

// Add sets g.Commands to the given commands, followed by the built-in "version" and "help".
func (g *Program) Add(commands ...*Command) {
	help := &helpCommand{program: g}
	g.Commands = append(commands,
		New("version", "Show the version.", &struct{}{}, func(p *Process) (int, error) {
			_, err := fmt.Fprint(p.Stdout, g.Version)
			return ExitOK, err
		}),
		New("help", "Show the commands, or the options of one.", help, help.run))
	for _, c := range g.Commands {
		c.program = g
	}
}

// findCommand returns the command with a name, or nil.
func (g *Program) findCommand(name string) *Command {
	if i := slices.IndexFunc(g.Commands, func(c *Command) bool { return c.Name == name }); i >= 0 {
		return g.Commands[i]
	}
	return nil
}

// selectCommand returns the command that a command line runs, and the rest of the line.
func (g *Program) selectCommand(args []string) (c *Command, line []string, named bool) {
	if len(args) > 0 {
		if c := g.findCommand(args[0]); c != nil {
			return c, args[1:], true
		}
	}
	return g.Commands[0], args, false
}

// Serves reports whether a command line runs the server. It reads no file. The Program must not be reused
// afterwards.
func (g *Program) Serves(args []string) bool {
	c, line, _ := g.selectCommand(args)
	return c == g.Commands[0] && c.parseCommandLine(line) == nil
}

// Run reads the command line, runs the command that it names and returns the exit code.
func (g *Program) Run(p *Process) int {
	c, line, named := g.selectCommand(p.Args)
	switch err := c.parseCommandLine(line); {
	case errors.Is(err, errHelp) && !named:
		fmt.Fprint(p.Stdout, g.overviewHelp())
		return ExitOK
	case errors.Is(err, errHelp):
		fmt.Fprint(p.Stdout, commandHelp(c))
		return ExitOK
	case errors.Is(err, errVersion):
		fmt.Fprint(p.Stdout, g.Version)
		return ExitOK
	case err != nil:
		return p.Fail(ExitUsage, err)
	}
	if len(c.Options) > 0 {
		if err := g.Ready(); err != nil {
			return p.Fail(c.failureCode(ExitFailure), err)
		}
	}
	if err := c.resolveOptions(p); err != nil {
		return p.Fail(ExitUsage, c.Explain(err))
	}
	code, err := c.run(p)
	if err != nil {
		return p.Fail(c.failureCode(code), c.Explain(err))
	}
	return code
}

// failureCode returns the exit code for a failure that usually has the given one.
func (c *Command) failureCode(usual int) int {
	if fields, ok := c.fields.(interface{ FailureCode(usual int) int }); ok {
		return fields.FailureCode(usual)
	}
	return usual
}
