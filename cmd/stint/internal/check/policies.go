package check

import (
	"fmt"
	"strings"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/server/rules"
)

// policiesCommand is `stint policies FILE`.
type policiesCommand struct {
	File string `arg:"" help:"File for --policies." example:"./policies.yaml"`
}

// run prints the policies in the syntax of POLICY SET. If the file is invalid, it prints one error per line.
func (c *policiesCommand) run(p *cli.Process) int {
	f, err := rules.ReadPolicies(c.File)
	if err != nil {
		fmt.Fprintln(p.Stderr, err)
		return cli.ExitFailure
	}
	for _, w := range f.Warnings {
		fmt.Fprintln(p.Stderr, "warning:", quoteIfUnprintable(w.String()))
	}
	for i := range f.All {
		fmt.Fprintf(p.Stdout, "%s %s\n", f.All[i].Name, strings.Join(f.All[i].Words(), " "))
	}
	return cli.ExitOK
}
