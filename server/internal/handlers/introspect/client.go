package introspect

import (
	"bytes"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/command"
)

// clientCommands defines CLIENT, which lists, configures and closes connections.
func (s *Server) clientCommands() []command.Command {
	return []command.Command{{
		Name: "client", Group: "connection", Since: "0.1.0",
		Syntax:  "subcommand [argument ...]",
		Summary: "Shows and changes connections",
		Arity:   -2,
		Traits:  command.Traits{Categories: "-@connection", FamilyCategories: command.SlowInRedis},
		Sub: []command.Command{
			{
				Name: "id", Summary: "Replies the number of the connection", Arity: 2, Flags: command.Fast,
				Conn: func(c *command.ConnCtx) { c.W.Int(int64(c.Conn.ID)) },
			},
			{
				Name: "info", Summary: "Replies a line about the connection", Arity: 2, Flags: command.Fast,
				Conn: func(c *command.ConnCtx) {
					c.W.Verbatim("txt", s.formatClientList(c, func(client *Client) bool { return client.id == c.Conn.ID }))
				},
			},
			{
				Name: "list", Syntax: "[TYPE <NORMAL | MASTER | REPLICA | PUBSUB> | ID client-id [client-id ...]]",
				Summary: "Replies a line about each connection, the oldest first", Arity: -2, Flags: command.Admin, Conn: s.runClientList,
				Traits: command.Traits{Audit: command.NotAudited},
			},
			{
				Name: "kill", Syntax: "<ip:port | filter value [filter value ...]>",
				Summary: "Closes the connection with an address, or those that match all filters: ID, ADDR, LADDR, TYPE, USER, MAXAGE, SKIPME",
				Arity:   -3, Flags: command.Admin, Conn: s.runClientKill,
				Traits: command.Traits{Audit: command.Audited},
			},
			{
				Name: "setname", Syntax: "name",
				Summary: "Names the connection", Arity: 3, Flags: command.Fast, Conn: runClientSetName,
			},
			{
				Name: "getname", Summary: "Replies the name of the connection", Arity: 2, Flags: command.Fast,
				Conn: func(c *command.ConnCtx) {
					if c.Conn.Name == "" {
						c.W.Null()
						return
					}
					c.W.BulkString(c.Conn.Name)
				},
			},
			{
				Name: "setinfo", Syntax: "<LIB-NAME | LIB-VER> value",
				Summary: "Tells which library the client uses", Arity: 4, Flags: command.Fast, Conn: runClientSetInfo,
			},
			{
				Name: "no-evict", Syntax: "<ON | OFF>",
				Summary: "Accepted for compatibility: no client is ever evicted", Arity: 3, Flags: command.Fast,
				Traits: command.Traits{Categories: command.Dangerous},
				Conn:   func(c *command.ConnCtx) { setOnOffFlag(c, &c.Conn.NoEvict) },
			},
			{
				Name: "no-touch", Syntax: "<ON | OFF>",
				Summary: "Accepted for compatibility: reading a key changes nothing", Arity: 3, Flags: command.Fast,
				Conn: func(c *command.ConnCtx) { setOnOffFlag(c, &c.Conn.NoTouch) },
			},
			{
				Name: "tracking", Syntax: "<ON | OFF> [OPTIN] [NOLOOP]",
				Summary: "Accepted with OPTIN: keys are never announced as changed, so nothing may be cached", Arity: -3, Flags: command.Fast, Conn: runClientTracking,
			},
			{
				Name: "trackinginfo", Summary: "Shows the tracking options of the connection", Arity: 2, Flags: command.Fast, Conn: runClientTrackingInfo,
			},
			{
				Name: "getredir", Summary: "Replies 0 while tracking is on, otherwise -1: nothing is redirected", Arity: 2, Flags: command.Fast,
				Conn: func(c *command.ConnCtx) { c.W.Int(trackingRedirectID(c.Conn.Tracking)) },
			},
			{
				Name: "caching", Syntax: "<YES | NO>",
				Summary: "Rejects YES, because the replies of a limiter must not be cached", Arity: 3, Flags: command.Fast, Conn: runClientCaching,
			},
		},
	}}
}

// maxConnName is the maximum length in bytes of a name that a client sets on its connection. Names are limited
// because they stay in memory for the life of the connection.
const maxConnName = 1024

// validateClientName returns an error reply if name is too long or would break the format of CLIENT LIST, and ""
// otherwise. The parameter what names the field in the error message.
func validateClientName(what string, name []byte) string {
	if len(name) > maxConnName {
		return "ERR " + what + " cannot be longer than " + strconv.Itoa(maxConnName) + " bytes"
	}
	for _, b := range name {
		if b < '!' || b > '~' {
			return "ERR " + what + " cannot contain spaces, newlines or special characters."
		}
	}
	return ""
}

func runClientSetName(c *command.ConnCtx) {
	if errLine := validateClientName("Client names", c.Args[2]); errLine != "" {
		c.W.Error(errLine)
		return
	}
	c.Conn.Name = string(c.Args[2])
	c.W.OK()
}

