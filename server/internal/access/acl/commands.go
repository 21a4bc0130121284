package acl

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// Commands returns the definition of the ACL command. us may be nil if the handlers will never run.
func (us *Users) Commands() []command.Command {
	return []command.Command{{
		Name: "acl", Group: "server", Since: "0.3.0", Arity: -2,
		Syntax:  "subcommand [argument ...]",
		Summary: "Shows and reloads the users of --aclfile",
		Traits:  command.Traits{FamilyCategories: command.SlowInRedis, Sidecar: true},
		Conn:    handleUnknownSubcommand,
		Secret:  func(_ [][]byte, i int) bool { return i > 1 }, // the args of SETUSER may contain passwords
		Sub: []command.Command{
			{
				Name: "whoami", Summary: "Replies the user of the connection", Arity: 2, Flags: command.Fast,
				Conn: func(c *command.ConnCtx) { c.W.BulkString(ClientOf(c.Conn).User) },
			},
			{
				Name: "list", Summary: "Shows all users as lines of an ACL file, with hashes for passwords", Arity: 2, Flags: command.Admin,
				Traits: command.Traits{Audit: command.NotAudited},
				Conn:   func(c *command.ConnCtx) { us.writeUserList(c, (*User).aclFileLine) },
			},
			{
				Name: "users", Summary: "Lists the names of all users", Arity: 2, Flags: command.Admin,
				Traits: command.Traits{Audit: command.NotAudited},
				Conn:   func(c *command.ConnCtx) { us.writeUserList(c, func(u *User) string { return u.Name }) },
			},
			{
				Name: "getuser", Syntax: "username", Summary: "Shows the rules of a user", Arity: 3, Flags: command.Admin, Conn: us.handleGetUser,
				Traits: command.Traits{Audit: command.NotAudited},
			},
			{Name: "cat", Syntax: "[category]", Summary: "Lists the categories, or the commands of one", Arity: -2, Conn: us.handleACLCat},
			{
				Name: "log", Syntax: "[count | RESET]", Summary: "Shows this node's latest denials and failed logins, or forgets them",
				Arity: -2, Flags: command.Admin, Conn: us.handleACLLog,
				Traits: command.Traits{
					Audit: command.Audited, AuditIf: func(args [][]byte) bool { return len(args) == 3 && command.EqualFold(args[2], "RESET") },
				},
			},
			{
				Name: "load", Summary: "Reloads this node's ACL file; after an error the old users stay",
				Arity: 2, Flags: command.Admin | command.Slow, Conn: us.handleACLLoad,
				Traits: command.Traits{Audit: command.Audited},
			},
		},
	}}
}

// ClientOf describes a connection.
func ClientOf(c *command.Conn) Client {
	return Client{ID: c.ID, Addr: c.Addr, Name: c.Name, User: cmp.Or(c.User, Default)}
}

func handleUnknownSubcommand(c *command.ConnCtx) {
	switch name := strings.ToUpper(string(c.Args[1])); name {
	case "SETUSER", "DELUSER", "SAVE":
		c.W.Error("ERR ACL " + name + " is not supported, because the file of --aclfile is the only source of users: edit it and run ACL LOAD")
	default:
		c.W.Error(command.ErrUnknownSub("acl", c.Args[1]))
	}
}

// userForDisplay returns the named user as ACL LIST and ACL GETUSER show it, or nil. The hash of the --requirepass
// password is omitted, because a short password could be recovered from it.
func (us *Users) userForDisplay(set *Set, name string) *User {
	u := set.Find(name)
	if u != us.implicit {
		return u
	}
	shown := *u
	if !us.Password.Required() {
		shown.on, shown.noPass = !set.FromFile(), !set.FromFile()
	}
	return &shown
}

func (us *Users) writeUserList(c *command.ConnCtx, show func(*User) string) {
	set := us.Current()
	names := slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq([]string{Default}, maps.Keys(set.users)))))
	c.W.Array(len(names))
	for _, name := range names {
		c.W.BulkString(show(us.userForDisplay(set, name)))
	}
}

func (us *Users) handleGetUser(c *command.ConnCtx) {
	u := us.userForDisplay(us.Current(), string(c.Args[2]))
	if u == nil || len(c.Args[2]) == 0 {
		c.W.Null()
		return
	}
	c.W.Map(6)
	c.W.BulkString("flags")
	c.W.Set(len(u.flags()))
	for _, flag := range u.flags() {
		c.W.BulkString(flag)
	}
	c.W.BulkString("passwords")
	writeStrings(&c.W, u.passwordHashes())
	writeValues(&c.W, "commands", u.commandRules(), "keys", u.keyRules(), "channels", u.channelRules(), "selectors", []any{})
}

func writeStrings(w *resp.Writer, all []string) {
	w.Array(len(all))
	for _, s := range all {
		w.BulkString(s)
	}
}

func writeArityError(c *command.ConnCtx) {
	c.W.Error("ERR unknown subcommand or wrong number of arguments for " + policy.Quote(c.Args[1]) + ". Try ACL HELP.")
}

func (us *Users) handleACLCat(c *command.ConnCtx) {
	if len(c.Args) == 2 {
		writeStrings(&c.W, categoryNames)
		return
	}
	switch name := strings.ToLower(string(c.Args[2])); {
	case len(c.Args) > 3:
		writeArityError(c)
	case !slices.Contains(categoryNames, name):
		c.W.Error("ERR Unknown category " + policy.Quote(c.Args[2]))
	default:
		var names []string
		for _, e := range us.catalog {
			if slices.Contains(e.categories, "@"+name) {
				names = append(names, e.name)
			}
		}
		writeStrings(&c.W, names)
	}
}

func (us *Users) handleACLLog(c *command.ConnCtx) {
	switch {
	case len(c.Args) == 2:
		us.Log.writeLatestEntries(&c.W, 10)
	case len(c.Args) > 3:
		writeArityError(c)
	case command.EqualFold(c.Args[2], "RESET"):
		us.Log.reset()
		c.W.OK()
	default:
		n, err := strconv.Atoi(string(c.Args[2]))
		if err != nil {
			c.W.Error("ERR value is not an integer or out of range")
			return
		}
		us.Log.writeLatestEntries(&c.W, max(n, 0))
	}
}

func (us *Users) handleACLLoad(c *command.ConnCtx) {
	if us.Reload == nil {
		c.W.Error("ERR This Redis instance is not configured to use an ACL file: start stint with --aclfile")
	} else if err := us.Reload(); err != nil {
		c.W.Error("ERR " + strings.Join(strings.Fields(err.Error()), " ") + "; the previously loaded users remain in effect")
	} else {
		c.W.OK()
	}
}
