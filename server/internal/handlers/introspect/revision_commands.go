package introspect

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/stint-dev/stint/server/internal/access/acl"
	"github.com/stint-dev/stint/server/internal/access/audit"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/config/control"
	"github.com/stint-dev/stint/server/internal/config/diff"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/resp"
)

// This file implements REVISION, by which clients read and change the configuration.

// revisionHandler returns the reply of a subcommand.
type revisionHandler func(context.Context, *control.Controller, *command.ConnCtx) (any, error)

// revisionCommands returns the REVISION command. The controller function is called only when the command runs, and may
// return nil.
func revisionCommands(controller func() *control.Controller) []command.Command {
	const (
		flags   = command.Admin | command.Slow
		options = "[DRYRUN] [CONFIRM] [IF revision] [AUTHOR name]"
	)
	serve := func(h revisionHandler) func(*command.ConnCtx) {
		return func(c *command.ConnCtx) { runRevisionHandler(controller(), h, c) }
	}
	return []command.Command{{
		Name: "revision", Group: "policies", Since: "0.4.0", Arity: -2,
		Syntax:  "<APPLY | ROLLBACK | LIST | GET | DIFF> [argument ...]",
		Summary: "Shows and changes the configuration, for which `stint apply` and `stint config` are easier",
		Sub: []command.Command{
			{
				Name: "apply", Syntax: options + " [REMOVE kind] [FILE kind name text [MORE text]]", Arity: -2, Flags: flags, Conn: serve(handleRevisionChange),
				Summary: "Makes a revision in which files replace the documents of their kinds: policies, rules or envoy-rules",
				Secret:  func(_ [][]byte, i int) bool { return i > 1 }, // rules contain header values, which may be secrets
				// APPLY and ROLLBACK can drop any policy and reset its counters. Package control writes their audit lines.
				Traits: command.Traits{Access: command.AccessReadWrite, Scope: command.EveryKey, DeniedWithWrite: true, Audit: command.NotAudited},
			},
			{
				Name: "rollback", Syntax: "[revision] " + options, Arity: -2, Flags: flags, Conn: serve(handleRevisionChange),
				Summary: "Makes a revision with the documents of an earlier one, by default of the previous one; after a rollback, the number is required",
				Traits:  command.Traits{Access: command.AccessReadWrite, Scope: command.EveryKey, DeniedWithWrite: true, Audit: command.NotAudited},
			},
			{
				Name: "list", Arity: 2, Flags: flags, Conn: serve(handleRevisionList),
				Summary: "Lists the revisions that are kept, oldest first",
				// LIST, GET and DIFF need access to every key, because the header values in rules can be callers'
				// keys.
				Traits: command.Traits{Access: command.AccessRead, Scope: command.EveryKey, Audit: command.NotAudited},
			},
			{
				Name: "get", Syntax: "[revision]", Arity: -2, Flags: flags, Conn: serve(handleRevisionGet),
				Summary: "Shows a revision with its files, by default the current one",
				Traits:  command.Traits{Access: command.AccessRead, Scope: command.EveryKey, Audit: command.NotAudited},
			},
			{
				Name: "diff", Syntax: "[from [to]]", Arity: -2, Flags: flags, Conn: serve(handleRevisionDiff),
				Summary: "Shows what changes from a revision to another or to the current one; without a number, the last change",
				Traits:  command.Traits{Access: command.AccessRead, Scope: command.EveryKey, Audit: command.NotAudited},
			},
		},
	}}
}

func runRevisionHandler(ctl *control.Controller, h revisionHandler, c *command.ConnCtx) {
	if ctl == nil {
		c.W.Error("ERR this server keeps no revisions: it is not run by the stint command or package embedded")
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), control.Timeout)
	defer cancel()
	reply, err := h(ctx, ctl, c)
	switch e, typed := errors.AsType[*control.Error](err); {
	case err == nil:
		c.W.Value(reply)
	case !typed:
		c.W.Error(control.Invalid.Word() + " " + err.Error())
	case e.Code == control.Unavailable:
		c.NotApplied = e.Text
	default:
		c.W.Error(e.Code.Word() + " " + strings.ReplaceAll(e.Text, "\n", "\t")) // an error reply is one line
	}
}

