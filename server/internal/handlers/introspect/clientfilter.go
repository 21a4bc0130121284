package introspect

import (
	"math"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/access/acl"
	"github.com/stint-dev/stint/server/internal/command"
)

// clientFilter selects connections for CLIENT LIST and CLIENT KILL. All conditions must hold.
type clientFilter struct {
	ids         map[uint64]bool // nil matches any ID
	user        string          // empty matches any user
	addr, laddr string          // empty matches any address
	minAge      time.Duration   // from MAXAGE, which selects connections at least this old; 0 matches any age
	subscribed  bool
	skipMe      bool
	matchesNone bool // the filter has a condition that no connection can meet
}

// matcher returns the filter as a predicate. me is the calling connection.
func (f *clientFilter) matcher(me *command.Conn, now time.Time) func(*Client) bool {
	return func(client *Client) bool {
		switch conn := client.snapshot.Load(); {
		case f.matchesNone,
			f.ids != nil && !f.ids[conn.ID],
			f.user != "" && f.user != acl.ClientOf(&conn.Conn).User,
			f.addr != "" && f.addr != conn.Addr,
			f.laddr != "" && f.laddr != conn.LocalAddr,
			f.minAge > 0 && now.Sub(conn.Created) < f.minAge,
			f.subscribed && !conn.isSubscribed(),
			f.skipMe && conn.ID == me.ID:
			return false
		}
		return true
	}
}

// setType parses the value of TYPE and returns an error line, or "".
func (f *clientFilter) setType(arg []byte) string {
	switch {
	case command.EqualFold(arg, "normal"):
	// Unlike in Redis, TYPE normal also matches subscribers. Operators rely on it to disconnect all clients after
	// rotating the password.
	case command.EqualFold(arg, "pubsub"):
		f.subscribed = true
	case command.EqualFold(arg, "master"), command.EqualFold(arg, "replica"), command.EqualFold(arg, "slave"):
		f.matchesNone = true
	default:
		return "ERR Unknown client type " + policy.Quote(arg)
	}
	return ""
}

// parseClientListFilter reads the arguments of CLIENT LIST.
func parseClientListFilter(args [][]byte) (f clientFilter, errLine string) {
	switch {
	case len(args) == 0:
	case len(args) == 2 && command.EqualFold(args[0], "TYPE"):
		errLine = f.setType(args[1])
	case len(args) >= 2 && command.EqualFold(args[0], "ID"):
		f.ids = make(map[uint64]bool, len(args)-1)
		for _, arg := range args[1:] {
			id, ok := command.ParseNumber(arg, math.MaxInt64)
			if !ok {
				return f, "ERR Invalid client ID"
			}
			f.ids[id] = true
		}
	default:
		errLine = command.ErrSyntax
	}
	return f, errLine
}

// parseClientKillFilter parses the filter-value pairs of CLIENT KILL.
func parseClientKillFilter(args [][]byte, users *acl.Set) (f clientFilter, errLine string) {
	f.skipMe = true
	if len(args)%2 != 0 {
		return f, command.ErrSyntax
	}
	for ; len(args) > 0; args = args[2:] {
		name, arg := args[0], args[1]
		switch {
		case command.EqualFold(name, "ID"):
			id, ok := command.ParseNumber(arg, math.MaxInt64)
			if !ok || id == 0 {
				return f, "ERR client-id should be greater than 0"
			}
			f.ids = map[uint64]bool{id: true}
		case command.EqualFold(name, "TYPE"):
			if errLine := f.setType(arg); errLine != "" {
				return f, errLine
			}
		case command.EqualFold(name, "ADDR"):
			f.addr, f.matchesNone = string(arg), f.matchesNone || len(arg) == 0
		case command.EqualFold(name, "LADDR"):
			f.laddr, f.matchesNone = string(arg), f.matchesNone || len(arg) == 0
		case command.EqualFold(name, "USER"):
			f.user = string(arg)
			if f.user == "" || users.Find(f.user) == nil {
				return f, "ERR No such user " + policy.Quote(arg)
			}
		case command.EqualFold(name, "SKIPME"):
			switch {
			case command.EqualFold(arg, "yes"):
				f.skipMe = true
			case command.EqualFold(arg, "no"):
				f.skipMe = false
			default:
				return f, command.ErrSyntax
			}
		case command.EqualFold(name, "MAXAGE"):
			seconds, ok := command.ParseNumber(arg, math.MaxInt64)
			switch {
			case !ok:
				return f, "ERR maxage is not an integer or out of range"
			case seconds == 0:
				return f, "ERR maxage should be greater than 0"
			}
			f.minAge = time.Duration(min(seconds, uint64(math.MaxInt64/time.Second))) * time.Second
		default:
			return f, command.ErrSyntax
		}
	}
	return f, ""
}
