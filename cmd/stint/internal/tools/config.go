package tools

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/cmd/stint/internal/render"
	"github.com/stint-dev/stint/server/resp"
)

// Exit codes of `stint config diff --exit-code`. diff(1) uses the same codes.
const (
	diffSame    = 0
	diffDiffers = 1
	diffFailed  = 2
)

// configCommand is `stint config ACTION`.
type configCommand struct {
	Action string   `arg:"" example:"history" help:"show, diff, history or rollback."`
	Args   []string `arg:"" optional:"" stdin:"" name:"[n|file…]" help:"For show and rollback, a revision. For diff, one or two revisions, or files."`

	Kind     string `help:"With show: only the text of this document, as stint apply takes it: policies, rules or envoy-rules." placeholder:"KIND"`
	ExitCode bool   `help:"With diff: exit with 1 if a policy or rule differs, and with 2 on a failure."`
	Changing
	Operator

	program *cli.Program
	paths   []string // the arguments, if they are files rather than revision numbers
	documents
}

// Help returns the long description for --help.
func (*configCommand) Help() string {
	return "Policies, request rules and Envoy rules form one numbered revision. A rollback makes a new revision with the documents of an earlier one, " +
		"and takes --dry-run, --yes, --if-revision and --author as stint apply does. After a rollback, another one needs a revision's number." + `

Exit code 0: done. 1: not done. 2: the options are wrong.
With diff --exit-code, 0: no difference. 1: a difference. 2: any failure.

Examples:
  stint config history                 the revisions that are kept
  stint config show                    the revision in force, with its files
  stint config show 7 --kind rules     the rules of revision 7
  stint config diff                    the last change
  stint config diff 5                  from revision 5 to the one in force
  stint config diff 5 7                from revision 5 to revision 7
  stint config diff policies.yaml      from the revision in force to this file
  stint config rollback                go back to the revision before this one
  stint config rollback 5              go back to revision 5
`
}

// Validate checks the command-line values after parsing.
func (c *configCommand) Validate() error {
	maxArgs, known := map[string]int{"show": 1, "diff": 2, "history": 0, "rollback": 1}[c.Action]
	isFile := func(arg string) bool { return strings.Trim(arg, "0123456789") != "" }
	switch {
	case !known:
		return fmt.Errorf("config has no action %q: want show, diff, history or rollback", c.Action)
	case c.Action == "diff" && slices.ContainsFunc(c.Args, isFile):
		if slices.ContainsFunc(c.Args, func(arg string) bool { return !isFile(arg) }) {
			return errors.New("config diff wants revisions or files, not both: files are compared with the revision in force")
		}
		c.paths, c.Args = c.Args, nil
	case len(c.Args) > maxArgs:
		return fmt.Errorf("config %s has an unexpected argument: %q", c.Action, c.Args[maxArgs])
	}
	for i, arg := range c.Args {
		n, err := strconv.ParseUint(arg, 10, 63)
		c.Args[i] = fmt.Sprint(n)
		if err != nil || n == 0 {
			return fmt.Errorf("config %s wants a revision from stint config history, not %q", c.Action, arg)
		}
	}
	switch {
	case c.Kind != "" && c.Action != "show":
		return cli.Invalid("kind", "only valid with stint config show")
	case c.Kind != "" && checkKind("kind", c.Kind) != nil:
		return checkKind("kind", c.Kind)
	case c.command.Typed("exit-code") != nil && c.Action != "diff":
		return cli.Invalid("exit-code", "only valid with stint config diff")
	case c.IfRevision != nil && c.Action != "rollback":
		return cli.Invalid("if-revision", "only valid with stint config rollback")
	}
	return c.Remote.Validate()
}

// FailureCode keeps a failure from looking like a difference. It may be called before the options are decoded.
func (c *configCommand) FailureCode(usual int) int {
	undecoded := c.Action == "" && c.command.Given("exit-code")
	if undecoded || (c.ExitCode && c.Action == "diff") {
		return diffFailed
	}
	return usual
}

// exitCodeOf returns the exit code of a diff. d.Changed would not do: it also lists a file that equals the one that
// the nodes were started with, because applying it makes a revision.
func (c *configCommand) exitCodeOf(d *render.Comparison) int {
	if c.ExitCode && len(d.Changes) > 0 {
		return diffDiffers
	}
	return diffSame
}

