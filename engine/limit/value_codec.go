package limit

import (
	"encoding/binary"
	"fmt"
	"math/bits"
)

// An encoded value begins with its kind. A kind up to lastNarrowKind is stored in the low bits of the first byte.
// For other kinds, the first byte has valueWide set and the second byte holds the kind. If valueBanned is set, the
// end of the ban comes next. The fields below follow, as unsigned varints (encoding/binary):
//
//	bucket, leak  A, B, C, FullAt, Rem
//	fixed         A, C, Start/C, Count
//	sliding       A, C, Start/C, Prev, Cur
//	log, leases   A, C, the output of Object.Append
//	number        0, the expiry, the number (signed)
//	calendar      A, B/10^9, (C − B)/10^9, Count, and for kindOverage also W[1]
//	receipt       A, B, C, W[0] − Ban (signed), the low 53 bits of W[1], its other bits, W[2]
//	any other     A, B, C, the output of Object.Append
const (
	valueBanned = 0x08
	valueWide   = 0x10

	lastNarrowKind = KindLeases
)

func appendKind(dst []byte, k Kind, flags byte) []byte {
	if k <= lastNarrowKind {
		return append(dst, flags|byte(k))
	}
	return append(dst, flags|valueWide, byte(k))
}

// LevelOf returns the format level (see Value.Level) of a value encoded by AppendValue.
func LevelOf(value []byte) int {
	if value[0]&valueWide == 0 {
		return 1
	}
	d := decoder{b: value[2:]}
	if value[0]&valueBanned != 0 {
		d.readUvarint()
	}
	k, units := Kind(value[1]), d.readUvarint()
	switch {
	case k < KindData:
	case k == kindOverage:
		return overageLevel
	case units == 0 && k.allowsZeroLimit():
		v, _, _ := DecodeValue(value)
		return v.Level()
	default:
		if o, ok := objectKinds[k&MaxKind].empty.(leveledObject); ok {
			d.readUvarint() // skip Limit.B
			d.readUvarint() // skip Limit.C
			return o.LevelOf(d.b)
		}
	}
	return k.Level()
}

// readKind is the inverse of appendKind. Errors wrap ErrDamaged or ErrVersion.
func (d *decoder) readKind() (k Kind, flags byte, err error) {
	flags = d.readByte()
	switch {
	case flags >= 2*valueWide:
		return 0, 0, fmt.Errorf("cannot read a value in format %d: %w", flags>>4, ErrVersion)
	case flags&valueWide != 0:
		k = Kind(d.readByte())
		if k <= lastNarrowKind {
			d.failed = true
		}
	default:
		k = Kind(flags &^ valueBanned)
		if k == None || k > lastNarrowKind {
			d.failed = true
		}
	}
	switch {
	case d.failed:
		return 0, 0, errMalformed
	case !k.isKnown() && k != kindOverage:
		return 0, 0, fmt.Errorf("cannot read a value of kind %d: %w", k, ErrVersion)
	}
	return k, flags, nil
}

// AppendValue appends the encoding of v, which must be valid, for DecodeValue to read. It usually takes 12 to 30
// bytes, plus about 5 per entry of a sliding log.
func AppendValue(dst []byte, v *Value) []byte {
	if v.Ban > 0 {
		dst = appendUvarint(appendKind(dst, v.storedKind(), valueBanned), v.Ban)
	} else {
		dst = appendKind(dst, v.storedKind(), 0)
	}
	dst = appendUvarint(dst, v.Limit.A)
	switch v.Kind {
	case KindBucket, KindLeak:
		dst = appendUvarint(dst, v.Limit.B)
		dst = appendUvarint(dst, v.Limit.C)
		dst = appendUvarint(dst, v.W[0])
		dst = appendUvarint(dst, v.W[1])
	case KindFixed:
		dst = appendUvarint(dst, v.Limit.C)
		dst = appendUvarint(dst, v.W[0]/v.Limit.C)
		dst = appendUvarint(dst, v.W[1])
	case KindSliding:
		dst = appendUvarint(dst, v.Limit.C)
		dst = appendUvarint(dst, v.W[0]/v.Limit.C)
		dst = appendUvarint(dst, v.W[1])
		dst = appendUvarint(dst, v.W[2])
	case KindNumber:
		dst = binary.AppendVarint(appendUvarint(dst, v.W[0]), v.W[1])
	case KindReceipt:
		dst = binary.AppendVarint(appendUvarint(appendUvarint(dst, v.Limit.B), v.Limit.C), v.W[0]-v.Ban)
		dst = appendUvarint(appendUvarint(appendUvarint(dst, v.W[1]&MaxUnits), v.W[1]>>53), v.W[2])
	case KindCalendar:
		dst = appendUvarint(dst, v.Limit.B/calendarStep)
		dst = appendUvarint(dst, (v.Limit.C-v.Limit.B)/calendarStep)
		dst = appendUvarint(dst, v.W[0])
		if v.W[1] != 0 {
			dst = appendUvarint(dst, v.W[1])
		}
	default:
		if v.Kind > lastNarrowKind {
			dst = appendUvarint(dst, v.Limit.B)
		}
		dst = appendUvarint(dst, v.Limit.C)
		dst = v.ObjectOf(v.Kind).Append(dst)
	}
	return dst
}

