package tools

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/user"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/cmd/stint/internal/render"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/resp"
)

// applyCommand is `stint apply FILE…`.
type applyCommand struct {
	Files []string `arg:"" optional:"" mixed:"" stdin:"" help:"Files of policies, rules or Envoy rules, or directories of Envoy files; - is the standard input. The content tells the kind."`

	Remove []string `help:"Drop the document of a kind: policies, rules or envoy-rules." placeholder:"KIND,…"`
	Changing
	Operator

	program *cli.Program
	documents
}

// Changing holds the options shared by the commands that create a revision.
type Changing struct {
	DryRun     bool   `help:"Show the difference and its consequences, and change nothing."`
	Yes        bool   `help:"Skip the confirmation, although the change drops a policy, ends a limit, lowers a calendar quota or resets counters."`
	IfRevision *int64 `help:"Fail unless this revision is in force; 0: unless there is none." placeholder:"N"`
	Author     string `help:"Who makes the change. The history shows it after the ACL user. Default: user@host." placeholder:"NAME"`
}

// Help returns the long description for --help.
func (*applyCommand) Help() string {
	return "A configuration has three kinds of documents: policies, rules and Envoy rules. Each kind that you give is replaced, and the others " +
		"stay as they are. Several files of policies are joined, so give all of them each time. --addr is any node of any shard." + `

The command shows the difference to the current revision, and fails if somebody else changes
that revision meanwhile. It returns when every reachable node enforces the new one.

Exit code 0: done, or there is nothing to do. 1: not done. 2: the options are wrong.

Examples:
  stint apply policies.yaml rules.yaml     both take effect in one step
  stint apply search.yaml billing.yaml     the policies of two teams
  stint apply --dry-run policies.yaml      only show what would change
  stint apply --yes ./ratelimit            a directory of Envoy files, without a confirmation
  stint apply --remove rules               drop the request rules
`
}

// Validate checks the command-line values after parsing.
func (c *applyCommand) Validate() error {
	if len(c.Files)+len(c.Remove) == 0 {
		return errors.New("apply wants a FILE or --remove KIND: stint apply policies.yaml")
	}
	for _, kind := range c.Remove {
		if err := checkKind("remove", kind); err != nil {
			return err
		}
	}
	return c.Remote.Validate()
}

func (c *applyCommand) readFiles(stdin io.Reader) error {
	return c.readPaths(c.Files, stdin, c.program.ConfigKeys())
}

func (c *applyCommand) run(o *operation) (int, error) {
	args, err := c.buildApplyArgs(o.stderr)
	if err != nil {
		return 0, err
	}
	for _, kind := range c.Remove {
		args = append(args, "REMOVE", kind)
	}
	return cli.ExitOK, c.previewAndCommit(o, &c.Remote, slices.Concat([]string{"APPLY"}, args), &c.documents)
}

// previewAndCommit shows a dry run of REVISION APPLY or ROLLBACK. Unless --dry-run is given, it then commits the
// change, provided that the current revision is still the same. --yes without --dry-run skips the preview: the
// server compares and commits in one call, and parses the files only once.
func (c *Changing) previewAndCommit(o *operation, remote *Remote, args []string, d *documents) error {
	if author := c.author(); author != "" {
		args = append(args, "AUTHOR", author)
	}
	var options []string
	if c.IfRevision != nil {
		options = []string{"IF", fmt.Sprint(*c.IfRevision)}
	}
	if c.Yes && !c.DryRun {
		return o.commitRevision(slices.Concat(args, options, []string{"CONFIRM"}), d, false)
	}
	plan, err := o.submitRevision(slices.Concat(args, options, []string{"DRYRUN"}), d)
	if err != nil {
		return err
	}
	if !o.json {
		o.Plan(plan)
	}
	if c.DryRun || len(plan.Changed) == 0 {
		return o.printJSONOrText(plan, func() { o.NotApplied(plan) })
	}
	args = append(args, "IF", fmt.Sprint(plan.From))
	if plan.NeedsConfirmation {
		if o.json || d.piped || !o.process.Attended {
			return errors.Join(o.printJSONOrText(plan, func() {}), errors.New("nothing is changed, because this needs a confirmation: give --yes"))
		}
		if err := o.confirmChange(remote); err != nil {
			return err
		}
		args = append(args, "CONFIRM")
	}
	return o.commitRevision(args, d, true)
}

