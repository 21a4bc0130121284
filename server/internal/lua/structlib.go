package lua

import (
	"bytes"
	"fmt"
	"math"

	"github.com/stint-dev/stint/server/internal/lua/internal/interp"
	"github.com/stint-dev/stint/server/internal/lua/internal/syntax"
)

// structLibrary returns the struct library, which packs and unpacks values in the layout of a C struct.
func structLibrary() interp.Library {
	return interp.Library{Name: "struct", Functions: []interp.Builtin{
		{Name: "pack", Run: packStruct}, {Name: "unpack", Run: unpackStruct},
		{Name: "size", Run: func(m *interp.Machine, from int) {
			f, total := structFormat{m: m, text: m.StringArgument(from, 0), align: 1}, 0
			for f.nextField(total) {
				if f.option == 's' {
					m.FailArg(0, "variable-size format in 'size'")
				}
				if f.option == 'c' && f.size == 0 {
					m.FailArg(0, "option 'c0' has no fixed size")
				}
				total += f.padding + f.size
			}
			m.Give(from, interp.Number(float64(total)))
		}},
	}}
}

// structFormat is a parser for a format string such as ">I2c0". nextField iterates over the fields.
type structFormat struct {
	m         *interp.Machine
	text      []byte
	bigEndian bool
	align     int // maximum alignment of a field, in bytes

	option  byte
	size    int // size of the current field, in bytes
	padding int // bytes of padding before the current field
}

// nextField advances to the next field, and reports whether there is one. total is the current byte offset, which
// determines the padding.
func (f *structFormat) nextField(total int) bool {
	for len(f.text) > 0 {
		f.m.Work(1)
		f.option, f.text = f.text[0], f.text[1:]
		f.size, f.padding = 0, 0
		switch f.option {
		case ' ':
			continue
		case '>', '<':
			f.bigEndian = f.option == '>'
			continue
		case '!':
			f.align = f.parseOptionalSize(8)
			if f.align <= 0 || f.align&(f.align-1) != 0 {
				f.m.Fail(f.m.At, "alignment %d is not a power of 2", f.align)
			}
			continue
		case 'b', 'B', 'x':
			f.size = 1
		case 'h', 'H':
			f.size = 2
		case 'f':
			f.size = 4
		case 'l', 'L', 'd':
			f.size = 8
		case 'T':
			f.size = 8
		case 's':
		case 'c':
			f.size = f.parseOptionalSize(1)
			return true // character fields are never aligned
		case 'i', 'I':
			f.size = f.parseOptionalSize(4)
			if f.size > 32 {
				f.m.Fail(f.m.At, "integral size %d is larger than limit of %d", f.size, 32)
			} else if f.size <= 0 || f.size&(f.size-1) != 0 {
				f.m.Fail(f.m.At, "integral size %d is not a power of 2", f.size)
			}
		default:
			f.m.FailArg(0, fmt.Sprintf("invalid format option [%c]", f.option))
		}
		if size := min(f.size, f.align); size > 0 {
			f.padding = -total & (size - 1)
		}
		return true
	}
	return false
}

// parseOptionalSize consumes the number after an option letter, or returns defaultSize if there is none.
func (f *structFormat) parseOptionalSize(defaultSize int) int {
	if len(f.text) == 0 || !syntax.IsDigit(f.text[0]) {
		return defaultSize
	}
	n := 0
	for len(f.text) > 0 && syntax.IsDigit(f.text[0]) {
		if n > (math.MaxInt32-9)/10 {
			f.m.Fail(f.m.At, "integral size overflow")
		}
		n = n*10 + int(f.text[0]-'0')
		f.text = f.text[1:]
	}
	return n
}

// reverseIfBigEndian converts b in place between little-endian and the format's byte order.
func (f *structFormat) reverseIfBigEndian(b []byte) {
	if f.bigEndian {
		for i, j := 0, len(b)-1; i < j; i, j = i+1, j-1 {
			b[i], b[j] = b[j], b[i]
		}
	}
}