func (c *configCommand) readFiles(stdin io.Reader) error {
	return c.readPaths(c.paths, stdin, c.program.ConfigKeys())
}

func (c *configCommand) run(o *operation) (int, error) {
	switch {
	case c.Action == "show":
		return cli.ExitOK, c.runShow(o)
	case c.Action == "history":
		return cli.ExitOK, c.runHistory(o)
	case c.Action == "rollback":
		return cli.ExitOK, c.previewAndCommit(o, &c.Remote, append([]string{"ROLLBACK"}, c.Args...), &c.documents)
	case c.paths != nil:
		return c.diffFiles(o)
	}
	return c.diffRevisions(o)
}

func (c *configCommand) runHistory(o *operation) error {
	r, err := o.callRevision("LIST")
	if err != nil {
		return err
	}
	all := make([]render.KeptRevision, len(r.Items))
	for i, item := range r.Items {
		all[i] = parseRevision(replyMap(item))
	}
	return o.printJSONOrText(map[string]any{"revisions": all}, func() { o.History(all) })
}

func (c *configCommand) runShow(o *operation) error {
	r, err := o.callRevision(append([]string{"GET"}, c.Args...)...)
	if err != nil {
		return err
	}
	content := render.Content{KeptRevision: parseRevision(replyMap(r)), Files: []render.File{}}
	for _, item := range replyMap(r)["files"].Items {
		if f := replyMap(item); c.Kind == "" || c.Kind == f["kind"].Text {
			content.Files = append(content.Files, render.File{Kind: f["kind"].Text, Name: f["name"].Text, Text: f["text"].Text})
		}
	}
	switch {
	case c.Kind == "" || o.json:
		return o.printJSONOrText(content, func() { o.Content(&content) })
	case len(content.Files) == 0:
		return fmt.Errorf("revision %d has no %s", content.Number, c.Kind)
	case cli.IsTerminal(o.W):
		o.Text(joinYAMLDocuments(content.Files))
		return nil
	}
	_, err = io.WriteString(o.W, joinYAMLDocuments(content.Files))
	return err
}

// joinYAMLDocuments concatenates files into one multi-document YAML stream.
func joinYAMLDocuments(files []render.File) string {
	var b strings.Builder
	for i, f := range files {
		if i > 0 && !strings.HasSuffix(files[i-1].Text, "\n") {
			b.WriteByte('\n')
		}
		if i > 0 && !beginsDocument.MatchString(f.Text) {
			b.WriteString("---\n")
		}
		b.WriteString(f.Text)
	}
	return b.String()
}

// beginsDocument matches a file that already begins with "---" or a YAML directive. A second marker would add an
// empty document.
var beginsDocument = regexp.MustCompile(`^(\s*(#.*)?\n)*(---\s|%)`)

func (c *configCommand) diffRevisions(o *operation) (int, error) {
	r, err := o.callRevision(append([]string{"DIFF"}, c.Args...)...)
	if err != nil {
		return 0, err
	}
	f := replyMap(r)
	d := render.Comparison{From: replyInt(f["from"]), To: replyInt(f["to"]), Changed: replyStrings(f["changed"]), Changes: parseDifferences(f["changes"]), Warnings: []string{}}
	return c.exitCodeOf(&d), o.printJSONOrText(d, func() { o.Diff(&d) })
}

func (c *configCommand) diffFiles(o *operation) (int, error) {
	args, err := c.buildApplyArgs(o.stderr)
	if err != nil {
		return 0, err
	}
	plan, err := o.submitRevision(append([]string{"APPLY", "DRYRUN"}, args...), &c.documents)
	if err != nil {
		return 0, err
	}
	return c.exitCodeOf(&plan.Comparison), o.printJSONOrText(plan.Comparison, func() { o.Plan(plan) })
}

func parseRevision(f map[string]resp.Reply) render.KeptRevision {
	return render.KeptRevision{
		Number: replyInt(f["number"]), TimeMs: replyInt(f["time-ms"]), Author: f["author"].Text, Source: f["source"].Text,
		Restores: replyInt(f["restores"]), Changed: replyStrings(f["changed"]), Warnings: replyStrings(f["warnings"]),
	}
}