func runClientSetInfo(c *command.ConnCtx) {
	var field *string
	switch {
	case command.EqualFold(c.Args[2], "LIB-NAME"):
		field = &c.Conn.LibName
	case command.EqualFold(c.Args[2], "LIB-VER"):
		field = &c.Conn.LibVer
	default:
		c.W.Error("ERR Unrecognized option " + policy.Quote(c.Args[2]))
		return
	}
	if errLine := validateClientName(strings.ToLower(string(c.Args[2])), c.Args[3]); errLine != "" {
		c.W.Error(errLine)
		return
	}
	*field = string(c.Args[3])
	c.W.OK()
}

func (s *Server) runClientList(c *command.ConnCtx) {
	f, errLine := parseClientListFilter(c.Args[2:])
	if errLine != "" {
		c.W.Error(errLine)
		return
	}
	c.W.Verbatim("txt", s.formatClientList(c, f.matcher(c.Conn, s.Now())))
}

// runClientKill closes connections immediately, even in the middle of a pipeline. Commands that have already run
// are not undone. The calling connection is closed only by the ip:port form or with SKIPME no, and only after the
// reply.
func (s *Server) runClientKill(c *command.ConnCtx) {
	args := c.Args[2:]
	if len(args) == 1 {
		if s.killClients(c, func(client *Client) bool { return client.snapshot.Load().Addr == string(args[0]) }) == 0 {
			c.W.Error("ERR No such client")
			return
		}
		c.W.OK()
		return
	}
	f, errLine := parseClientKillFilter(args, s.Users.Current())
	if errLine != "" {
		c.W.Error(errLine)
		return
	}
	c.W.Int(s.killClients(c, f.matcher(c.Conn, s.Now())))
}

// maxLoggedKillArgs bounds the arguments of CLIENT KILL that are logged: enough for each filter once.
const maxLoggedKillArgs = 14

// killClients closes the matching connections and returns their number. It does not count those that an earlier call
// is still closing.
func (s *Server) killClients(c *command.ConnCtx, match func(*Client) bool) (n int64) {
	for _, client := range s.clients.list() {
		switch {
		case !match(client):
		case client.id == c.Conn.ID:
			c.Conn.Closing = true
			n++
		case s.Kill != nil && client.killed.CompareAndSwap(false, true) && s.Kill(client.id):
			n++
		}
	}
	if n > 0 && s.Killed != nil {
		s.Killed(n, policy.Quote(bytes.Join(c.Args[2:min(len(c.Args), 2+maxLoggedKillArgs)], []byte{' '})), c.Conn.Addr)
	}
	return n
}

// setOnOffFlag sets *field from an ON or OFF argument and writes the reply. It reports whether the argument was
// valid.
func setOnOffFlag(c *command.ConnCtx, field *bool) bool {
	switch {
	case command.EqualFold(c.Args[2], "ON"):
		*field = true
	case command.EqualFold(c.Args[2], "OFF"):
		*field = false
	default:
		c.W.Error(command.ErrSyntax)
		return false
	}
	c.W.OK()
	return true
}

// Only opt-in tracking is supported. In that mode a client caches nothing without CLIENT CACHING YES, which is
// rejected, so the server never has to send an invalidation.
const (
	errTracking = "ERR CLIENT TRACKING ON needs OPTIN: this server does not send invalidation messages"
	errCaching  = "ERR CLIENT CACHING YES is not supported: rate limit replies must not be cached"
)

func runClientTracking(c *command.ConnCtx) {
	optIn, noLoop := false, false
	for _, arg := range c.Args[3:] {
		if command.EqualFold(arg, "OPTIN") {
			optIn = true
		} else if command.EqualFold(arg, "NOLOOP") {
			noLoop = true
		} else {
			c.W.Error(errTracking)
			return
		}
	}
	if !optIn && command.EqualFold(c.Args[2], "ON") {
		c.W.Error(errTracking)
		return
	}
	if setOnOffFlag(c, &c.Conn.Tracking) {
		c.Conn.NoLoop = c.Conn.Tracking && noLoop
	}
}

func runClientTrackingInfo(c *command.ConnCtx) {
	flags := []string{"off"}
	if c.Conn.Tracking {
		flags = []string{"on", "optin"}
		if c.Conn.NoLoop {
			flags = append(flags, "noloop")
		}
	}
	c.W.Map(3)
	c.W.BulkString("flags")
	c.W.Set(len(flags))
	for _, flag := range flags {
		c.W.BulkString(flag)
	}
	c.W.BulkString("redirect")
	c.W.Int(trackingRedirectID(c.Conn.Tracking))
	c.W.BulkString("prefixes")
	c.W.Array(0)
}

// trackingRedirectID is the client ID that invalidations would go to: 0 for this connection, -1 without tracking.
func trackingRedirectID(tracking bool) int64 {
	if tracking {
		return 0
	}
	return -1
}

func runClientCaching(c *command.ConnCtx) {
	switch {
	case command.EqualFold(c.Args[2], "YES"):
		c.W.Error(errCaching)
	case command.EqualFold(c.Args[2], "NO"):
		c.W.OK()
	default:
		c.W.Error(command.ErrSyntax)
	}
}
