package introspect

import (
	"bytes"
	"math"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/access/acl"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// connectionCommands defines the commands that set up and manage a connection, such as HELLO, AUTH and SELECT.
func (s *Server) connectionCommands() []command.Command {
	return []command.Command{
		{
			Name: "hello", Group: "connection", Since: "0.1.0",
			Syntax:  "[protover [AUTH username password] [SETNAME clientname] [FALLBACK]]",
			Summary: "Chooses the version of the protocol, and can give the password and a name. With FALLBACK, the reply of a failure mode comes in an array after the text of its CLUSTERDOWN error",
			Arity:   -1, Flags: command.Fast | command.NoAuth, Conn: s.runHello, Secret: isSecretHelloArg,
		},
		{
			Name: "auth", Group: "connection", Since: "0.1.0",
			Syntax:  "[username] password",
			Summary: "Logs in as a user, or as default",
			Arity:   -2, Flags: command.Fast | command.NoAuth, Conn: s.runAuth,
			Secret: func([][]byte, int) bool { return true },
		},
		{
			Name: "select", Group: "connection", Since: "0.1.0",
			Syntax:  "index",
			Summary: "Changes the database of the connection, 0 to 15",
			Arity:   2, Flags: command.Fast, Conn: runSelect,
		},
		{
			Name: "ping", Group: "connection", Since: "0.1.0",
			Syntax:  "[message]",
			Summary: "Replies PONG, or the message",
			Arity:   -1, Flags: command.Fast, Conn: s.runPing,
		},
		{
			Name: "echo", Group: "connection", Since: "0.1.0",
			Syntax:  "message",
			Summary: "Replies the message",
			Arity:   2, Flags: command.Fast,
			Conn: func(c *command.ConnCtx) { c.W.Bulk(c.Args[1]) },
		},
		{
			Name: "quit", Group: "connection", Since: "0.1.0",
			Summary: "Replies OK and closes the connection; what was sent after it is not run",
			Arity:   1, Flags: command.Fast | command.NoAuth,
			Conn: func(c *command.ConnCtx) {
				c.W.OK()
				c.Conn.Closing = true
			},
		},
		{
			Name: "reset", Group: "connection", Since: "0.1.0",
			Summary: "Makes the connection as if it had just been opened: RESP2, database 0, no name, not authenticated",
			Arity:   1, Flags: command.Fast | command.NoAuth,
			Conn: func(c *command.ConnCtx) {
				fresh := s.NewConn(c.Conn.ID, c.Conn.Addr, c.Conn.LocalAddr)
				fresh.Created, fresh.Unix, fresh.LibName, fresh.LibVer = c.Conn.Created, c.Conn.Unix, c.Conn.LibName, c.Conn.LibVer
				fresh.Cluster = c.Conn.Cluster
				*c.Conn = fresh
				c.W.Proto = fresh.Proto
				c.W.Simple("RESET")
			},
		},
	}
}

// These errors use Redis's exact wording, because users search for it.
const (
	errProtocolVersion = "ERR Protocol version is not an integer or out of range"
	errHelloNoAuth     = "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time"
	errNotInteger      = "ERR value is not an integer or out of range"
	errDBIndex         = "ERR DB index is out of range"
)

// NewConn returns the state of a new connection: RESP2, database 0, and authenticated if the default user needs
// no password.
func (s *Server) NewConn(id uint64, addr, local string) command.Conn {
	return command.Conn{
		ID: id, Addr: addr, LocalAddr: local, Created: s.Now(),
		Proto: resp.RESP2, Authenticated: s.Users.Open(),
	}
}

// authenticate logs the connection in as the named user. On failure, it writes an error reply and returns false.
func (s *Server) authenticate(c *command.ConnCtx, name, password []byte) bool {
	user, err := s.Users.Login(name, password, c.Conn.Addr, acl.ClientOf(c.Conn))
	if err != nil {
		s.Counters.AuthFailures.Add(1)
		c.W.Error(err.Error())
		return false
	}
	c.Conn.Authenticated, c.Conn.User = true, user.Name
	return true
}

// runHello validates all arguments before it changes anything. A rejected HELLO leaves the connection unchanged.
func (s *Server) runHello(c *command.ConnCtx) {
	proto := c.Conn.Proto
	args := c.Args[1:]
	if len(args) > 0 {
		n, ok := command.ParseNumber(args[0], math.MaxInt64)
		if !ok {
			c.W.Error(errProtocolVersion)
			return
		}
		if n != resp.RESP2 && n != resp.RESP3 {
			c.W.Error(command.ErrNoProto)
			return
		}
		proto = uint8(n)
		args = args[1:]
	}
	var user, password, name []byte
	var hasAuth, hasName, fallback bool
	for len(args) > 0 {
		switch {
		case command.EqualFold(args[0], "AUTH") && len(args) >= 3:
			user, password, hasAuth = args[1], args[2], true
			args = args[3:]
		case command.EqualFold(args[0], "SETNAME") && len(args) >= 2:
			name, hasName = args[1], true
			args = args[2:]
		case command.EqualFold(args[0], "FALLBACK"):
			fallback, args = true, args[1:]
		default:
			c.W.Error("ERR Syntax error in HELLO option " + policy.Quote(args[0]))
			return
		}
	}
	if errLine := validateClientName("Client names", name); errLine != "" {
		c.W.Error(errLine)
		return
	}
	if hasAuth && !s.authenticate(c, user, password) {
		return
	}
	if !c.Conn.Authenticated {
		c.W.Error(errHelloNoAuth)
		return
	}
	if hasName {
		c.Conn.Name = string(name)
	}
	c.Conn.Proto, c.Conn.Fallback = proto, fallback
	c.W.Proto = proto
	c.W.Value(resp.Map{
		"server", "redis", "version", RedisVersion, "proto", int(proto), "id", int(c.Conn.ID),
		"mode", redisMode(c.Conn.Cluster), "role", "master", "modules", []any{},
	})
}

// redisMode returns the server mode that HELLO and INFO report.
func redisMode(cluster bool) string {
	if cluster {
		return "cluster"
	}
	return "standalone"
}

// isSecretHelloArg reports whether args[i] may be a password, even a misplaced one. Only the protocol version and
// the keywords AUTH and SETNAME are safe to show, and only if no AUTH precedes them.
func isSecretHelloArg(args [][]byte, i int) bool {
	isAuth := func(arg []byte) bool { return command.EqualFold(arg, "AUTH") }
	version := i == 1 && len(args[i]) == 1
	return (!version && !isAuth(args[i]) && !command.EqualFold(args[i], "SETNAME")) || slices.ContainsFunc(args[1:i], isAuth)
}

func (s *Server) runAuth(c *command.ConnCtx) {
	if len(c.Args) > 3 {
		c.W.Error(command.ErrSyntax)
		return
	}
	user, password := []byte(acl.Default), c.Args[1]
	if len(c.Args) == 3 {
		user, password = c.Args[1], c.Args[2]
	} else if s.Users.Open() {
		// Report an error, because the client wrongly assumes that the server has a password.
		s.Users.Rejections.Add(store.Login{Kind: store.LoginOfUser, User: acl.Default})
		c.W.Error(command.ErrNoPassword)
		return
	}
	if s.authenticate(c, user, password) {
		c.W.OK()
	}
}

func runSelect(c *command.ConnCtx) {
	digits, negative := bytes.CutPrefix(c.Args[1], []byte("-"))
	n, ok := command.ParseNumber(digits, math.MaxInt64)
	switch {
	case !ok || (negative && n == 0):
		c.W.Error(errNotInteger)
	case negative || n >= engine.Databases:
		c.W.Error(errDBIndex)
	default:
		c.Conn.DB = uint8(n)
		c.W.OK()
	}
}

func (s *Server) runPing(c *command.ConnCtx) {
	c.NotApplied = s.Asker.Exclusion()
	if c.NotApplied != "" {
		return
	}
	if in := c.Conn.Inbox; in != nil && in.Count() > 0 && c.W.Proto == resp.RESP2 && len(c.Args) < 3 {
		c.W.Array(2) // a subscribed RESP2 client parses every reply as a pub/sub message
		c.W.BulkString("pong")
		c.W.Bulk(bytes.Join(c.Args[1:], nil))
		return
	}
	switch len(c.Args) {
	case 1:
		c.W.Simple("PONG")
	case 2:
		c.W.Bulk(c.Args[1])
	default:
		c.W.Error(command.ErrArity(c.Cmd))
	}
}
