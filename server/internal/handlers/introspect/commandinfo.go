package introspect

import (
	"slices"
	"strconv"

	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/access/acl"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// commandInfoCommands defines COMMAND, which describes the command table to clients.
func (s *Server) commandInfoCommands() []command.Command {
	return []command.Command{{
		Name: "command", Group: "server", Since: "0.1.0",
		Syntax:  "[subcommand [argument ...]]",
		Summary: "Describes the commands",
		Arity:   -1,
		Traits:  command.Traits{FamilyCategories: "+@connection -@fast +@slow", Sidecar: true},
		Conn:    func(c *command.ConnCtx) { c.W.Value(commandInfoReplies(s.Commands.Top, c.Conn.Cluster)) },
		Sub: []command.Command{
			{
				Name: "count", Summary: "Counts the commands", Arity: 2, Flags: command.Fast,
				Conn: func(c *command.ConnCtx) { c.W.Int(int64(len(s.Commands.Top))) },
			},
			{
				Name: "info", Syntax: "[command-name ...]",
				Summary: "Shows the properties of commands", Arity: -2, Conn: s.runCommandInfo,
			},
			{
				Name: "docs", Syntax: "[command-name ...]",
				Summary: "Explains commands and their arguments", Arity: -2, Conn: s.runCommandDocs,
			},
			{
				Name: "list", Syntax: "[FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]",
				Summary: "Lists the names of commands", Arity: -2, Conn: s.runCommandList,
			},
			{
				Name: "getkeys", Syntax: "command [argument ...]",
				Summary: "Shows which arguments of a command are keys", Arity: -3, Conn: s.runCommandGetKeys,
			},
		},
	}}
}

func commandInfoReplies(commands []*command.Command, clusterPort bool) []any {
	all := make([]any, len(commands))
	for i, c := range commands {
		all[i] = commandInfoReply(c, clusterPort)
	}
	return all
}

// commandInfoReply returns the ten fields of a command: name, arity, flags, first key, last key, step, ACL categories,
// tips (none), key specifications, subcommands.
func commandInfoReply(c *command.Command, clusterPort bool) []any {
	if clusterPort && c.Group == "limits" && c.LastKey != c.FirstKey {
		// Advertise only the first key, because cluster clients reject a command whose keys span several slots. The
		// server routes each limit itself.
		first := *c
		first.LastKey, first.Step, first.Keys = c.FirstKey, 1, nil
		c = &first
	}
	subs := make([]any, len(c.Sub))
	for i := range c.Sub {
		subs[i] = commandInfoReply(&c.Sub[i], clusterPort)
	}
	flags := resp.Words(c.Flags.Names())
	if c.Keys != nil {
		flags = append(flags, "movablekeys")
	}
	return []any{c.FullName(), c.Arity, flags, c.FirstKey, c.LastKey, c.Step, resp.Words(acl.Categories(c)), []any{}, keySpecs(c), subs}
}

// maxNames limits the command names in one call, because each short name can produce kilobytes of reply.
const maxNames = 1024

// rejectTooManyNames writes an error reply and returns true if there are more than maxNames names.
func rejectTooManyNames(c *command.ConnCtx, names [][]byte) bool {
	if len(names) > maxNames {
		c.W.Error("ERR too many command names: want at most " + strconv.Itoa(maxNames))
		return true
	}
	return false
}

func (s *Server) runCommandInfo(c *command.ConnCtx) {
	names := c.Args[2:]
	if rejectTooManyNames(c, names) {
		return
	}
	if len(names) == 0 {
		c.W.Value(commandInfoReplies(s.Commands.Top, c.Conn.Cluster))
		return
	}
	c.W.Array(len(names))
	for _, name := range names {
		if found := s.Commands.Named(name); found != nil {
			c.W.Value(commandInfoReply(found, c.Conn.Cluster))
		} else {
			c.W.NullArray()
		}
	}
}

func (s *Server) runCommandDocs(c *command.ConnCtx) {
	names := c.Args[2:]
	if rejectTooManyNames(c, names) {
		return
	}
	list := s.Commands.Top
	if len(names) > 0 {
		list = nil
		for _, name := range names {
			if found := s.Commands.Named(name); found != nil && !slices.Contains(list, found) {
				list = append(list, found)
			}
		}
	}
	docs := resp.Map{}
	for _, found := range list {
		docs = append(docs, found.FullName(), commandDocsReply(found))
	}
	c.W.Value(docs)
}

// commandDocsReply returns a command's entry in the COMMAND DOCS reply.
func commandDocsReply(c *command.Command) resp.Map {
	doc := resp.Map{"summary", c.Summary, "since", c.Since, "group", c.Group}
	if c.Syntax != "" && c.Sub == nil {
		doc = append(doc, "arguments", argumentDocsReply(parseSyntax(c.Syntax), hasKeys(c)))
	}
	if len(c.Sub) > 0 {
		subs := resp.Map{}
		for i := range c.Sub {
			subs = append(subs, c.Sub[i].FullName(), commandDocsReply(&c.Sub[i]))
		}
		doc = append(doc, "subcommands", subs)
	}
	return doc
}

// runCommandList implements COMMAND LIST. It includes subcommands only with a filter, so that the length of the
// unfiltered list equals COMMAND COUNT.
func (s *Server) runCommandList(c *command.ConnCtx) {
	args := c.Args[2:]
	keep := func(*command.Command) bool { return true }
	switch {
	case len(args) == 0:
	case len(args) != 3 || !command.EqualFold(args[0], "FILTERBY"):
		c.W.Error(command.ErrSyntax)
		return
	case command.EqualFold(args[1], "MODULE"):
		keep = func(*command.Command) bool { return false }
	case command.EqualFold(args[1], "ACLCAT"):
		keep = func(c *command.Command) bool {
			return slices.ContainsFunc(acl.Categories(c), func(name string) bool { return command.EqualFold(args[2], name[1:]) })
		}
	case command.EqualFold(args[1], "PATTERN"):
		if len(args[2]) > input.MaxPattern {
			c.W.Error(command.ErrPattern(args[2]))
			return
		}
		keep = func(c *command.Command) bool { return input.MatchGlobFold(args[2], c.FullName()) }
	default:
		c.W.Error(command.ErrSyntax)
		return
	}
	var found []*command.Command
	for _, cmd := range s.Commands.All {
		if keep(cmd) && (len(args) > 0 || cmd.FullName() == cmd.Name) {
			found = append(found, cmd)
		}
	}
	c.W.Array(len(found))
	for _, cmd := range found {
		c.W.BulkString(cmd.FullName())
	}
}
