// Command stint is a rate limit server that speaks the Redis protocol, with the tools to work with it.
//
// Package server/embedded is the server. This package adds what belongs to a process: flags, signals and exit
// codes.
package main

import (
	"os"
	"slices"

	"github.com/stint-dev/stint/cmd/stint/internal/check"
	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/cmd/stint/internal/tools"
	"github.com/stint-dev/stint/server/operate"
)

func main() {
	setTimerSlack(func() bool { return newProgram(new(serveOptions)).Serves(os.Args[1:]) })
	p := &cli.Process{Args: os.Args[1:], Environ: os.Environ(), Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, Attended: cli.Attended()}
	os.Exit(newProgram(new(serveOptions)).Run(p))
}

// newProgram returns the program with all subcommands. The first subcommand runs the server, and parses its options
// into serve.
func newProgram(serve *serveOptions) *cli.Program {
	g := &cli.Program{
		About: about, Examples: examples, ServeNotes: serveNotes, Version: versionLine(),
		Groups:   commandGroups,
		Callable: operate.IsCommand,
		Ready:    func() error { return checkOpenFileLimit(openFileLimit(), 0, 0) },
	}
	server := cli.New("serve", "Run the server. This is what stint does without a command.", serve, func(p *cli.Process) (int, error) {
		serve.defaultMemory = !g.Commands[0].Given("max-memory")
		return serve.run(p, g.Misspelled(p.Environ))
	})
	g.Add(slices.Concat([]*cli.Command{server}, tools.Commands(g), []*cli.Command{tools.Recover()}, check.Commands(g, loadConfig))...)
	return g
}
