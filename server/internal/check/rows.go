package check

import (
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/resp"
)

// Reason explains the result in a row. It is a policy.Reason, or the name of the failure mode that was applied.
// Later releases may send other values.
type Reason string

// The reasons that the server acts on.
const (
	ReasonOK      Reason = "ok"
	ReasonQuota   Reason = "quota"
	ReasonReduced Reason = "reduced"
	ReasonBanned  Reason = "banned"
	ReasonExempt  Reason = "exempt"
	ReasonBlocked Reason = "blocked"
	ReasonShadow  Reason = "shadow"
	ReasonRepeat  Reason = "repeat"

	// ReasonAddress replaces ReasonBlocked when the block applies to the UNLESSBLOCKED address and not to the key.
	// Sidecars and clients thus know whom to deny in an outage. CHECK and HTTP do not show this reason.
	ReasonAddress Reason = "address"

	ReasonOpen   Reason = "open"
	ReasonClosed Reason = "closed"
	ReasonLocal  Reason = "local"
	ReasonError  Reason = "error" // the limit was not decided, and neither allows nor denies
)

var reasons = [...]Reason{
	ReasonOK, ReasonQuota, ReasonReduced, ReasonBanned, ReasonExempt, ReasonBlocked, ReasonShadow, ReasonRepeat,
	ReasonOpen, ReasonClosed, ReasonLocal, ReasonError, ReasonAddress,
}

// parseReason converts text to a Reason. It allocates only for a reason that this release does not know.
func parseReason(text []byte) Reason {
	for _, r := range &reasons {
		if string(text) == string(r) {
			return r
		}
	}
	return Reason(text)
}

// ReasonOfMode returns the Reason for a limit that was decided by the given failure mode.
func ReasonOfMode(mode policy.FailMode) Reason { return Reason(mode.String()) }

// IsFailureMode reports whether the result came from a failure mode rather than from the store.
func (r Reason) IsFailureMode() bool {
	return r == ReasonOpen || r == ReasonClosed || r == ReasonLocal || r == ReasonError
}

// IsBlockOrBan reports whether the request was denied by a block or ban, regardless of the counter.
func (r Reason) IsBlockOrBan() bool {
	return r == ReasonBlocked || r == ReasonBanned || r == ReasonAddress
}

// Row is the result of one limit.
type Row struct {
	limit.Result
	Reason Reason

	Policy []byte // only in LIMITALL and CHECK

	// ENFORCE replies do not include the lease fields.
	HasLease bool   // set for a concurrency policy, whose rows have a lease field
	Lease    []byte // the lease ID; nil if no lease is held

	// NextMs is the result of engine.Tx.NextUnitMs. No reply has it, so it is known only in the rows of a Call.
	NextMs  int64
	HasNext bool

	Error string // only in ENFORCE: the error reply that says why the limit was not decided
}

// FirstDenied returns the index of the first row that denies, or −1.
func FirstDenied(rows []Row) int {
	for i := range rows {
		if rows[i].Allowed == 0 {
			return i
		}
	}
	return -1
}

// WaitMs returns the wait for an all-or-nothing check, in milliseconds. If any row denies, it is the time until all
// denying limits would allow, or −1 for never. Otherwise it is the longest delay.
func WaitMs(rows []Row) int64 {
	allowed := FirstDenied(rows) < 0
	longest := uint64(0) // unsigned, so that −1 is the longest
	for i := range rows {
		if allowed || rows[i].Allowed == 0 {
			longest = max(longest, uint64(rows[i].WaitMs))
		}
	}
	return int64(longest)
}

// WriteLimitReply writes the reply to LIMIT.
func WriteLimitReply(w *resp.Writer, r *Row) {
	more := 1
	if r.HasLease {
		more++
	}
	w.Ints5And(more, r.Allowed, r.Limit, r.Remaining, r.WaitMs, r.ResetMs)
	r.writeReasonAndLease(w)
}

// WriteLimitAllReply writes the reply to LIMITALL.
func WriteLimitAllReply(w *resp.Writer, rows []Row) {
	if denied := FirstDenied(rows); denied < 0 {
		w.B = append(w.B, "*4\r\n:1\r\n:-1\r\n"...)
	} else {
		w.B = append(w.B, "*4\r\n:0\r\n"...)
		w.Int(int64(denied))
	}
	w.Int(WaitMs(rows))
	WriteRows(w, rows)
}

// WriteRows writes the array of rows in a reply to LIMITALL or CHECK.
func WriteRows(w *resp.Writer, rows []Row) {
	w.Array(len(rows))
	for i := range rows {
		r := &rows[i]
		fields := byte('7')
		if r.HasLease {
			fields++
		}
		w.B = append(w.B, '*', fields, '\r', '\n')
		w.Bulk(r.Policy)
		out := w.B
		for _, n := range [...]int64{r.Allowed, r.Limit, r.Remaining, r.WaitMs, r.ResetMs} {
			if uint64(n) < 10 {
				out = append(out, ':', byte('0'+n), '\r', '\n')
			} else {
				out = resp.AppendInt(out, n)
			}
		}
		w.B = out
		r.writeReasonAndLease(w)
	}
}

// WriteEnforceReply writes the reply to ENFORCE.
func WriteEnforceReply(w *resp.Writer, rows []Row) {
	w.Array(len(rows))
	for i := range rows {
		r := &rows[i]
		w.Ints5And(2, r.Allowed, r.Limit, r.Remaining, r.WaitMs, r.ResetMs)
		r.writeReason(w)
		w.BulkString(r.Error)
	}
}

// writeReason writes the reason as a simple string. Unlike Writer.Simple, it does not scan for line breaks, since a
// reason is a single word.
func (r *Row) writeReason(w *resp.Writer) {
	w.B = append(append(append(w.B, '+'), r.Reason...), '\r', '\n')
}

func (r *Row) writeReasonAndLease(w *resp.Writer) {
	r.writeReason(w)
	switch {
	case !r.HasLease:
	case r.Lease == nil:
		w.Null()
	default:
		w.Bulk(r.Lease)
	}
}
