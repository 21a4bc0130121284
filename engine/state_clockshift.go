package engine

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/layers"
	"github.com/stint-dev/stint/engine/internal/loans"
	"github.com/stint-dev/stint/engine/internal/receipt"
	"github.com/stint-dev/stint/engine/internal/report"
	"github.com/stint-dev/stint/engine/internal/savedcount"
	"github.com/stint-dev/stint/engine/internal/usagehistory"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// ShiftChunk appends a chunk's changes to dst with their timestamps moved to another clock. from and to are the
// same instant on the old and the new clock, in unix ns within 0 … limit.MaxTime.
//
// Each key keeps its usage and its remaining TTL, and expired keys are deleted. Fixed and sliding windows are
// aligned to the clock, so their usage moves into the new clock's current window. Usage that a fast clock recorded
// in future periods moves back to the current period. Where that is impossible, a gap record, which marks the
// history as unreliable, is added to the chunk. Either outcome replaces the gaps that the server stored for this
// usage.
//
// ShiftChunk fails if the chunk contains a patch (OpPatch). Chunks from Dump and Frozen contain none. Other errors
// come from VisitChunk.
func ShiftChunk(dst, chunk []byte, from, to int64) ([]byte, error) {
	s, misdated, inSlot := clockShift{from, to}, int64(Forever), uint16(0)
	err := VisitChunk(chunk, func(c *Change) error {
		switch {
		case c.Op == OpPatch:
			return errors.New("cannot shift timestamps in a state that contains incremental patches: use a backup of a running server")
		case c.Op == codec.OpPolicyFile:
			dst = codec.AppendHead(dst, c.Op, c.DB, s.shiftPolicyFile(c.Key))
		case c.Op != OpPut:
			dst = codec.AppendHead(dst, c.Op, c.DB, c.Key)
		case c.Value.Expiry() <= from:
			dst = AppendDelete(dst, c.DB, c.Key)
		case c.DB == codec.Gaps && c.Value.Kind == limit.KindData:
			dst = s.appendStoredGap(dst, c)
		case c.Value.Kind == limit.KindLedger:
			since := s.shiftHistory(c.Value.Object.(*usagehistory.Stored))
			if since < misdated {
				misdated, inSlot = since, SlotOf(c.DB, c.Key)
			}
			dst = codec.AppendPut(dst, c.DB, c.Key, &c.Value)
		default:
			s.shiftValue(c.DB, &c.Value)
			dst = codec.AppendPut(dst, c.DB, c.Key, &c.Value)
		}
		return nil
	})
	if err == nil && misdated != Forever {
		dst = s.appendGap(dst, misdated, inSlot)
	}
	return dst, err
}

// clockShift moves instants from one clock to another.
type clockShift struct{ from, to int64 }

func (s clockShift) shiftInstant(t int64) int64 { return shiftTime(t, s.to-s.from) }

// shiftPolicyFile shifts the time at which the policies file was read. A corrupt record is returned unchanged, for
// the loader to reject.
func (s clockShift) shiftPolicyFile(record []byte) []byte {
	read, n := binary.Uvarint(record)
	if n <= 0 || read == 0 || read > math.MaxInt64 {
		return record
	}
	return append(binary.AppendUvarint(nil, uint64(s.shiftInstant(int64(read)))), record[n:]...)
}