// commitRevision commits a change and prints the outcome. shown says that the diff has already been printed.
func (o *operation) commitRevision(args []string, d *documents, shown bool) error {
	done, err := o.submitRevision(args, d)
	if _, replied := errors.AsType[replyError](err); replied {
		return err
	} else if err != nil {
		return fmt.Errorf("the change may or may not have been made (check stint config history): %s", err.Error())
	}
	return o.printJSONOrText(done, func() {
		if !shown || !done.Applied {
			o.Plan(done)
		}
		if done.Applied {
			o.Applied(done)
		}
	})
}

// maxAuthor is the maximum length of an author that a server accepts, in bytes.
const maxAuthor = 100

func (c *Changing) author() string {
	if c.Author != "" {
		return c.Author
	}
	name := strconv.Itoa(os.Getuid()) // in a container, the UID may have no user name
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	if host, err := os.Hostname(); err == nil {
		name += "@" + host
	}
	name = input.Printable(name)
	return strings.ToValidUTF8(name[:min(len(name), maxAuthor)], "")
}

func (o *operation) confirmChange(remote *Remote) error {
	return o.promptAndReconnect(remote, "Make this change?", errors.New("nothing is changed: type yes, or give --yes"))
}

// callRevision runs a subcommand of REVISION. If the error reply has several lines, the last becomes the returned
// error, and the others are written to stderr.
func (o *operation) callRevision(args ...string) (resp.Reply, error) {
	r, err := o.callWithLongTimeout(append([]string{"REVISION"}, args...)...)
	replyErr, ok := errors.AsType[replyError](err)
	switch code, text, _ := strings.Cut(string(replyErr), " "); {
	case !ok:
	case slices.Contains([]string{"INVALID", "CONFLICT", "UNCONFIRMED", "UPGRADING"}, code):
		return r, replyError(printAllButLastError(o.stderr, strings.Split(text, "\t")))
	}
	return r, err
}

// printAllButLastError writes all lines but the last to stderr. It returns the last line for use as the command's
// error, which is limited to one line.
func printAllButLastError(stderr io.Writer, lines []string) (last string) {
	for _, line := range lines[:len(lines)-1] {
		fmt.Fprintln(stderr, "stint:", input.Printable(line))
	}
	return lines[len(lines)-1]
}

func (o *operation) submitRevision(args []string, d *documents) (*render.Outcome, error) {
	r, err := o.callRevision(args...)
	f := replyMap(r)
	return &render.Outcome{
		From: replyInt(f["base"]), To: replyInt(f["revision"]), Changed: replyStrings(f["changed"]), Changes: parseDifferences(f["changes"]),
		Warnings: d.allWarnings(replyStrings(f["warnings"])),
		Applied:  replyInt(f["revision"]) > 0, Restores: replyInt(f["restores"]), NeedsConfirmation: replyInt(f["confirm"]) == 1, Behind: replyStrings(f["behind"]),
	}, err
}

func parseDifferences(r resp.Reply) []render.Difference {
	all := make([]render.Difference, len(r.Items))
	for i, item := range r.Items {
		f := replyMap(item)
		all[i] = render.Difference{
			Kind: f["kind"].Text, Name: f["name"].Text, Action: f["action"].Text, Before: f["before"].Text, After: f["after"].Text,
			Consequence: f["consequence"].Text, Confirm: replyInt(f["confirm"]) == 1,
		}
	}
	return all
}

// replyStrings returns the strings of an array, and never nil.
func replyStrings(r resp.Reply) []string {
	all := make([]string, len(r.Items))
	for i, item := range r.Items {
		all[i] = item.Text
	}
	return all
}
