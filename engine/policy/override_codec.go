package policy

import (
	"encoding/binary"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/limit"
)

// overrideFormat is the first byte of what Append writes. No number begins like it.
const overrideFormat = 1

// Append appends the override, but for its end, in a form that Decode reads:
//
//	format, rule, mark (uvarint), with a limit A, B, C (uvarints), with otherZone the
//	length of the zone's name and that, note to the end
//
// mark is the Overrides of the policy that it is for. With a billing day, the form is overrideFormat2. A raise has
// no such form.
func (o *Override) Append(dst []byte, mark int64) []byte {
	if o.Day != 0 {
		return o.appendWithDay(dst, mark)
	}
	rule := o.Rule
	if o.Zone != nil {
		rule = otherZone
	}
	dst = binary.AppendUvarint(append(dst, overrideFormat, byte(rule)), uint64(mark))
	if o.Rule == OtherLimit {
		dst = appendLimit(dst, o.Limit)
	}
	if o.Zone != nil {
		dst = appendZone(dst, o.Zone)
	}
	return append(dst, o.Note...)
}

// Decode reads what Append wrote for a key of p, but for the note, which it returns. It is
// false for an override that does not count: p was deleted since, or its limit is none of p's algorithm.
func (o *Override) Decode(b []byte, p *Policy) (note []byte, ok bool) {
	if len(b) < 2 || (b[0] != overrideFormat && b[0] != overrideFormat2) {
		return nil, false
	}
	format := b[0]
	*o = Override{Rule: Rule(b[1])}
	generation, b := cutUvarint(b[2:])
	if generation != p.Overrides || b == nil {
		return nil, false
	}
	if format == overrideFormat2 {
		return o.decodeWithDay(b, p)
	}
	switch o.Rule {
	case Open, Block:
		return b, true
	case OtherLimit, otherZone:
		b = decodeLimit(b, &o.Limit)
		if o.Rule == otherZone {
			o.Rule = OtherLimit
			o.Zone, b = decodeZone(b)
		}
		return b, b != nil && o.Suits(p)
	}
	return nil, false
}

// Owns reports whether b, which Override.Append wrote, has the mark of the policy.
func (p *Policy) Owns(b []byte) bool {
	if len(b) < 2 {
		return false
	}
	generation, rest := cutUvarint(b[2:])
	return rest != nil && generation == p.Overrides
}

// overrideFormat2 takes the place of overrideFormat in overrides with a billing day. Their keys never expire, so the
// record has the end of the rule:
//
//	format, rule, mark, day, Until (uvarints), with a limit A, B, C (uvarints), the length of the
//	zone's name and that, or 0 for the policy's, note to the end
const overrideFormat2 = 2

func (o *Override) appendWithDay(dst []byte, generation int64) []byte {
	dst = append(dst, overrideFormat2, byte(o.Rule))
	for _, x := range [...]int64{generation, int64(o.Day), o.Until} {
		dst = binary.AppendUvarint(dst, uint64(x))
	}
	if o.Rule == OtherLimit {
		dst = appendLimit(dst, o.Limit)
	}
	if o.Zone == nil {
		dst = append(dst, 0)
	} else {
		dst = appendZone(dst, o.Zone)
	}
	return append(dst, o.Note...)
}

// decodeWithDay reads what follows the mark. Under another algorithm the day has no effect, but an exemption or a block has.
func (o *Override) decodeWithDay(b []byte, p *Policy) (note []byte, ok bool) {
	day, b := cutUvarint(b)
	if day < 1 || day > calendar.MaxDay {
		return nil, false
	}
	o.Day = uint8(day)
	o.Until, b = cutUvarint(b)
	switch o.Rule {
	case Open, Block, SameLimit:
	case OtherLimit:
		b = decodeLimit(b, &o.Limit)
		if checkLimit(limit.KindCalendar, o.Limit) != nil {
			return nil, false
		}
		if p.Kind != limit.KindCalendar || !o.Suits(p) {
			o.Rule, o.Limit = SameLimit, limit.Params{}
		}
	default:
		return nil, false
	}
	if len(b) > 0 && b[0] == 0 {
		return b[1:], true
	}
	o.Zone, b = decodeZone(b)
	return b, b != nil
}

// ShiftOverride returns what Override.Append has written, with the end that it holds moved by at. Only the record of
// an override with a billing day holds one.
func ShiftOverride(record []byte, at func(int64) int64) []byte {
	if len(record) < 2 || record[0] != overrideFormat2 {
		return record
	}
	_, b := cutUvarint(record[2:]) // the mark
	_, b = cutUvarint(b)           // the day
	until, rest := cutUvarint(b)
	if rest == nil {
		return record
	}
	head := record[: len(record)-len(b) : len(record)-len(b)]
	return append(binary.AppendUvarint(head, uint64(at(until))), rest...)
}
