package command

import (
	"slices"

	"github.com/stint-dev/stint/server/internal/check"
)

// This file exposes a parsed check as slices of arguments. The server uses check.Check directly; this API remains
// for backward compatibility.

// LimitWords holds the arguments of one limit of LIMITALL or ENFORCE.
type LimitWords struct {
	// Words holds the limit's arguments. To build a command for a subset of the limits, append their Words to the
	// head that EachLimit returns.
	Words    [][]byte
	CostAt   int // index of the cost in Words
	Slot     uint16
	Together bool // all limits with this flag are charged atomically
}

// EachLimit calls f for each limit of a LIMITALL or ENFORCE. It does not call f if args cannot be split into a
// valid number of limits. It returns the arguments before the first limit.
func EachLimit(c *Command, args [][]byte, f func(LimitWords)) (head [][]byte) {
	parsed := check.Parse(c.check, args)
	defer parsed.Free()
	head, size, costAt := args[:1], 3, 2
	if c.check == check.CmdEnforce {
		head, size, costAt = args[:2], check.EnforceWords, 3
	}
	rest := args[len(head):]
	for i := 0; i < len(parsed.Limits) && !parsed.Malformed; i++ {
		l, n := &parsed.Limits[i], size
		if c.check == check.CmdLimitAll && l.ID != nil {
			n += 2
		}
		f(LimitWords{Words: rest[:n], CostAt: costAt, Slot: l.Slot(), Together: l.Handling == check.Together})
		rest = rest[n:]
	}
	return head
}

// AppendLimitsTail appends the trailing options of the LIMITALL in args to part. The part argument is a copy of
// that command with a subset of its limits. For ENFORCE nothing is appended. TTL is omitted if part has no ID,
// because it would be an error. Invalid options are copied unchanged, so that every part is rejected.
func AppendLimitsTail(part [][]byte, c *Command, args [][]byte) [][]byte {
	if c.check != check.CmdLimitAll {
		return part
	}
	whole, own := check.Parse(c.check, args), check.Parse(c.check, part)
	defer whole.Free()
	defer own.Free()
	if whole.Malformed {
		return part
	}
	tail := args[1:]
	EachLimit(c, args, func(l LimitWords) { tail = tail[len(l.Words):] })
	invalidTail := whole.Err != nil && whole.Err.Limit < 0
	for option := range slices.Chunk(tail, 2) {
		if invalidTail || own.HasID() || !EqualFold(option[0], "TTL") {
			part = append(part, option...)
		}
	}
	return part
}