// shiftValue shifts the timestamps in an unexpired value.
func (s clockShift) shiftValue(db uint8, v *limit.Value) {
	switch {
	case v.Kind == limit.KindReceipt && v.Ban == receipt.Reported: // its report holds the end of the TTL
	case v.Ban > s.from:
		v.Ban = s.shiftInstant(v.Ban)
	default:
		v.Ban = 0
	}
	switch v.Kind {
	case limit.KindBucket, limit.KindLeak:
		v.SetBucket(s.shiftBucket(v.Bucket()))
	case limit.KindFixed, limit.KindSliding:
		r := v.Look(s.from)
		used := min(r.Limit-r.Remaining, 2*limit.MaxUnits)
		start := s.to - s.to%view.Period(v.Limit)
		switch {
		case used == 0:
			view.ClearUsage(v)
		case v.Kind == limit.KindFixed:
			v.SetFixed(limit.Fixed{Start: start, Count: used})
		default:
			v.SetSliding(limit.Sliding{Start: start, Cur: used})
		}
	case limit.KindCalendar:
		if view.End(v.Limit) <= s.from {
			view.ClearUsage(v)
		}
		// The next decision realigns the window with the calendar.
		s.shiftWindow(&v.Limit)
	case limit.KindNumber:
		if codec.SpaceOf(db).Has(codec.Accounting) {
			// Receipt times shift with their windows, not by a fixed offset, so extend the reset marker to cover
			// every receipt until it expires.
			*v = view.Mark{At: max(s.shiftInstant(view.MarkOf(v).At), s.to), Until: s.to + MaxReceiptTTL}.Value()
		} else {
			n := view.NumberOf(v)
			n.Until = s.shiftInstant(n.Until)
			*v = n.Value()
		}
	case limit.KindLayers:
		v.Object.(*layers.Record).Shift(s.shiftInstant)
	case limit.KindGrants:
		v.Object.(*grants.Account).Shift(s.shiftWindow, s.shiftInstant)
	case limit.KindReceipt:
		r := receipt.Of(v)
		s.shiftReceipt(&r)
		r.Store(v)
	case limit.KindLog:
		old, moved := v.Log(), new(limit.Log)
		for i := range old.Len() {
			if at, cost := old.At(i); at+view.Period(v.Limit) > s.from {
				moved.Apply(limit.LogChange{At: s.shiftInstant(at), Cost: cost})
			}
		}
		v.Object = moved
	case limit.KindLeases:
		old, moved := v.Leases(), new(limit.Leases)
		for i := range old.Len() {
			if l := old.At(i); l.Expiry > s.from {
				moved.Apply(limit.LeaseChange{Now: s.to, ID: []byte(l.ID), Cost: l.Cost, Expiry: s.shiftInstant(l.Expiry)})
			}
		}
		v.Object = moved
	case limit.KindLoans:
		v.Object.(*loans.Bucket).Shift(s.shiftBucket, s.shiftInstant)
	case limit.KindData:
		o := v.Object.(*data.Object)
		until := s.shiftInstant(o.Until(v.Limit))
		change := data.AppendLife(nil, until)
		if codec.SpaceOf(db).Has(codec.Timestamped) && o.Type() == data.String {
			var record data.Value
			o.Open(&record)
			record.SetText(s.shiftRecord(db, record.Text()))
			change = data.AppendWhole(nil, &record, until)
		}
		o.Change(&limit.Change{Data: change})
	}
}

// shiftRecord shifts the timestamps in an encoded override or report, or in a key's saved counts.
func (s clockShift) shiftRecord(db uint8, text []byte) []byte {
	switch codec.SpaceOf(db).Base {
	case codec.Overrides:
		return policy.ShiftOverride(text, s.shiftInstant)
	case codec.Reports:
		return report.Shift(text, s.shiftInstant)
	case codec.Saved:
		return s.shiftSavedCounts(text)
	}
	panic("engine: shiftRecord lacks a case for a timestamped space")
}

func (s clockShift) shiftSavedCounts(text []byte) []byte {
	end, text := savedcount.CutOverrideEnd(text, s.from)
	if end.Until != 0 {
		end = savedcount.OverrideEnd{At: min(s.shiftInstant(end.At), limit.MaxBan), Until: min(s.shiftInstant(end.Until), limit.MaxBan)}
	}
	counts := savedcount.Decode(nil, text, s.from)
	counts.Shift(s.shiftWindow)
	return counts.Append(end.Append(nil))
}

