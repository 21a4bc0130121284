package ask

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/share"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/frame"
)

// listen notes the blocks and bans in the replies of a batch, and their ends.
func (a *Asker) listen(b *Batch) {
	out := b.Out[b.start:]
	if a.Told.Empty() && !bytes.Contains(out, []byte("+b")) { // +blocked, +banned
		return
	}
	now := a.now()
	var room [128]byte
	for i := 0; i < len(b.Requests) && len(out) > 0; i++ {
		request, size := &b.Requests[i], frame.Size(out)
		r, front := replies{rest: out[:size]}, int64(0)
		out = out[size:]
		switch a.Table.All[request.Cmd].Name {
		case "limitall":
			_, _ = r.array() // after an error reply, reading the rows fails too
			r.skip(3)
			front = 1
			fallthrough
		case "enforce":
			_, _ = r.array()
		}
		a.eachLimit(request, func(l Limit) {
			w, err := r.row(front)
			if err != nil || l.Apart == Refund {
				return
			}
			key := l.Counter
			if !l.ofRule() {
				key = engine.NamedKey(room[:0], l.Policy, l.Key)
			}
			a.Told.Note(now, share.Caller{DB: request.DB, Key: key, From: l.From}, string(w.reason), w.quota, w.waitMs)
		})
	}
}

// eachLimit calls f with whom each limit of a LIMIT, LIMITALL or ENFORCE is about. Apart is Refund for one that passes
// blocks and bans, and otherwise Together. It ignores other commands.
func (a *Asker) eachLimit(r *store.Request, f func(Limit)) {
	switch cmd := a.Table.All[r.Cmd]; cmd.Name {
	case "limit":
		l := Limit{Policy: r.Args[1], Key: r.Args[2]}
		if at := option(r.Args, "FROM"); at > 0 && at+1 < len(r.Args) {
			l.From, _ = policy.ParseNetwork(r.Args[at+1])
		}
		if option(r.Args, "FORCE") > 0 {
			l.Apart = Refund
		}
		f(l)
	case "limitall":
		command.EachLimit(cmd, r.Args, func(w command.LimitWords) { f(Limit{Policy: w.Words[0], Key: w.Words[1]}) })
	case "enforce":
		command.EachLimit(cmd, r.Args, func(w command.LimitWords) {
			l := Limit{Policy: w.Words[1], Key: w.Words[2], Counter: w.Words[5]}
			l.From, _ = policy.ParseNetwork(w.Words[6])
			if slices.Equal(w.Words[0], []byte(apartWords[Refund])) {
				l.Apart = Refund
			}
			f(l)
		})
	}
}

// option returns the position of an option among the arguments of a LIMIT, or 0.
func option(args [][]byte, word string) int {
	for i := 3; i < len(args); i++ {
		if command.EqualFold(args[i], "ID") {
			i++
		} else if command.EqualFold(args[i], word) {
			return i
		}
	}
	return 0
}
