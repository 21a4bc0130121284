package interp

import (
	"math"
	"strings"

	"github.com/stint-dev/stint/server/internal/lua/internal/syntax"
)

// baseFunctions returns Lua's global functions, such as assert and pairs.
func baseFunctions() []Builtin {
	return []Builtin{
		{"assert", builtinAssert},
		{"collectgarbage", func(m *Machine, from int) {
			if option := m.Result(from, 0); option.Kind == KindString && string(m.Bytes(option)) == "count" {
				m.Give(from, Number(float64(m.usedMemory())/1024))
				return
			}
			m.Give(from, Number(0)) // a no-op: the interpreter has no garbage collector
		}},
		{"error", builtinError},
		{"gcinfo", func(m *Machine, from int) { m.Give(from, Number(float64(m.usedMemory()/1024))) }},
		{"getmetatable", func(m *Machine, from int) {
			v := m.requireArgument(from, 0)
			if hidden := m.metamethod(v, "__metatable"); hidden.Kind != KindNil {
				m.Give(from, hidden)
				return
			}
			switch v.Kind {
			case KindTable:
				m.Give(from, m.Tables[v.Bits].meta)
			case KindString:
				m.Give(from, Libraries.stringMeta)
			default:
				m.Give(from, Value{})
			}
		}},
		{"ipairs", func(m *Machine, from int) {
			m.Give(from, Libraries.inext, m.tableArgument(from, 0), Number(0))
		}},
		{"load", func(m *Machine, from int) {
			f := m.Result(from, 0)
			if f.Kind != KindFunction {
				m.failArgType(from, 0, "function")
			}
			name := "=(load)"
			if m.Result(from, 1).Kind != KindNil {
				name = string(m.StringArgument(from, 1))
			}
			var text strings.Builder
			for {
				part := m.CallBack(f)
				if part.Kind == KindNil || (part.Kind == KindString && part.Size() == 0) {
					break
				}
				if part.Kind != KindString {
					m.Fail(m.At, "reader function must return a string")
				}
				m.Take(part.Size())
				text.Write(m.Bytes(part))
			}
			m.loadChunk(from, text.String(), name)
		}},
		{"loadstring", func(m *Machine, from int) {
			text := string(m.StringArgument(from, 0))
			name := text
			if m.Result(from, 1).Kind != KindNil {
				name = string(m.StringArgument(from, 1))
			}
			m.loadChunk(from, text, name)
		}},
		{"next", func(m *Machine, from int) {
			t := &m.Tables[m.tableArgument(from, 0).Bits]
			cursor, ok := m.cursorAfterKey(t, m.Result(from, 1))
			if !ok {
				m.Fail(m.At, "invalid key to 'next'")
			}
			if k, v, _ := t.From(cursor); k.Kind == KindNil {
				m.Give(from, Value{})
			} else {
				m.Give(from, k, v)
			}
		}},
		{"pairs", func(m *Machine, from int) {
			m.Give(from, Libraries.next, m.tableArgument(from, 0), Value{})
		}},
		{"pcall", func(m *Machine, from int) {
			f := m.requireArgument(from, 0)
			if err, failed := m.protectedCall(f, from+1); failed {
				// redis.call raises errors as tables. pcall returns only the message in the err field.
				if err.Kind == KindTable {
					if text := m.rawField(&m.Tables[err.Bits], "err"); isStringOrNumber(text) {
						err = text
					}
				}
				m.Give(from, Value{Kind: KindFalse}, err)
				return
			}
			m.Stack[from] = Value{Kind: KindTrue}
		}},
		{"rawequal", func(m *Machine, from int) {
			m.requireArgument(from, 1)
			m.Give(from, Boolean(m.Equal(m.Stack[from], m.Stack[from+1])))
		}},
		{"rawget", func(m *Machine, from int) {
			t := m.tableArgument(from, 0)
			m.Give(from, m.rawGet(&m.Tables[t.Bits], m.requireArgument(from, 1)))
		}},
		{"rawset", func(m *Machine, from int) {
			t := m.tableArgument(from, 0)
			m.requireArgument(from, 2)
			if m.Tables[t.Bits].readOnly {
				m.Fail(m.At, errReadOnly)
			}
			m.SetNew(t, m.Stack[from+1], m.Stack[from+2], m.At)
			m.Give(from, t)
		}},
		{"select", func(m *Machine, from int) {
			n := len(m.Stack) - from
			if v := m.Result(from, 0); v.Kind == KindString && string(m.Bytes(v)) == "#" {
				m.Give(from, Number(float64(n-1)))
				return
			}
			i := m.IntArgument(from, 0)
			if i < 0 {
				i += n
			} else if i > n {
				i = n
			}
			if i < 1 {
				m.FailArg(0, "index out of range")
			}
			m.Stack = append(m.Stack[:from], m.Stack[from+i:]...)
		}},
		{"setmetatable", func(m *Machine, from int) {
			t, meta := m.tableArgument(from, 0), m.Result(from, 1)
			if len(m.Stack)-from < 2 || (meta.Kind != KindNil && meta.Kind != KindTable) {
				m.FailArg(1, "nil or table expected")
			}
			if m.metamethod(t, "__metatable").Kind != KindNil {
				m.Fail(m.At, "cannot change a protected metatable")
			}
			if m.Tables[t.Bits].readOnly {
				m.Fail(m.At, errReadOnly)
			}
			m.Tables[t.Bits].meta = meta
			m.Give(from, t)
		}},
		{"tonumber", builtinToNumber},
		{"tostring", func(m *Machine, from int) { m.Give(from, m.ToText(m.requireArgument(from, 0))) }},
		{"type", func(m *Machine, from int) { m.Give(from, m.NewString([]byte(m.requireArgument(from, 0).TypeName()))) }},
		{"unpack", builtinUnpack},
		{"xpcall", func(m *Machine, from int) {
			handler := m.requireArgument(from, 1)
			f := m.Stack[from]
			m.Stack = m.Stack[:from+1]
			if err, failed := m.protectedCall(f, from+1); failed {
				m.Stack = m.Stack[:from]
				result := m.CallBack(handler, err)
				m.Give(from, Value{Kind: KindFalse}, result)
				return
			}
			m.Stack[from] = Value{Kind: KindTrue}
		}},
	}
}

