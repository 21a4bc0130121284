package tools

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/cmd/stint/internal/render"
	"github.com/stint-dev/stint/server/health"
	"github.com/stint-dev/stint/server/input"
)

// Exit codes of stint status, for monitors and containers.
const (
	statusHealthy     = 0
	statusProblem     = 1 // the server responds, but has a problem
	statusUnreachable = 2 // the first address does not respond, or the flags are invalid
)

// statusCommand is `stint status`.
type statusCommand struct {
	Remote

	Alive bool          `help:"Exit code 0 as long as the server responds, even if it has a problem. For checks that restart it, because a restart solves none."`
	For   time.Duration `help:"Also measure decisions a second for this long, up to 1h. 0: do not." default:"0" placeholder:"DURATION"`
	JSON  bool          `name:"json" help:"Write one JSON object, with times in unix seconds, durations in seconds and sizes in bytes."`
}

// Help returns the long description for --help.
func (*statusCommand) Help() string {
	return "Exit code 0: healthy. 1: the server responds and has a problem. 2: it does not respond, or the options are wrong." + `

If the first of several addresses does not respond, the report is that of the next one that
does, and the exit code is still 2. --alive asks only the first.

Problems of the node: flushes fail or are far behind, more than 90 % of memory or clients are
used, the clock was set back, the TLS certificate or a node's Raft certificate expires within 14
days, or the server replies with an error.

Problems of the cluster: there is a second limiter, a shard is down or behind, a rebalance
stalls, or this node's shard was removed.

Problems of the configuration: a rule lacks its policy, a node's file is invalid, or a node's
files or users have differed from the others' for 5 minutes.

Problems of billing: usage has a gap, a file has dropped a history, histories will outgrow the
memory, or Envoy reports costs that are not charged.

The last minute's rejected logins on all nodes are noted by user, but are no problem.`
}

// Validate checks the command-line values after parsing.
func (c *statusCommand) Validate() error {
	if c.For > time.Hour {
		return cli.Invalid("for", fmt.Sprintf("%v is out of range: want up to 1h", input.FormatDuration(c.For)))
	}
	return c.Remote.Validate()
}

// run fetches and prints the server's status, and returns the exit code. Problems of the server are part of the
// report, and are not returned as errors.
func (c *statusCommand) run(p *cli.Process) (code int, err error) {
	c.dial = p.Dial
	if c.Alive { // another node's reply says nothing about the process that the check would restart
		c.Addr = c.Addr[:1]
	}
	r, skipped, err := c.fetchStatus(p.Stderr)
	if err != nil {
		return cli.ExitUsage, err
	}
	switch {
	case skipped, r.State == "unreachable":
		code = statusUnreachable
	case r.State == "problem" && !c.Alive:
		code = statusProblem
	}
	if c.JSON {
		enc := json.NewEncoder(p.Stdout)
		enc.SetIndent("", "  ")
		return code, enc.Encode(r)
	}
	_, err = io.WriteString(p.Stdout, r.Text())
	return code, err
}

// fetchStatus builds the report from the INFO of the first address that responds. With --for, it waits that long and
// takes a second sample. It returns an error only for an invalid option.
func (c *statusCommand) fetchStatus(stderr io.Writer) (r *render.Status, skipped bool, err error) {
	var (
		q     *respClient
		first string
		took  time.Duration
	)
	skipped, err = c.selectAddress(stderr, func(node *Remote) (err error) {
		begun := time.Now()
		q, err = node.connect()
		if err != nil {
			return err
		}
		first, err = q.callString("INFO")
		took = time.Since(begun)
		if err != nil {
			_ = q.Conn.Close()
		}
		return err
	})
	if wrong := cli.OptionError(nil); errors.As(err, &wrong) {
		return nil, false, err
	}
	if err != nil {
		return statusFromError(c.Addr[0], err), skipped, nil
	}
	defer q.Conn.Close()
	last := first
	if c.For > 0 {
		<-time.After(c.For)
		_ = q.Conn.SetDeadline(time.Now().Add(c.Timeout))
		last, err = q.callString("INFO")
	}
	if err != nil {
		return statusFromError(c.Addr[0], err), skipped, nil
	}
	r = render.NewStatus(c.Addr[0], health.Parse(last))
	r.AnswerSeconds = took.Seconds()
	if c.For > 0 {
		r.Measure(health.Parse(first), r.Info)
	}
	if !c.Alive { // a liveness probe must not wait for other nodes
		r.NoteRejectedLogins(c.fetchLogins(q))
	}
	return r, skipped, nil
}

// fetchLogins returns the section Logins of INFO. It is empty after an error, which must not change the verdict.
func (c *statusCommand) fetchLogins(q *respClient) health.Info {
	_ = q.Conn.SetDeadline(time.Now().Add(c.Timeout))
	text, _ := q.callString("INFO", "logins")
	return health.Parse(text)
}

// statusFromError returns the report for a server that is unreachable or has replied with an error.
func statusFromError(addr string, err error) *render.Status {
	if replyErr := replyError(""); errors.As(err, &replyErr) {
		r := &render.Status{Addr: addr}
		r.Problem("refused", "%s", replyErr.withAdvice())
		return r
	}
	return &render.Status{Addr: addr, State: "unreachable", Problems: []render.Note{{Name: "unreachable", Text: err.Error()}}}
}
