package operate

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"strconv"

	"github.com/stint-dev/stint/server/internal/handlers/introspect"
	"github.com/stint-dev/stint/server/internal/redisapi/session"
	"github.com/stint-dev/stint/server/resp"
)

// Node implements Server by calling the server in this process, for callers that do not use the Redis protocol.
type Node struct {
	Server   *introspect.Server
	Addr     string // the client's address, for CLIENT LIST
	User     string // empty for the default user
	Password string // needed only if the server requires authentication
	DB       int    // the database to select
}

// Do runs commands as a client's connection would.
func (n Node) Do(ctx context.Context, commands ...[]string) ([]resp.Reply, error) {
	if err := ctx.Err(); err != nil {
		return nil, err // stop a search that was canceled
	}
	s := session.New(n.Server, session.Info{Addr: n.Addr, Via: "admin-ui", Name: ClientName})
	defer s.Closed()
	skip := 0
	if n.User != "" || !s.Authenticated() {
		s.Command([][]byte{[]byte("AUTH"), []byte(cmp.Or(n.User, "default")), []byte(n.Password)}, true)
		skip = 1
	}
	if n.DB != 0 { // SELECT runs separately, so that no command runs in database 0 if SELECT fails
		s.Command([][]byte{[]byte("SELECT"), []byte(strconv.Itoa(n.DB))}, true)
		out, _, end := s.Flush(nil, false)
		if end != nil {
			return nil, end
		}
		for ; len(out) > 0; out = out[resp.ReplySize(out):] {
			if line, failed := resp.ErrorOf(out); failed {
				return nil, Error(line)
			}
		}
		skip = 0
	}
	for _, c := range commands {
		args := make([][]byte, len(c))
		for i, word := range c {
			args[i] = []byte(word)
		}
		s.Command(args, true)
	}
	var out []byte
	for more := true; more; {
		var end error
		out, more, end = s.Flush(out, false)
		if end != nil {
			return nil, end
		}
	}
	r := bufio.NewReader(bytes.NewReader(out))
	replies := make([]resp.Reply, 0, len(commands))
	for i := range skip + len(commands) {
		reply, err := resp.Read(r)
		if err != nil {
			return nil, errors.Join(errMissingReply, err)
		}
		if i >= skip {
			replies = append(replies, reply)
		} else if reply.Kind == '-' && n.User != "" {
			return nil, Error(reply.Text)
		}
	}
	return replies, nil
}
