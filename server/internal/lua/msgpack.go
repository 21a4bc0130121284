package lua

import (
	"encoding/binary"
	"math"

	"github.com/stint-dev/stint/server/internal/lua/internal/interp"
)

// maxPackDepth limits the nesting of packed tables. A deeper table is encoded as nil.
const maxPackDepth = 16

// msgpackLibrary returns the cmsgpack library, which implements MessagePack (https://msgpack.org) without the bin
// and ext types.
func msgpackLibrary() interp.Library {
	return interp.Library{
		Name: "cmsgpack",
		Functions: []interp.Builtin{
			{Name: "pack", Run: func(m *interp.Machine, from int) {
				if len(m.Stack) == from {
					m.FailArg(-1, "MessagePack pack needs input.")
				}
				out := m.Borrow()
				for i := from; i < len(m.Stack); i++ {
					out = appendMsgpackValue(m, out, m.Stack[i], 0)
				}
				result := m.NewString(out)
				m.GiveBack(out)
				m.Give(from, result)
			}},
			{Name: "unpack", Run: func(m *interp.Machine, from int) { unpackMsgpack(m, from, math.MaxInt, 0, false) }},
			{Name: "unpack_one", Run: func(m *interp.Machine, from int) { unpackMsgpack(m, from, 1, m.OptionalInt(from, 1, 0), true) }},
			{Name: "unpack_limit", Run: func(m *interp.Machine, from int) {
				limit, offset := m.IntArgument(from, 1), m.OptionalInt(from, 2, 0)
				if limit == 0 && offset == 0 {
					unpackMsgpack(m, from, math.MaxInt, 0, false)
					return
				}
				unpackMsgpack(m, from, limit, offset, true)
			}},
		},
		Constants: []interp.Constant{{Name: "_NAME", Is: "cmsgpack"}, {Name: "_VERSION", Is: "lua-cmsgpack 0.4.0"}},
	}
}

// appendMsgpackHeader appends the header of a string, array or map of length n. A length below fixLimit is stored
// in the tag byte.
func appendMsgpackHeader(out []byte, n, fixLimit int, fixTag, tag16, tag32 byte) []byte {
	switch {
	case n < fixLimit:
		return append(out, fixTag|byte(n))
	case n <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(out, tag16), uint16(n))
	}
	return binary.BigEndian.AppendUint32(append(out, tag32), uint32(n))
}

func appendMsgpackInt(out []byte, n int64) []byte {
	big := binary.BigEndian
	switch {
	case n >= -32 && n <= 127:
		return append(out, byte(n))
	case n >= 0 && n <= math.MaxUint8:
		return append(out, 0xcc, byte(n))
	case n >= 0 && n <= math.MaxUint16:
		return big.AppendUint16(append(out, 0xcd), uint16(n))
	case n >= 0 && n <= math.MaxUint32:
		return big.AppendUint32(append(out, 0xce), uint32(n))
	case n >= 0:
		return big.AppendUint64(append(out, 0xcf), uint64(n))
	case n >= math.MinInt8:
		return append(out, 0xd0, byte(n))
	case n >= math.MinInt16:
		return big.AppendUint16(append(out, 0xd1), uint16(n))
	case n >= math.MinInt32:
		return big.AppendUint32(append(out, 0xd2), uint32(n))
	}
	return big.AppendUint64(append(out, 0xd3), uint64(n))
}

func appendMsgpackValue(m *interp.Machine, out []byte, v interp.Value, depth int) []byte {
	m.Work(1)
	if len(out) > m.Room {
		interp.OutOfMemory()
	}
	switch v.Kind {
	case interp.KindString:
		if n := v.Size(); n >= 32 && n < 256 {
			out = append(out, 0xd9, byte(n))
		} else {
			out = appendMsgpackHeader(out, n, 32, 0xa0, 0xda, 0xdb)
		}
		return append(out, m.Bytes(v)...)
	case interp.KindTrue:
		return append(out, 0xc3)
	case interp.KindFalse:
		return append(out, 0xc2)
	case interp.KindNumber:
		f := v.Float()
		if n := interp.ToInt64(f); float64(n) == f {
			return appendMsgpackInt(out, n)
		}
		if single := float32(f); float64(single) == f {
			return binary.BigEndian.AppendUint32(append(out, 0xca), math.Float32bits(single))
		}
		return binary.BigEndian.AppendUint64(append(out, 0xcb), math.Float64bits(f))
	case interp.KindTable:
		if depth < maxPackDepth {
			return appendMsgpackTable(m, out, v, depth+1)
		}
	}
	return append(out, 0xc0)
}