// shiftHistory shifts a usage history. If some usage is left in the wrong period, it returns the time at which that
// usage begins, in unix ns. Otherwise it returns Forever.
func (s clockShift) shiftHistory(stored *usagehistory.Stored) int64 {
	var l usagehistory.Ledger
	stored.Unpack(&l)
	expires := l.Expires
	m, misdated := l.ResetClock(s.to, func(t int64) int64 { return min(s.shiftInstant(t), limit.MaxBan) })
	// The expiry may have been set before the clock jumped, so retain the history for now. Histories.Review
	// computes the correct expiry.
	l.Retain(max(l.Expires, min(expires, s.to+maxGrace)))
	stored.Pack(&l)
	if !misdated {
		return Forever
	}
	return m.Since
}

// appendGap appends a gap record for usage that was recorded in the wrong period. The argument since is when that
// usage begins, in unix ns. Other chunks may add the same gap with a different start, so the start is part of the
// gap's key.
func (s clockShift) appendGap(dst []byte, since int64, inSlot uint16) []byte {
	const hour = 60 * minuteNs
	g := gap.Gap{Cause: gap.Clock, From: since / hour * hour, To: s.to, DB: gap.AllDatabases}
	key := fmt.Appendf(binary.BigEndian.AppendUint16(nil, inSlot), "%s %d", g.ID(), g.From/hour) // see ownedSlotPrefix
	return appendPutGap(dst, key, g)
}

// appendStoredGap copies a stored gap record to dst. A clock gap that extends into the future is truncated to the
// new current time. It is deleted instead if it has not been accepted and the shift rewinds all its periods. In
// that case, each history moves its usage back or adds its own gap.
func (s clockShift) appendStoredGap(dst []byte, c *Change) []byte {
	var record data.Value
	c.Value.Object.(*data.Object).Open(&record)
	g := gap.Decode(record.Text())
	switch {
	case g.Cause != gap.Clock || g.To <= s.to:
		return codec.AppendPut(dst, c.DB, c.Key, &c.Value)
	case g.Accepted == 0 && g.Curable > s.to+usagehistory.Margin:
		return AppendDelete(dst, c.DB, c.Key)
	}
	g.To, g.Curable = max(s.to, g.From), 0
	return appendPutGap(dst, c.Key, g)
}

func appendPutGap(dst, key []byte, g gap.Gap) []byte {
	var text data.Value
	text.Open(data.String, g.Append(nil))
	v := limit.Value{Kind: limit.KindData, Object: limit.KindData.NewObject()}
	v.Object.Change(&limit.Change{Data: data.AppendWhole(nil, &text, Forever)})
	return codec.AppendPut(dst, codec.Gaps, key, &v)
}

// shiftWindow moves the bounds of a calendar window.
func (s clockShift) shiftWindow(l *limit.Params) {
	w := limit.CalendarLimitOf(*l)
	if w.End == limit.LifetimeEnd {
		return
	}
	w.Start = s.shiftInstant(w.Start) / secondNs * secondNs
	w.End = (max(s.shiftInstant(w.End), 1) + secondNs - 1) / secondNs * secondNs
	*l = w.Params()
}

// shiftReceipt shifts a receipt so that its request is in the current window if and only if it was before.
func (s clockShift) shiftReceipt(r *receipt.Receipt) {
	at := min(s.shiftInstant(r.At), limit.MaxTime)
	switch r.Kind {
	case limit.KindCalendar:
		s.shiftWindow(&r.Limit)
	case limit.KindFixed, limit.KindSliding:
		period := view.Period(r.Limit)
		start := s.to - s.to%period
		if r.At/period == s.from/period {
			at = max(at, start)
		} else {
			at = max(min(at, start-1), 0)
		}
	}
	r.At, r.Seq = at, 0
}

// shiftBucket shifts a bucket's timestamp. It does so even for a bucket that is already full, because the tokens of
// an expired loan start refilling at a time in the past.
func (s clockShift) shiftBucket(b limit.Bucket) limit.Bucket {
	if b.FullAt == 0 || s.shiftInstant(b.FullAt) == 0 {
		return limit.Bucket{}
	}
	return limit.Bucket{FullAt: s.shiftInstant(b.FullAt), Rem: b.Rem}
}
