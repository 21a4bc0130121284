// Command stint is a rate limit server that speaks the Redis protocol, with the tools to work with it.
//
// This package reads the options, and starts and stops the packages engine, persist, cluster and server, which do the
// work.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	_ "time/tzdata" // for calendar windows, on machines without time zones

	"github.com/stint-dev/stint/cmd/stint/internal/render"
)

// Exit codes.
const (
	exitOK      = 0 // stopped in order, or the command did what it should
	exitFailure = 1 // could not start, or failed while running
	exitUsage   = 2 // an option, variable, file or argument is wrong, and nothing was started
)

// subcommands returns all subcommands. The first one runs if the command line names none.
func subcommands() []*subcommand {
	var (
		serve    Config
		why      whyCommand
		top      topCommand
		unblock  unblockCommand
		block    blockCommand
		override overrideCommand
		call     callCommand
		status   statusCommand
		backup   backupCommand
		restore  restoreCommand
		inspect  inspectCommand
		check    checkCommand
		policies policiesCommand
		help     helpCommand
	)
	tool := func(run func(io.Writer) error) func(*process) (int, error) {
		return func(p *process) (int, error) {
			if err := run(p.stdout); err != nil {
				return exitFailure, err
			}
			return exitOK, nil
		}
	}
	return []*subcommand{
		newSubcommand("serve", "Run the server. This is what stint does without a command.", &serve, serve.run),
		newSubcommand("status", "Check a running server; the exit code is for scripts.", &status, status.run),
		operatorCommand("why", "Say whether a key is refused, why and until when.", &why, &why.Operator, whyUnanswered, why.run),
		operatorCommand("top", "Show the keys that are refused most, and the busiest.", &top, &top.Operator, exitFailure, top.run),
		operatorCommand("unblock", "Let a refused key pass again.", &unblock, &unblock.Operator, exitFailure, unblock.run),
		operatorCommand("block", "Refuse every request of a key.", &block, &block.Operator, exitFailure, block.run),
		operatorCommand("override", "Give one key another limit, or list such exceptions.", &override, &override.Operator, exitFailure, override.run),
		newSubcommand("call", "Send a command and show the reply.", &call, call.run),
		newSubcommand("backup", "Copy the state of a server to FILE and verify the copy.", &backup, tool(backup.run)),
		newSubcommand("restore", "Turn a backup FILE into the state folder of a new server.", &restore, tool(restore.run)),
		newSubcommand("inspect", "Show what is in a state file or a backup.", &inspect, tool(inspect.run)),
		newSubcommand("check", "Validate files, and show the rules and keys that a request would hit.", &check, check.run),
		newSubcommand("policies", "Check a policies FILE, and show its policies.", &policies, func(p *process) (int, error) { return policies.run(p), nil }),
		newSubcommand("version", "Show the version.", &struct{}{}, func(p *process) (int, error) {
			_, err := fmt.Fprint(p.stdout, versionLine())
			return exitOK, err
		}),
		newSubcommand("help", "Show the commands, or the options of one.", &help, help.run),
	}
}

// find returns the subcommand with a name, or nil.
func find(all []*subcommand, name string) *subcommand {
	if i := slices.IndexFunc(all, func(c *subcommand) bool { return c.name == name }); i >= 0 {
		return all[i]
	}
	return nil
}

// process has what a run sees of the outside world. Tests replace it.
type process struct {
	args    []string
	environ []string
	stdout  io.Writer
	stderr  io.Writer
}

// lookup finds an environment variable.
func (p *process) lookup(name string) (string, bool) {
	for _, kv := range p.environ {
		if k, v, ok := strings.Cut(kv, "="); ok && k == name {
			return v, true
		}
	}
	return "", false
}

// fail writes err to stderr as one line and returns code.
func (p *process) fail(code int, err error) int {
	fmt.Fprintf(p.stderr, "stint: %s\n", render.Printable(strings.ReplaceAll(err.Error(), "\n", " ")))
	return code
}

func main() {
	os.Exit(run(&process{os.Args[1:], os.Environ(), os.Stdout, os.Stderr}))
}

// run reads the command line and runs the subcommand that it names.
func run(p *process) int {
	all, line := subcommands(), p.args
	c, named := all[0], false
	if len(line) > 0 {
		if other := find(all, line[0]); other != nil {
			c, line, named = other, line[1:], true
		}
	}
	switch err := c.read(line); {
	case errors.Is(err, errHelp) && !named:
		fmt.Fprint(p.stdout, overview())
		return exitOK
	case errors.Is(err, errHelp):
		fmt.Fprint(p.stdout, helpOf(c))
		return exitOK
	case errors.Is(err, errVersion):
		fmt.Fprint(p.stdout, versionLine())
		return exitOK
	case err != nil:
		return p.fail(exitUsage, err)
	}
	if len(c.options) > 0 { // the others need only a few
		if err := enoughFiles(openFiles(), 0, 0); err != nil {
			return p.fail(exitFailure, err)
		}
	}
	if err := c.fill(p); err != nil {
		return p.fail(exitUsage, c.explain(err))
	}
	code, err := c.run(p)
	if err != nil {
		return p.fail(code, c.explain(err))
	}
	return code
}
