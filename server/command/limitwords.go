package command

import (
	"slices"

	"github.com/stint-dev/stint/server/internal/check"
)

// These are views of a parsed check as words. The server uses the check itself; they remain because they were released.

// LimitWords is one limit of LIMITALL or ENFORCE.
type LimitWords struct {
	Words    [][]byte // the same command with only some of these after its head is valid too
	CostAt   int      // in Words
	Slot     uint16
	Together bool // all or nothing with the others that have this
}

// EachLimit calls f with the limits of LIMITALL or ENFORCE, or with none if the command will reject their number or
// form. It returns the words before the first.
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

// AppendLimitsTail completes part, which is the LIMITALL or ENFORCE in args with only some of its limits, with the words
// that hold for all of them. A TTL that is for the IDs of other parts is left out, because it would be an error.
// An invalid tail stays whole, so that every part is rejected.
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
