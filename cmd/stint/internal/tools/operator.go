package tools

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/cmd/stint/internal/render"
	"github.com/stint-dev/stint/server"
	"github.com/stint-dev/stint/server/operate"
	"github.com/stint-dev/stint/server/resp"
)

// Operator has the options of the commands for operators: why and top, which ask, and those of override.go and
// grant.go, which change. Package operate has the answers, and package render writes them.
type Operator struct {
	JSON bool `name:"json" help:"Write one JSON object. Times are unix milliseconds."`

	Remote
}

// operation is one run of such a command.
type operation struct {
	render.Printer
	*respClient
	db      int           // that is selected
	timeout time.Duration // of each answer
	json    bool
	stderr  io.Writer
	process *cli.Process
}

// Do runs commands on the server: see operate.Server.
func (o *operation) Do(ctx context.Context, commands ...[]string) ([]resp.Reply, error) {
	if err := o.nc.SetDeadline(time.Now().Add(o.timeout)); err != nil {
		return nil, err
	}
	return o.respClient.Do(ctx, commands...)
}

// printJSONOrText writes v as JSON if that is wanted, else as text does.
func (o *operation) printJSONOrText(v any, text func()) error {
	if !o.json {
		text()
		return nil
	}
	b, err := json.MarshalIndent(v, "", "  ")
	if err == nil {
		_, err = fmt.Fprintln(o.W, render.PrintableJSON(b))
	}
	return err
}

// newOperatorCommand makes a subcommand whose exit code is failed without an answer. o is within fields.
func newOperatorCommand(name, help string, fields any, o *Operator, failureCode int, run func(*operation) (int, error)) (c *cli.Command) {
	c = cli.New(name, help, fields, func(p *cli.Process) (int, error) {
		// A pipe may take longer to end than the server keeps an idle connection.
		if reader, ok := fields.(interface{ readFiles(io.Reader) error }); ok {
			if err := reader.readFiles(p.Stdin); err != nil {
				return failureCode, err
			}
		}
		o.dial = p.Dial
		q, err := o.connect()
		if err == nil {
			defer q.nc.Close()
			var code int
			printer := render.Printer{W: p.Stdout, Zone: time.Local, Reach: formatConnectionFlags(c), Password: hasPasswordOnCommandLine(c)}
			code, err = run(&operation{printer, q, o.DB, o.Timeout, o.JSON, p.Stderr, p})
			if err == nil {
				return code, nil
			}
			err = rewordSidecarError(err)
		}
		var option cli.OptionError
		var replyErr replyError
		var operateErr operate.Error
		if errors.As(err, &operateErr) {
			replyErr = replyError(operateErr)
		}
		switch {
		case errors.As(err, &option):
			return cli.ExitUsage, err
		case replyErr != "" || errors.As(err, &replyErr):
			err = errors.New(render.Printable(replyErr.withAdvice()))
		case errors.Is(err, errTimeout):
			err = fmt.Errorf("%s has not responded within %v: --timeout waits longer", o.Addr[0], server.FormatDuration(o.Timeout))
		}
		return failureCode, err
	})
	return c
}

// formatConnectionFlags are the options of the command line that lead to the server, for commands to be shown. A password is not
// repeated.
func formatConnectionFlags(c *cli.Command) string {
	var b strings.Builder
	for _, o := range c.Options {
		if args := c.Typed(o.Name); args != nil && strings.Contains(o.Field, "Remote.") && o.Name != "requirepass" {
			b.WriteString(" " + args[0])
			if len(args) > 1 {
				shown, _ := withoutPassword(args[1])
				b.WriteString(" " + operate.Quote(shown))
			}
		}
	}
	return b.String()
}

// hasPasswordOnCommandLine reports whether the command line has a password, by itself or in a URL.
func hasPasswordOnCommandLine(c *cli.Command) bool {
	had := false
	if args := c.Typed("addr"); len(args) > 1 {
		_, had = withoutPassword(args[1])
	}
	return had || c.Typed("requirepass") != nil
}

// rewordSidecarError rewords the error of a sidecar, which names a command that the operator has not typed.
func rewordSidecarError(err error) error {
	reply, _ := errors.AsType[replyError](err)
	if operateErr, ok := errors.AsType[operate.Error](err); ok {
		reply = replyError(operateErr)
	}
	before, upstream, ok := strings.Cut(string(reply), " to its upstream ")
	if !ok || !strings.HasPrefix(before, "ERR this is a sidecar") {
		return err
	}
	return fmt.Errorf("this is a sidecar, which has no keys: give --addr of its upstream %s", upstream)
}