// ipairsNext is the function that ipairs returns.
func ipairsNext(m *Machine, from int) {
	i := m.IntArgument(from, 1) + 1
	t := m.tableArgument(from, 0)
	if v := m.Item(&m.Tables[t.Bits], i); v.Kind != KindNil {
		m.Give(from, Number(float64(i)), v)
	} else {
		m.Give(from)
	}
}

func builtinAssert(m *Machine, from int) {
	if m.requireArgument(from, 0).Truth() {
		return
	}
	if m.Result(from, 1).Kind == KindNil {
		m.Fail(m.At, "assertion failed!")
	}
	m.Fail(m.At, "%s", m.StringArgument(from, 1))
}

// builtinError implements Lua's error function.
func builtinError(m *Machine, from int) {
	err := m.Result(from, 0)
	if level := m.OptionalInt(from, 1, 1); err.Kind == KindString && level > 0 && m.At != nil {
		m.Fail(m.At, "%s", m.Bytes(err))
	}
	panic(scriptError{err})
}

func builtinToNumber(m *Machine, from int) {
	base := m.OptionalInt(from, 1, 10)
	if base == 10 {
		f, ok := m.toNumber(m.requireArgument(from, 0))
		if !ok {
			m.Give(from, Value{})
			return
		}
		m.Give(from, Number(f))
		return
	}
	text := strings.TrimLeft(string(m.StringArgument(from, 0)), syntax.Blanks)
	if base < 2 || base > 36 {
		m.FailArg(1, "base out of range")
	}
	digits := strings.TrimLeft(text, "+-")
	negative := len(digits) == len(text)-1 && text[0] == '-'
	if len(digits) < len(text)-1 {
		digits = ""
	}
	if base == 16 && len(digits) > 2 && digits[0] == '0' && digits[1]|0x20 == 'x' && syntax.IsHex(digits[2]) {
		digits = digits[2:]
	}
	n, i := uint64(0), 0
	for ; i < len(digits); i++ {
		d := uint64(36)
		if c := digits[i]; syntax.IsDigit(c) {
			d = uint64(c - '0')
		} else {
			c |= 0x20
			if c-'a' < 26 {
				d = uint64(c-'a') + 10
			}
		}
		if d >= uint64(base) {
			break
		}
		if n > (math.MaxUint64-d)/uint64(base) {
			n = math.MaxUint64
			negative = false
			continue
		}
		n = n*uint64(base) + d
	}
	rest := strings.TrimLeft(digits[i:], syntax.Blanks)
	if i == 0 || (rest != "" && rest[0] != 0) {
		m.Give(from, Value{})
		return
	}
	if negative {
		n = -n // unsigned negation wraps around, as in C
	}
	m.Give(from, Number(float64(n)))
}

func builtinUnpack(m *Machine, from int) {
	o := m.tableArgument(from, 0)
	t := &m.Tables[o.Bits]
	first := m.OptionalInt(from, 1, 1)
	last := 0
	if m.Result(from, 2).Kind == KindNil {
		last = m.tableLength(t)
	} else {
		last = m.IntArgument(from, 2)
	}
	given := len(m.Stack) - from
	if last >= first && last-first+1+given > MaxStack {
		m.Fail(m.At, "too many results to unpack")
	}
	m.Stack = m.Stack[:from]
	if 1 <= first && first <= last && last <= len(t.list) {
		m.Stack = append(m.Stack, t.list[first-1:last]...)
		return
	}
	for i := first; i <= last; i++ {
		m.Stack = append(m.Stack, m.Item(t, i))
	}
}

// loadChunk compiles text for Lua's load and loadstring. The script receives the compiled function, or nil and an
// error message.
func (m *Machine) loadChunk(from int, text, name string) {
	m.Work(len(text))
	m.Take(loadBytes + len(name) + syntax.CompiledSize(text))
	c := compiler{resolve: m.host.Resolve, strings: map[string]Value{}, base: len(m.Text)}
	f, err := c.compileChunk(text, chunkName(name))
	if err != nil {
		m.Give(from, Value{}, m.NewString([]byte(err.Error())))
		return
	}
	m.Write(c.consts)
	m.Closures = append(m.Closures, Closure{Function: f})
	m.Give(from, Value{KindFunction, uint64(len(Libraries.Functions) + len(m.Closures) - 1)})
}

// loadBytes is the fixed memory overhead of a compiled chunk.
const loadBytes = 256

// chunkName formats a chunk's name for error messages. A name that starts with "=" or "@" is used without that
// prefix. Any other name is treated as source text, and shown as [string "first line"].
func chunkName(name string) string {
	if name != "" && (name[0] == '=' || name[0] == '@') {
		return name[1:]
	}
	line, _, more := strings.Cut(name, "\n")
	if len(line) > 44 {
		line, more = line[:44], true
	}
	if more {
		line += "..."
	}
	return `[string "` + line + `"]`
}
