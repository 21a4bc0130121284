package policy

import (
	"encoding/binary"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/limit"
)

// overrideFormat is the first byte of an encoded override without a billing day. No decimal number starts with this
// byte, so the record cannot be mistaken for an integer.
const overrideFormat = 1

// Append appends the encoding of the override, without its expiry, for Decode to read:
//
//	one byte each    format, rule
//	uvarint          mark
//	for a limit      A, B, C as uvarints
//	for otherZone    the length of the zone's name, and the name
//	remaining bytes  note
//
// mark is the policy's generation (Policy.Overrides). An override with a billing day uses overrideFormat2 instead.
// Raises (Times and Plus) cannot be encoded with Append.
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

// Decode decodes the output of Append for a key of p. It returns the note instead of setting o.Note. ok is false if
// the record is corrupt, belongs to a deleted policy, or has a limit that is invalid for p's algorithm. In the last
// case, a record with a billing day is instead decoded without its limit.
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

// Owns reports whether the encoded override b belongs to p, rather than to a deleted policy with the same name. It
// compares the generation in b with p.Overrides.
func (p *Policy) Owns(b []byte) bool {
	if len(b) < 2 {
		return false
	}
	generation, rest := cutUvarint(b[2:])
	return rest != nil && generation == p.Overrides
}

// overrideFormat2 is the encoding of overrides with a billing day. Such a record never expires, so it stores the
// rule's expiry itself:
//
//	one byte each    format, rule
//	uvarints         generation, day, Until
//	for a limit      A, B, C as uvarints
//	zone             the length of its name (0 for the policy's zone), and the name
//	remaining bytes  note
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

// decodeWithDay decodes the fields of overrideFormat2 that follow the generation. If p is no longer a calendar
// window, the day has no effect, but an exemption or a block still applies.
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

// ShiftOverride returns the encoded override with its expiry t replaced by at(t). Only overrides with a billing day
// encode an expiry, so other records are returned unchanged.
func ShiftOverride(record []byte, at func(int64) int64) []byte {
	if len(record) < 2 || record[0] != overrideFormat2 {
		return record
	}
	_, b := cutUvarint(record[2:]) // skip the generation
	_, b = cutUvarint(b)           // skip the billing day
	until, rest := cutUvarint(b)
	if rest == nil {
		return record
	}
	head := record[: len(record)-len(b) : len(record)-len(b)]
	return append(binary.AppendUvarint(head, uint64(at(until))), rest...)
}
