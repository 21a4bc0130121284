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

// takeFromLoans decides the limits of one request from loans: all of them, or none. The borrower lets addresses share a
// loan only while the upstream confirms that no override tells them apart.
func (s *Store) takeFromLoans(w *batchScratch, all []command.Spending) (taken bool) {
	requests := w.requests[:0]
	for i := range all {
		l := &all[i]
		key := borrow.Key{Policy: unsafeString(l.Policy), Key: unsafeString(l.Key), Counter: unsafeString(l.Counter), From: unsafeString(l.From), OnlyBlocks: l.OnlyBlocks}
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
			w.addresses = append(w.addresses, addressCheck{key: requests[i].Key, forwarded: len(w.forwarded), row: i})
		}
	}
	clear(requests)
	return taken
}

// addressCheck is a limit with UNLESSBLOCKED that no loan has decided.
type addressCheck struct {
	key            borrow.Key // shares the memory of the request
	forwarded, row int
}

// markAddressesUnblocked lets the addresses that the upstream has found not blocked use loans. The batch was sent after asked.
func (s *Store) markAddressesUnblocked(w *batchScratch, b *store.Batch, sentAfter time.Time) {
	var buf [4]check.Row
	var rows []check.Row
	for i := range w.addresses {
		a := &w.addresses[i]
		if i == 0 || a.forwarded != w.addresses[i-1].forwarded {
			f := &w.forwarded[a.forwarded]
			reader := check.NewReader(f.call.reply(f.last))
			rows, _ = reader.Rows(check.CommandNamed(s.table.All[b.Requests[f.request].Cmd].Name), buf[:0]) // none after an error
		}
		if a.row < len(rows) {
			s.borrower.Clear(&a.key, sentAfter, string(rows[a.row].Reason))
		}
	}
}

// unsafeString returns bytes as a string without a copy. The borrower copies what it keeps.
func unsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// sendBorrows is the borrow.Send.
func (s *Store) sendBorrows(ctx context.Context, commands [][]string) []any {
	call, replies, answered := newCall(), make([]any, len(commands)), make(chan *node, 1)
	for _, args := range commands {
		addCommand(call, args...)
	}
	// The timeout of a call may be longer than ctx, and must not be cut short: it ends the connection of all.
	if !s.spawn(func() { answered <- s.sendToCurrentNode(call, 0, resp.RESP2) }) {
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
			replies[i] = s.convertBorrowReply(n, reply)
		}
	}
	return replies
}

// convertBorrowReply converts a reply to BORROW for the borrower.
func (s *Store) convertBorrowReply(n *node, reply resp.Reply) any {
	if err := replyError(reply.Text); reply.Kind == '-' {
		switch {
		case isUnavailableError(err):
			s.handleNodeUnavailable(n, err)
			return nil
		case isIndeterminateError(err):
			return nil
		case isPermissionError(err):
			s.reportError(err)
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
