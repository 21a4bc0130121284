package upstream

import (
	"bufio"
	"bytes"
	"context"
	"strconv"
	"time"
	"unsafe"

	"github.com/stint-dev/stint/client/borrow"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/resp"
)

// take decides the limits of one request from loans: all of them, or none. The borrower lets addresses share a
// loan only while the upstream confirms that no override tells them apart.
func (s *Store) take(w *work, all []command.Spending) (taken bool) {
	requests := w.requests[:0]
	for i := range all {
		l := &all[i]
		key := borrow.Key{Policy: view(l.Policy), Key: view(l.Key), Counter: view(l.Counter), From: view(l.From), OnlyBlocks: l.OnlyBlocks}
		requests = append(requests, borrow.Request{Key: key, Cost: l.Cost})
	}
	w.requests = requests
	if len(requests) == 1 {
		taken = s.borrower.Take(&requests[0])
	} else {
		taken = s.borrower.TakeAll(requests)
	}
	for i := range all {
		all[i].Decision = requests[i].Decision
	}
	for i := 0; !taken && i < len(requests); i++ {
		if requests[i].OnlyBlocks {
			w.addresses = append(w.addresses, askedAddress{key: requests[i].Key, gap: len(w.gaps), row: i})
		}
	}
	clear(requests)
	return taken
}

// askedAddress is a limit with UNLESSBLOCKED that no loan has decided.
type askedAddress struct {
	key      borrow.Key // shares the memory of the request
	gap, row int
}

// clearAddresses lets the addresses that the upstream has found not blocked use loans. The batch was sent after asked.
func (s *Store) clearAddresses(w *work, b *store.Batch, asked time.Time) {
	var room [4]check.Row
	var rows []check.Row
	for i := range w.addresses {
		a := &w.addresses[i]
		if i == 0 || a.gap != w.addresses[i-1].gap {
			g := &w.gaps[a.gap]
			reader := check.NewReader(g.call.reply(g.last))
			rows, _ = reader.Rows(check.CommandNamed(s.table.All[b.Requests[g.request].Cmd].Name), room[:0]) // none after an error
		}
		if a.row < len(rows) {
			s.borrower.Clear(&a.key, asked, string(rows[a.row].Reason))
		}
	}
}

// view returns bytes as a string without a copy. The borrower copies what it keeps.
func view(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// sendBorrows is the borrow.Send.
func (s *Store) sendBorrows(ctx context.Context, commands [][]string) []any {
	call, replies, answered := newCall(), make([]any, len(commands)), make(chan *node, 1)
	for _, words := range commands {
		add(call, words...)
	}
	// The timeout of a call may be longer than ctx, and must not be cut short: it ends the connection of all.
	if !s.spawn(func() { answered <- s.exchange(call, 0, resp.RESP2) }) {
		return replies
	}
	select {
	case <-ctx.Done():
	case n := <-answered:
		r := bufio.NewReader(bytes.NewReader(call.replies))
		for i := range call.ends {
			reply, err := resp.Read(r)
			if err != nil {
				break
			}
			replies[i] = s.grantOf(n, reply)
		}
	}
	return replies
}

// grantOf converts a reply to BORROW for the borrower.
func (s *Store) grantOf(n *node, reply resp.Reply) any {
	if err := replyError(reply.Text); reply.Kind == '-' {
		switch {
		case isDown(err):
			s.avoid(n, err)
			return nil
		case isUnknown(err):
			return nil
		case isDenial(err):
			s.report(err)
		}
		return borrow.Refusal(err)
	}
	fields := make([]any, len(reply.Items))
	for i, item := range reply.Items {
		if number, err := strconv.ParseInt(item.Text, 10, 64); err == nil && item.Kind == ':' {
			fields[i] = number
		} else {
			fields[i] = item.Text
		}
	}
	return fields
}
