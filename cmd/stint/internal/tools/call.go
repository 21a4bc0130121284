package tools

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/cmd/stint/internal/render"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/operate"
	"github.com/stint-dev/stint/server/resp"
)

// exitDenied is the exit code of `stint call` when a limit denies the request, so that a
// script can say `stint call LIMIT … && work`.
const exitDenied = 3

// callCommand is `stint call COMMAND [ARGUMENT…]`.
type callCommand struct {
	Remote

	Command []string `arg:"" optional:"" name:"command [argument…]" help:"A command of docs/reference/commands.md and its arguments. Put options of stint before it. An argument that looks like one of them, such as --db, -db or --adr, needs -- before it. Any other -- after the command is an argument."`
}

// callExamples is shown in the help, and when no command is given.
const callExamples = `
Examples:
  stint call POLICY SET api 20 100/m      a burst of 20, then 100 a minute
  stint call LIMIT api alice              may alice go on?
  stint call --db 1 -- GET "$key"         after --, no word is an option
`

// Help returns the long description for --help.
func (*callCommand) Help() string {
	return "It prints the name of each field of the reply, and says what to do when a limit denies the request.\n\n" +
		"Exit code 0: the server replied. 1: it replied an error, or there was no reply. 2: the options\n" +
		"are wrong. 3: a limit denied the request, so that `stint call LIMIT api alice && work` runs work\n" +
		"only if the limit allows it.\n" + callExamples
}

// run sends the command and prints the reply. code is the exit code, whether or not err is nil.
func (c *callCommand) run(p *cli.Process) (code int, err error) {
	if len(c.Command) == 0 {
		fmt.Fprint(p.Stderr, "Usage: stint call [options] COMMAND [ARGUMENT…]\n"+callExamples+
			"\nstint call --help shows the options, docs/reference/commands.md all commands.\n")
		return cli.ExitUsage, nil
	}
	r, warnings, err := c.connectAndSend()
	var replyErr replyError
	var option cli.OptionError
	switch {
	case errors.As(err, &option):
		return cli.ExitUsage, err
	case errors.As(err, &replyErr):
		return cli.ExitFailure, errors.New(input.Printable(replyErr.withAdvice()))
	case err != nil:
		return cli.ExitFailure, err
	}
	for _, text := range warnings {
		fmt.Fprintln(p.Stderr, "warning:", input.Printable(text))
	}
	args := make([][]byte, len(c.Command))
	for i, arg := range c.Command {
		args[i] = []byte(arg)
	}
	_, err = fmt.Fprintln(p.Stdout, strings.Join(formatReplyLines(args, r), "\n"))
	if err != nil {
		return cli.ExitFailure, err
	}
	sentence, passes := interpretDecision(r, operate.LayoutOf(args, r).Fields)
	if sentence != "" {
		fmt.Fprintf(p.Stdout, "\n%s\n", sentence)
	}
	if !passes {
		return exitDenied, nil
	}
	return cli.ExitOK, nil
}

// formatReplyLines renders the reply to a command.
func formatReplyLines(args [][]byte, r resp.Reply) []string {
	layout := operate.LayoutOf(args, r)
	if layout.Multiline {
		return render.Report(r)
	}
	return render.Reply(r, layout.Fields, layout.Rows)
}

// connectAndSend connects and has the server run the command.
func (c *callCommand) connectAndSend() (r resp.Reply, warnings []string, err error) {
	q, err := c.connect()
	if err != nil {
		return r, nil, err
	}
	defer q.Conn.Close()
	// Switch to RESP3, which distinguishes maps from arrays.
	r, err = q.call("HELLO", "3")
	if err == nil {
		r, warnings, err = c.send(q)
		if errors.Is(err, errTimeout) {
			err = fmt.Errorf("no reply within %v: the command may or may not have run; raise --timeout to wait longer", input.FormatDuration(c.Timeout))
		}
	}
	if replyErr := replyError(""); err != nil && !errors.As(err, &replyErr) {
		err = fmt.Errorf("%s: %w", c.Addr[0], err)
	}
	return r, warnings, err
}

// send sends the command. The server replies only OK to POLICY SET, so the warnings for that command are computed
// on the client.
func (c *callCommand) send(q *respClient) (r resp.Reply, warnings []string, err error) {
	setsPolicy := len(c.Command) > 2 && strings.EqualFold(c.Command[0], "POLICY") && strings.EqualFold(c.Command[1], "SET")
	if !setsPolicy {
		r, err = q.call(c.Command...)
		return r, nil, err
	}
	r, warnings, err = operate.SetPolicy(context.Background(), q, c.Command)
	if r.Kind == '-' {
		err = replyError(r.Text)
	}
	return r, warnings, err
}

// interpretDecision reports whether a rate limit reply allows the request. sentence tells the caller what to do,
// and is empty if the request may proceed immediately. A reply that is not a decision counts as allowed.
func interpretDecision(r resp.Reply, fields []string) (sentence string, passes bool) {
	number := func(name string) int64 {
		i := slices.Index(fields, name)
		if i < 0 || i >= len(r.Items) {
			return 0
		}
		n, _ := strconv.ParseInt(r.Items[i].Text, 10, 64)
		return n
	}
	if len(fields) == 0 {
		return "", true
	}
	wait, denied := time.Duration(number("wait_ms"))*time.Millisecond, false
	switch fields[0] {
	case "allowed":
		// A check of cost 0 with ATMOST gets 0 units and no wait, which is not a denial.
		denied = number("allowed") == 0 && wait != 0
	case "status": // the reply of CHECK
		denied = number("status") != http.StatusOK
	case "limited":
		wait, denied = time.Duration(number("retry_after_s"))*time.Second, number("limited") == 1
	case "total": // the reply of BORROW
		if i := slices.Index(fields, "reason"); i < len(r.Items) && r.Items[i].Text == "lost" {
			return "lost: the key has no such loan, so drop its tokens and use a new id", false
		}
		denied = wait != 0
		if !denied && number("horizon_ms") == 0 {
			return "this key lends nothing: use LIMIT", false
		}
	}
	switch {
	case denied && wait < 0:
		return "denied: waiting will not help", false
	case denied:
		return "denied: try again in " + input.FormatDuration(wait), false
	case wait > 0:
		return "allowed: hold the request back for " + input.FormatDuration(wait), true
	}
	return "", true
}