// appendUint appends n in the current field's size and byte order.
func (f *structFormat) appendUint(out []byte, n uint64) []byte {
	begin := len(out)
	for i := range f.size {
		out = append(out, byte(n>>min(8*i, 63)>>max(8*i-63, 0)))
	}
	f.reverseIfBigEndian(out[begin:])
	return out
}

func packStruct(m *interp.Machine, from int) {
	f := structFormat{m: m, text: m.StringArgument(from, 0), align: 1}
	out := m.Borrow()
	for arg := 1; f.nextField(len(out)); {
		if f.padding+f.size > m.Room {
			interp.OutOfMemory()
		}
		out = append(out, make([]byte, f.padding)...)
		switch f.option {
		case 'x':
			out = append(out, 0)
			continue
		case 'f':
			out = f.appendUint(out, uint64(math.Float32bits(float32(m.FloatArgument(from, arg)))))
		case 'd':
			out = f.appendUint(out, math.Float64bits(m.FloatArgument(from, arg)))
		case 'c', 's':
			s := m.StringArgument(from, arg)
			size := f.size
			if size == 0 {
				size = len(s)
			}
			if len(s) < size {
				m.FailArg(arg, "string too short")
			}
			out = append(out, s[:size]...)
			if f.option == 's' {
				out = append(out, 0)
			}
		default:
			n := m.FloatArgument(from, arg)
			if n < math.MaxInt64 {
				out = f.appendUint(out, uint64(interp.ToInt64(n)))
			} else {
				out = f.appendUint(out, uint64(n))
			}
		}
		arg++
		if len(out) > m.Room {
			interp.OutOfMemory()
		}
	}
	result := m.NewString(out)
	m.GiveBack(out)
	m.Give(from, result)
}

func unpackStruct(m *interp.Machine, from int) {
	f, data := structFormat{m: m, text: m.StringArgument(from, 0), align: 1}, m.StringArgument(from, 1)
	at := m.OptionalInt(from, 2, 1) - 1
	if at < 0 {
		m.FailArg(2, "offset must be 1 or greater")
	}
	begin := len(m.Stack)
	for f.nextField(at) {
		at += f.padding
		size := f.size
		if f.option == 'c' && size == 0 {
			// The format option "c0" takes the string's length from the number unpacked just before.
			if len(m.Stack) == begin || m.Stack[len(m.Stack)-1].Kind != interp.KindNumber {
				m.Fail(m.At, "format 'c0' needs a previous size")
			}
			size = interp.ToInt(m.Stack[len(m.Stack)-1].Float())
			m.Stack = m.Stack[:len(m.Stack)-1]
		}
		if size < 0 || at > len(data) || size > len(data)-at {
			m.FailArg(1, "data string too short")
		}
		if len(m.Stack)-begin > interp.MaxStack {
			m.Fail(m.At, "too many results")
		}
		field := data[at : at+size]
		at += size
		switch f.option {
		case 'x':
		case 'c':
			m.Stack = append(m.Stack, m.NewString(field))
		case 's':
			end := bytes.IndexByte(data[at:], 0)
			if end < 0 {
				m.Fail(m.At, "unfinished string in data")
			}
			m.Stack = append(m.Stack, m.NewString(data[at:at+end]))
			at += end + 1
		default:
			m.Stack = append(m.Stack, interp.Number(f.decodeNumber(field)))
		}
	}
	n := copy(m.Stack[from:], m.Stack[begin:])
	m.Stack = append(m.Stack[:from+n], interp.Number(float64(at+1)))
}

// decodeNumber decodes the bytes of the current integer or floating-point field.
func (f *structFormat) decodeNumber(field []byte) float64 {
	b := append(make([]byte, 0, 32), field...)
	f.reverseIfBigEndian(b)
	n := uint64(0)
	for i, c := range b[:min(len(b), 8)] {
		n |= uint64(c) << (8 * i)
	}
	switch {
	case f.option == 'f':
		return float64(math.Float32frombits(uint32(n)))
	case f.option == 'd':
		return math.Float64frombits(n)
	case f.option >= 'a': // lower-case options are signed
		if shift := 64 - 8*min(len(b), 8); shift > 0 {
			return float64(int64(n<<shift) >> shift)
		}
		return float64(int64(n))
	}
	return float64(n)
}
