package cluster

import (
	"fmt"

	"github.com/stint-dev/stint/engine/store"
)

// A store.Caller travels as words before those of its request: callerWord, user, address, and rights, which are empty
// if it has all. An older leader takes them for an unknown command and refuses it, so no request runs without its rights.
const (
	callerWord  = "ACL"
	callerWords = 4
)

// wordsOf returns the words that are sent for a request. A caller with all rights is only there for the audit log, so it
// is left out until every node understands it.
func wordsOf(r *store.Request, level int) [][]byte {
	c, rights := r.Caller, ""
	switch {
	case c == nil, c.Rights == nil && level < store.CallersLevel:
		return r.Args
	case c.Rights != nil:
		rights = c.Rights.String()
	}
	words := make([][]byte, 0, callerWords+len(r.Args))
	return append(append(words, []byte(callerWord), []byte(c.User), []byte(c.Addr), []byte(rights)), r.Args...)
}

// takeCaller moves the caller of a forwarded request, if it has one, out of its words.
func (g *Group) takeCaller(r *store.Request) (err error) {
	words := r.Args
	if len(words) <= callerWords || string(words[0]) != callerWord || g.cfg.Rights == nil {
		return nil
	}
	r.Caller, r.Args = &store.Caller{User: string(words[1]), Addr: string(words[2])}, words[callerWords:]
	if len(words[3]) > 0 {
		r.Caller.Rights, err = g.cfg.Rights(r.Caller.User, string(words[3]))
		if err != nil {
			return unknownCommand(fmt.Sprintf("%q with these rules (%v)", callerWord, err))
		}
	}
	return nil
}
