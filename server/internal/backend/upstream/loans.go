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
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// takeFromLoans tries to decide a request from borrowed tokens. It decides all of the request's limits, or none.
// Client addresses share a loan only while the upstream confirms that no override treats them differently.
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

// reportLoansBeforeRefund adds the reports of a key's loans to the call, if r refunds that key. The upstream would
// otherwise refund nothing for a request that a loan has just allowed.
func (s *Store) reportLoansBeforeRefund(c *call, r *store.Request) {
	if r.DB != 0 || s.table.All[r.Cmd].Name != "refund" {
		return
	}
	for _, args := range s.borrower.Reports(unsafeString(r.Args[1])) {
		addCommand(c, args...)
	}
}

// addressCheck identifies a limit with UNLESSBLOCKED that is forwarded because no loan could decide it.
type addressCheck struct {
	key            borrow.Key // aliases the request's args
	forwarded, row int
}

// markAddressesUnblocked tells the borrower which addresses the upstream found not to be blocked, so that they may
// use loans. sentAfter is a time just before the batch was sent.
func (s *Store) markAddressesUnblocked(w *batchScratch, b *store.Batch, sentAfter time.Time) {
	var buf [4]check.Row
	var rows []check.Row
	for i := range w.addresses {
		a := &w.addresses[i]
		if i == 0 || a.forwarded != w.addresses[i-1].forwarded {
			f := &w.forwarded[a.forwarded]
			reader := resp.NewCursor(f.call.reply(f.last))
			rows, _ = check.ReadRows(&reader, check.CommandNamed(s.table.All[b.Requests[f.request].Cmd].Name), buf[:0]) // an error reply has no rows
		}
		if a.row < len(rows) {
			s.borrower.Clear(&a.key, sentAfter, string(rows[a.row].Reason))
		}
	}
}

// unsafeString converts b to a string without copying. This is safe because the borrower copies any string that it
// retains.
func unsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// sendBorrows sends the borrower's commands to the upstream. It implements borrow.Send.
func (s *Store) sendBorrows(ctx context.Context, commands [][]string) []any {
	call, replies, answered := newCall(), make([]any, len(commands)), make(chan *node, 1)
	for _, args := range commands {
		addCommand(call, args...)
	}
	// Send on a goroutine, because the call may outlast ctx. The call's timeout must not be shortened, since a
	// timeout closes the connection that all clients share.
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