func appendMsgpackTable(m *interp.Machine, out []byte, v interp.Value, depth int) []byte {
	t := &m.Tables[v.Bits]
	n, maxKey, list := 0, 0.0, true
	for cursor := 0; ; n++ {
		var k interp.Value
		k, _, cursor = t.From(cursor)
		if k.Kind == interp.KindNil {
			break
		}
		f := k.Float()
		list = list && k.Kind == interp.KindNumber && f > 0 && f == float64(int32(interp.ToInt64(f)))
		maxKey = max(maxKey, f)
	}
	if list && maxKey == float64(n) {
		out = appendMsgpackHeader(out, n, 16, 0x90, 0xdc, 0xdd)
		for i := 1; i <= n; i++ {
			out = appendMsgpackValue(m, out, m.Item(t, i), depth)
		}
		return out
	}
	out = appendMsgpackHeader(out, n, 16, 0x80, 0xde, 0xdf)
	for cursor := 0; ; {
		var k, v interp.Value
		k, v, cursor = t.From(cursor)
		if k.Kind == interp.KindNil {
			return out
		}
		out = appendMsgpackValue(m, appendMsgpackValue(m, out, k, depth), v, depth)
	}
}

// unpackMsgpack implements unpack, unpack_one and unpack_limit. It decodes up to limit values, starting at offset.
// If returnOffset is set, the first result is the offset of the next value, or -1 at the end of the input.
func unpackMsgpack(m *interp.Machine, from, limit, offset int, returnOffset bool) {
	data := m.StringArgument(from, 0)
	if offset < 0 || limit < 0 {
		m.Fail(m.At, "Invalid request to unpack with offset of %d and limit of %d.", offset, len(data))
	}
	if offset > len(data) {
		m.Fail(m.At, "Start offset %d greater than input length %d.", offset, len(data))
	}
	u := msgpackDecoder{m, data[offset:]}
	m.Stack = m.Stack[:from]
	if returnOffset {
		m.Stack = append(m.Stack, interp.Value{})
	}
	for n := 0; n < limit && len(u.data) > 0; n++ {
		if n == interp.MaxStack {
			m.Fail(m.At, "too many return values at once; use unpack_one or unpack_limit instead.")
		}
		v := u.readValue(0)
		m.Stack = append(m.Stack, v)
	}
	if returnOffset {
		next := -1
		if len(u.data) > 0 {
			next = len(data) - len(u.data)
		}
		m.Stack[from] = interp.Number(float64(next))
	}
}

type msgpackDecoder struct {
	m    *interp.Machine
	data []byte
}

// readBytes consumes the next n bytes.
func (u *msgpackDecoder) readBytes(n int) []byte {
	if n > len(u.data) {
		u.m.Fail(u.m.At, "Missing bytes in input.")
	}
	b := u.data[:n]
	u.data = u.data[n:]
	return b
}

// readUint reads a big-endian unsigned integer of n bytes.
func (u *msgpackDecoder) readUint(n int) (x uint64) {
	for _, c := range u.readBytes(n) {
		x = x<<8 | uint64(c)
	}
	return x
}

func (u *msgpackDecoder) readString(n int) interp.Value { return u.m.NewString(u.readBytes(n)) }

func (u *msgpackDecoder) readValue(depth int) interp.Value {
	u.m.Work(1)
	if depth > interp.MaxNested {
		u.m.Fail(u.m.At, "too many nested tables in input")
	}
	switch c := u.readBytes(1)[0]; {
	case c < 0x80:
		return interp.Number(float64(c))
	case c < 0x90:
		return u.readTable(int(c&0x0f), true, depth)
	case c < 0xa0:
		return u.readTable(int(c&0x0f), false, depth)
	case c < 0xc0:
		return u.readString(int(c & 0x1f))
	case c >= 0xe0:
		return interp.Number(float64(int8(c)))
	case c == 0xc0:
		return interp.Value{}
	case c == 0xc2, c == 0xc3:
		return interp.Boolean(c == 0xc3)
	case c == 0xca:
		return interp.Number(float64(math.Float32frombits(uint32(u.readUint(4)))))
	case c == 0xcb:
		return interp.Number(math.Float64frombits(u.readUint(8)))
	case c >= 0xcc && c <= 0xcf:
		// A uint64 is interpreted as signed, as in lua-cmsgpack.
		return interp.Number(float64(int64(u.readUint(1 << (c - 0xcc)))))
	case c >= 0xd0 && c <= 0xd3:
		size := 1 << (c - 0xd0)
		shift := 64 - 8*size
		return interp.Number(float64(int64(u.readUint(size)<<shift) >> shift))
	case c >= 0xd9 && c <= 0xdb:
		return u.readString(int(u.readUint(1 << (c - 0xd9))))
	case c >= 0xdc:
		return u.readTable(int(u.readUint(2<<((c-0xdc)&1))), c >= 0xde, depth)
	}
	u.m.Fail(u.m.At, "Bad data format in input.")
	return interp.Value{}
}

func (u *msgpackDecoder) readTable(n int, isMap bool, depth int) interp.Value {
	o := u.m.NewTable(0, 0)
	for i := 1; i <= n; i++ {
		k := interp.Number(float64(i))
		if isMap {
			k = u.readValue(depth + 1)
		}
		u.m.SetNew(o, k, u.readValue(depth+1), u.m.At)
	}
	return o
}
