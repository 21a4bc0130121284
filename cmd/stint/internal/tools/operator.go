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
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/operate"
	"github.com/stint-dev/stint/server/resp"
)

// Operator holds the options shared by the operator commands, such as why, top, override and grant. Package operate
// computes their results, and package render prints them.
type Operator struct {
	JSON bool `name:"json" help:"Write one JSON object. Times are unix milliseconds."`

	Remote
}

// operation holds the connection and the output of one run of an operator command.
type operation struct {
	render.Printer
	*respClient
	db      int           // the selected database
	timeout time.Duration // max wait for each reply
	json    bool
	stderr  io.Writer
	process *cli.Process
	named   bool // the connection has been given its client name
}

// Do runs commands on the server: see operate.Server.
func (o *operation) Do(ctx context.Context, commands ...[]string) ([]resp.Reply, error) {
	if err := o.Conn.SetDeadline(time.Now().Add(o.timeout)); err != nil {
		return nil, err
	}
	if o.named {
		return o.respClient.Do(ctx, commands...)
	}
	// The name keeps what the operator has typed out of the server's logs. Unlike CLIENT SETNAME, HELLO needs no
	// permission. It fails only without a login, and then the other commands report that.
	o.named = true
	setName := []string{"HELLO", "2", "SETNAME", operate.ClientName}
	replies, err := o.respClient.Do(ctx, append([][]string{setName}, commands...)...)
	if err != nil {
		return nil, err
	}
	return replies[1:], nil
}

// printJSONOrText prints v as JSON if --json was given, and otherwise calls text.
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

// newOperatorCommand creates a subcommand that connects to the server and calls run. It exits with failureCode on
// any error other than an invalid option. fields is the command's options struct, and o must point to the Operator
// inside it.
func newOperatorCommand(name, help string, fields any, o *Operator, failureCode int, run func(*operation) (int, error)) (c *cli.Command) {
	c = cli.New(name, help, fields, func(p *cli.Process) (int, error) {
		// Read the files before connecting, because reading a pipe may outlast the server's idle timeout.
		if reader, ok := fields.(interface{ readFiles(io.Reader) error }); ok {
			if err := reader.readFiles(p.Stdin); err != nil {
				return failureCode, err
			}
		}
		o.dial = p.Dial
		q, err := o.connectToResponding(p.Stderr)
		if err == nil {
			defer q.Conn.Close()
			var code int
			printer := render.Printer{W: p.Stdout, Zone: time.Local, Reach: formatConnectionFlags(c), Password: hasPasswordOnCommandLine(c)}
			code, err = run(&operation{Printer: printer, respClient: q, db: o.DB, timeout: o.Timeout, json: o.JSON, stderr: p.Stderr, process: p})
			if err == nil {
				return code, nil
			}
			err = rewordSidecarError(err)
		}
		var option cli.OptionError
		var replyErr replyError
		if operateErr, ok := errors.AsType[operate.Error](err); ok {
			replyErr = replyError(operateErr.Error())
		}
		switch {
		case errors.As(err, &option):
			return cli.ExitUsage, err
		case replyErr != "" || errors.As(err, &replyErr):
			err = errors.New(input.Printable(replyErr.withAdvice()))
		case errors.Is(err, errTimeout):
			err = fmt.Errorf("%s has not responded within %v: raise --timeout to wait longer", o.Addr[0], input.FormatDuration(o.Timeout))
		}
		return failureCode, err
	})
	o.command = c
	return c
}

// formatConnectionFlags returns the connection flags from the command line, without any password, for use in
// suggested commands.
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

// rewordSidecarError replaces a sidecar's rejection with advice to connect to its upstream. The original error is
// confusing, because it names a server command that the operator never typed.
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
