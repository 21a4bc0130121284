package savedcount

import (
	"github.com/stint-dev/stint/engine/internal/fields"
	"github.com/stint-dev/stint/engine/limit"
)

// versionWithEnd begins a record that has an OverrideEnd. Its two times follow, and then a record of version 1.
const versionWithEnd = 2

// OverrideEnd is the end of a temporary override with another calendar. The zero value is none.
type OverrideEnd struct {
	At    int64 // the last instant of the override, unix ns
	Until int64 // when the override's window of that instant ends, unix ns
}

// Append appends the beginning of a record, which Counts.Append completes.
func (e OverrideEnd) Append(dst []byte) []byte {
	if e == (OverrideEnd{}) {
		return dst
	}
	return fields.Append(append(dst, versionWithEnd), e.At, e.Until)
}

// CutOverrideEnd returns the OverrideEnd of a record unless its window is over at now, and the rest for Decode.
func CutOverrideEnd(record []byte, now int64) (end OverrideEnd, counts []byte) {
	if len(record) == 0 || record[0] != versionWithEnd {
		return OverrideEnd{}, record
	}
	r := fields.Reader{Rest: record[1:]}
	end = OverrideEnd{At: r.Number(limit.MaxBan), Until: r.Number(limit.MaxBan)}
	switch {
	case r.Bad:
		return OverrideEnd{}, nil
	case end.Until <= now:
		return OverrideEnd{}, r.Rest
	}
	return end, r.Rest
}