// appendUvarint is a faster binary.AppendUvarint. Most fields of a value are times, for which the standard loop
// takes up to nine iterations. This version spreads all 7-bit groups over the bytes of one word at once (SWAR).
func appendUvarint(dst []byte, x int64) []byte {
	const more = 0x80808080_80808080 // varint continuation bits
	n := uint64(x)
	switch {
	case n < 1<<7:
		return append(dst, byte(n))
	case x < 0:
		return binary.AppendUvarint(dst, n)
	}
	groups := n&0x0fffffff | n<<4&0x0fffffff_00000000
	groups = groups&0x00003fff_00003fff | groups<<2&0x3fff0000_3fff0000
	groups = groups&0x007f007f_007f007f | groups<<1&0x7f007f00_7f007f00
	if n >= 1<<56 {
		return append(binary.LittleEndian.AppendUint64(dst, groups|more), byte(n>>56))
	}
	unusedBits := bits.LeadingZeros64(groups) & 56 // rounded down to whole bytes; the mask also lets the compiler omit the shift's range check
	dst = binary.LittleEndian.AppendUint64(dst, groups|more>>8>>unusedBits)
	return dst[:len(dst)-unusedBits/8]
}

// DecodeValue decodes a value written by AppendValue and returns the remaining bytes. It rejects a value that fails
// Valid, so that decisions can trust the state. Errors wrap ErrDamaged or ErrVersion. On success, only decoding an
// Object allocates; a sliding log allocates at most about eight bytes per encoded byte.
func DecodeValue(b []byte) (v Value, rest []byte, err error) {
	d := decoder{b: b}
	kind, flags, err := d.readKind()
	if err != nil {
		return Value{}, nil, err
	}
	v.Kind = kind
	if flags&valueBanned != 0 {
		v.Ban = d.readUvarint()
		if v.Ban == 0 {
			d.failed = true
		}
	}
	v.Limit.A = d.readUvarint()
	switch v.Kind {
	case KindBucket, KindLeak:
		v.Limit.B, v.Limit.C = d.readUvarint(), d.readUvarint()
		v.W[0], v.W[1] = d.readUvarint(), d.readUvarint()
	case KindFixed:
		v.Limit.C = d.readUvarint()
		v.W[0] = d.readMultipleOf(v.Limit.C)
		v.W[1] = d.readUvarint()
	case KindSliding:
		v.Limit.C = d.readUvarint()
		v.W[0] = d.readMultipleOf(v.Limit.C)
		v.W[1], v.W[2] = d.readUvarint(), d.readUvarint()
	case KindNumber:
		v.W[0], v.W[1] = d.readUvarint(), d.readVarint()
	case KindReceipt:
		v.Limit.B, v.Limit.C = d.readUvarint(), d.readUvarint()
		v.W = [3]int64{v.Ban + d.readVarint(), d.readUvarint() | d.readMultipleOf(1<<53), d.readUvarint()}
	case KindCalendar, kindOverage:
		v.Kind = KindCalendar
		v.Limit.B = d.readMultipleOf(calendarStep)
		length := d.readMultipleOf(calendarStep)
		v.Limit.C = v.Limit.B + min(length, 1<<63-1-v.Limit.B)
		v.W[0] = d.readUvarint()
		if kind == kindOverage {
			v.W[1] = d.readUvarint()
			d.failed = d.failed || v.W[1] == 0
		}
	default:
		if kind > lastNarrowKind {
			v.Limit.B = d.readUvarint()
		}
		v.Limit.C = d.readUvarint()
		v.Object = kind.NewObject()
		d.b, err = v.Object.Decode(d.b)
		if err != nil {
			return Value{}, nil, err
		}
	}
	if d.failed {
		return Value{}, nil, errMalformed
	}
	if err := v.Valid(); err != nil {
		return Value{}, nil, err
	}
	return v, d.b, nil
}

var errMalformed = fmt.Errorf("%w: encoding is truncated or malformed", ErrDamaged)

// decoder reads numbers from b. failed is set once a number is missing or invalid.
type decoder struct {
	b      []byte
	failed bool
}

func (d *decoder) readByte() byte {
	if len(d.b) == 0 {
		d.failed = true
		return 0
	}
	c := d.b[0]
	d.b = d.b[1:]
	return c
}

// readUvarint reads an unsigned varint, eight bytes at a time where possible. Times and periods take six to nine
// bytes, and decoding them byte by byte would cost a tenth of the startup time.
func (d *decoder) readUvarint() int64 {
	if b := d.b; len(b) > 9 {
		const more = 0x8080808080808080 // varint continuation bits
		w := binary.LittleEndian.Uint64(b)
		ends := ^w & more
		if ends != 0 || b[8] < 0x80 {
			w &= ends ^ (ends - 1) // mask off the bytes after the varint; the next lines pack its 7-bit groups together
			w = w&0x007f007f007f007f | w&0x7f007f007f007f00>>1
			w = w&0x00003fff00003fff | w&0x3fff00003fff0000>>2
			w = w&0x000000000fffffff | w&0x0fffffff00000000>>4
			if ends == 0 {
				w |= uint64(b[8]) << 56
			}
			d.b = b[bits.TrailingZeros64(ends)/8+1:]
			return int64(w)
		}
	}
	x, n := binary.Uvarint(d.b)
	if n <= 0 || x > 1<<63-1 {
		d.failed, d.b = true, nil
		return 0
	}
	d.b = d.b[n:]
	return int64(x)
}

// readVarint reads a signed varint.
func (d *decoder) readVarint() int64 {
	x, n := binary.Varint(d.b)
	if n <= 0 {
		d.failed = true
		return 0
	}
	d.b = d.b[n:]
	return x
}

// finish returns the unread bytes, or errMalformed if any read failed.
func (d *decoder) finish() (rest []byte, err error) {
	if d.failed {
		return nil, errMalformed
	}
	return d.b, nil
}

// readMultipleOf reads an unsigned varint and multiplies it by unit. Overflow counts as a failed read.
func (d *decoder) readMultipleOf(unit int64) int64 {
	p := mul(d.readUvarint(), unit)
	if p.hi != 0 || p.lo > 1<<63-1 {
		d.failed = true
		return 0
	}
	return int64(p.lo)
}