func handleRevisionChange(ctx context.Context, ctl *control.Controller, c *command.ConnCtx) (any, error) {
	user := acl.ClientOf(c.Conn).User
	var r *control.Result
	q, err := parseChange(c.Cmd.Name == "rollback", c.Args[2:])
	if err == nil {
		q.Author, err = control.Author("user "+user, q.Author)
	}
	if err == nil {
		r, err = ctl.Change(ctx, q)
	}
	ctl.Audit(audit.Line{User: user, Client: c.Conn.Addr, Via: "resp"}, &q, r, err)
	if err != nil {
		return nil, err
	}
	var made uint64
	if r.Revision != nil {
		made = r.Revision.Number
	}
	return resp.Map{
		"revision", int64(made), "base", int64(r.Base), "restores", int64(r.Restores), "changed", stringArrayReply(r.Changed),
		"changes", changesReply(r.Changes), "warnings", stringArrayReply(r.Warnings), "confirm", boolToInt(r.NeedsConfirmation()), "behind", stringArrayReply(r.Behind),
	}, nil
}

func handleRevisionList(ctx context.Context, ctl *control.Controller, _ *command.ConnCtx) (any, error) {
	all, err := ctl.History(ctx)
	rows := make([]any, len(all))
	for i, r := range all {
		rows[i] = revisionReply(r)
	}
	return rows, err
}

func handleRevisionGet(ctx context.Context, ctl *control.Controller, c *command.ConnCtx) (any, error) {
	numbers, err := parseRevisionNumbers(c, 1)
	if err != nil {
		return nil, err
	}
	content, err := ctl.Get(ctx, numbers[0])
	if err != nil {
		return nil, err
	}
	reply := append(revisionReply(content.Revision), "files", filesReply(content.Files))
	if len(content.Hashed) > 0 { // `stint import` needs them to write the keys that the rules use
		reply = append(reply, "hashed_descriptors", stringArrayReply(content.Hashed))
	}
	return reply, nil
}

func handleRevisionDiff(ctx context.Context, ctl *control.Controller, c *command.ConnCtx) (any, error) {
	numbers, err := parseRevisionNumbers(c, 2)
	if err != nil {
		return nil, err
	}
	d, err := ctl.Diff(ctx, numbers[0], numbers[1])
	return resp.Map{"from", int64(d.From), "to", int64(d.To), "changed", stringArrayReply(d.Changed), "changes", changesReply(d.Changes)}, err
}

func revisionReply(r revision.Revision) resp.Map {
	return resp.Map{
		"number", int64(r.Number), "time-ms", r.Time.UnixMilli(), "author", r.Author, "source", string(r.Source),
		"restores", int64(r.Restores), "changed", stringArrayReply(r.Changed), "warnings", stringArrayReply(r.Warnings),
	}
}

// rowBytes is an upper bound on the reply size of one change or file, excluding its strings.
const rowBytes = 170

// changesReply returns a function that writes the changes. It grows the buffer once up front, because there may be
// hundreds of thousands of changes.
func changesReply(all []diff.Change) func(*resp.Writer) {
	return func(w *resp.Writer) {
		size := 0
		for _, c := range all {
			size += rowBytes + len(c.Name) + len(c.Before) + len(c.After) + len(c.Consequence)
		}
		w.B = slices.Grow(w.B, size)
		w.Array(len(all))
		for _, c := range all {
			texts := [...]string{"kind", c.Kind, "name", c.Name, "action", c.Action, "before", c.Before, "after", c.After, "consequence", c.Consequence}
			w.Map(len(texts)/2 + 1)
			for _, text := range texts {
				w.BulkString(text)
			}
			w.BulkString("confirm")
			w.Int(int64(boolToInt(c.Confirm)))
		}
	}
}

// filesReply returns a function that writes the files. It grows the buffer once up front, because a document may
// have 32 MiB of text.
func filesReply(all map[revision.Kind][]revision.File) func(*resp.Writer) {
	return func(w *resp.Writer) {
		count, size := 0, 0
		for _, k := range revision.Kinds {
			for _, f := range all[k] {
				count, size = count+1, size+rowBytes+len(f.Name)+len(f.Text)
			}
		}
		w.B = slices.Grow(w.B, size)
		w.Array(count)
		for _, k := range revision.Kinds {
			for _, f := range all[k] {
				w.Value(resp.Map{"kind", string(k), "name", f.Name, "text", func(w *resp.Writer) { w.Bulk(f.Text) }})
			}
		}
	}
}

func stringArrayReply[T ~string](all []T) []any {
	items := make([]any, len(all))
	for i, word := range all {
		items[i] = string(word)
	}
	return items
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}
