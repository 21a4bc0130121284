package interp

import (
	"fmt"
	"math"
	"math/rand/v2"

	"github.com/stint-dev/stint/server/internal/lua/internal/syntax"
)

const errReadOnly = "Attempt to modify a readonly table"

// rawField returns t[name] without consulting the metatable, or nil if the key is absent.
func (m *Machine) rawField(t *Table, name string) Value {
	if len(t.nodes) == 0 {
		return Value{}
	}
	for i := int(hashString(name) & uint32(len(t.nodes)-1)); ; i += int(t.nodes[i].next) {
		n := &t.nodes[i]
		if n.key.Kind == KindString && string(m.Bytes(n.key)) == name {
			return n.val
		}
		if n.next == 0 {
			return Value{}
		}
	}
}

// metamethod returns the field named event from v's metatable, or Lua's nil if there is none.
func (m *Machine) metamethod(v Value, event string) Value {
	switch v.Kind {
	case KindTable:
		if meta := m.Tables[v.Bits].meta; meta.Kind == KindTable {
			return m.rawField(&m.Tables[meta.Bits], event)
		}
	case KindString:
		return m.rawField(&m.Tables[Libraries.stringMeta.Bits], event)
	}
	return Value{}
}

// maxChain limits the length of an __index or __newindex chain.
const maxChain = 100

// Index evaluates o[k], honouring __index.
func (m *Machine) Index(o, k Value, at *errorSite) Value {
	for range maxChain {
		var handler Value
		if o.Kind == KindTable {
			t := &m.Tables[o.Bits]
			if v := m.rawGet(t, k); v.Kind != KindNil || t.meta.Kind == KindNil {
				return v
			}
			handler = m.metamethod(o, "__index")
			if handler.Kind == KindNil {
				return Value{}
			}
		} else {
			handler = m.metamethod(o, "__index")
			if handler.Kind == KindNil {
				m.failOperandType(at, "index", o)
			}
		}
		if handler.Kind == KindFunction {
			m.At = at
			return m.CallBack(handler, o, k)
		}
		o = handler
	}
	m.Fail(at, "loop in gettable")
	return Value{}
}

// setIndex performs o[k] = v, honouring __newindex.
func (m *Machine) setIndex(o, k, v Value, at *errorSite) {
	for range maxChain {
		var handler Value
		if o.Kind == KindTable {
			t := &m.Tables[o.Bits]
			if t.readOnly {
				m.Fail(at, errReadOnly)
			}
			if i := listIndex(k); i > 0 && i <= len(t.list) && t.meta.Kind == KindNil {
				t.list[i-1] = v
				return
			}
			if t.meta.Kind == KindNil || m.rawGet(t, k).Kind != KindNil {
				m.SetNew(o, k, v, at)
				return
			}
			handler = m.metamethod(o, "__newindex")
			if handler.Kind == KindNil {
				m.SetNew(o, k, v, at)
				return
			}
		} else {
			handler = m.metamethod(o, "__newindex")
			if handler.Kind == KindNil {
				m.failOperandType(at, "index", o)
			}
		}
		if handler.Kind == KindFunction {
			m.At = at
			m.CallBack(handler, o, k, v)
			return
		}
		o = handler
	}
	m.Fail(at, "loop in settable")
}

// SetNew is a raw set: it stores o[k] = v without consulting the metatable. A nil or NaN key raises an error.
func (m *Machine) SetNew(o, k, v Value, at *errorSite) {
	if k.Kind == KindNil {
		m.Fail(at, "table index is nil")
	}
	if k.Kind == KindNumber && math.IsNaN(k.Float()) {
		m.Fail(at, "table index is NaN")
	}
	m.Set(&m.Tables[o.Bits], k, v)
}

// flushListItems moves Stack[from:] into the array part of table o, after the first n items. It returns the new
// number of items.
func (m *Machine) flushListItems(o Value, n, from int) int {
	items, t := m.Stack[from:], &m.Tables[o.Bits]
	if n+len(items) > len(t.list) {
		m.resizeTable(t, n+len(items), len(t.nodes))
	}
	copy(t.list[n:], items)
	m.Stack = m.Stack[:from]
	return n + len(items)
}

// toNumber converts a number or a numeric string to a float64.
func (m *Machine) toNumber(v Value) (f float64, ok bool) {
	switch v.Kind {
	case KindNumber:
		return v.Float(), true
	case KindString:
		return syntax.ParseNumber(m.Bytes(v))
	}
	return 0, false
}

// arithmeticSlowPath handles the operators % and ^, and operands that need string coercion or a metamethod.
func (m *Machine) arithmeticSlowPath(op syntax.Token, x, y Value, px, py *errorSite, event string) Value {
	a, okA := m.toNumber(x)
	b, okB := m.toNumber(y)
	if okA && okB {
		if event == "__unm" {
			return Number(-a)
		}
		return Number(applyArithmetic(op, a, b))
	}
	for _, v := range [2]Value{x, y} {
		if f := m.metamethod(v, event); f.Kind != KindNil {
			m.At = px
			return m.CallBack(f, x, y)
		}
	}
	if okA {
		x, px = y, py
	}
	m.failOperandType(px, "perform arithmetic on", x)
	return Value{}
}

// power returns x raised to y. For integer exponents up to ±1024 it uses double-double arithmetic, so that the
// result is rounded only once. math.Pow is sometimes off in the last digit.
//
// Here and in multiplyDoubleDouble, the float64 conversions prevent fused multiply-adds, which would round differently
// on arm64.
func power(x, y float64) float64 {
	if y != math.Trunc(y) || math.Abs(y) > 1024 || x == 0 || math.IsInf(x, 0) || math.IsNaN(x) {
		return math.Pow(x, y)
	}
	high, low := 1.0, 0.0
	base, rest := x, 0.0
	for n := int(math.Abs(y)); n > 0; n >>= 1 {
		if n&1 == 1 {
			high, low = multiplyDoubleDouble(high, low, base, rest)
		}
		base, rest = multiplyDoubleDouble(base, rest, base, rest)
	}
	if math.IsInf(high, 0) || math.IsNaN(high) || high == 0 || math.IsNaN(low) {
		return math.Pow(x, y)
	}
	if y < 0 {
		q := 1 / high
		return q + float64(q*(math.FMA(-q, high, 1)-float64(q*low)))
	}
	return high + low
}

// multiplyDoubleDouble returns (a+a2) × (b+b2). Each operand and the result are the sum of a high and a low part.
func multiplyDoubleDouble(a, a2, b, b2 float64) (high, low float64) {
	p := float64(a * b)
	e := math.FMA(a, b, -p) + (float64(a*b2) + float64(a2*b))
	high = p + e
	return high, e - (high - p)
}

// equalWithMetamethod evaluates a == b, honouring __eq.
func (m *Machine) equalWithMetamethod(a, b Value) bool {
	if a.Kind != KindTable || b.Kind != KindTable || a.Bits == b.Bits {
		return m.Equal(a, b)
	}
	if m.Tables[a.Bits].meta.Kind == KindNil || m.Tables[b.Bits].meta.Kind == KindNil {
		return false
	}
	f := m.metamethod(a, "__eq")
	return f.Kind != KindNil && m.Equal(f, m.metamethod(b, "__eq")) && m.CallBack(f, a, b).Truth()
}

// less evaluates a < b, honouring __lt.
func (m *Machine) less(a, b Value, at *errorSite) bool {
	if a.Kind == b.Kind {
		switch a.Kind {
		case KindNumber:
			return a.Float() < b.Float()
		case KindString:
			return string(m.Bytes(a)) < string(m.Bytes(b))
		}
	}
	if f := m.comparisonMetamethod(a, b, "__lt"); f.Kind != KindNil {
		m.At = at
		return m.CallBack(f, a, b).Truth()
	}
	m.failComparison(a, b, at)
	return false
}

// lessEqual evaluates a <= b, honouring __le and falling back to __lt.
func (m *Machine) lessEqual(a, b Value, at *errorSite) bool {
	if a.Kind == b.Kind {
		switch a.Kind {
		case KindNumber:
			return a.Float() <= b.Float()
		case KindString:
			return string(m.Bytes(a)) <= string(m.Bytes(b))
		}
	}
	m.At = at
	if f := m.comparisonMetamethod(a, b, "__le"); f.Kind != KindNil {
		return m.CallBack(f, a, b).Truth()
	}
	if f := m.comparisonMetamethod(a, b, "__lt"); f.Kind != KindNil {
		return !m.CallBack(f, b, a).Truth()
	}
	m.failComparison(a, b, at)
	return false
}

// comparisonMetamethod returns the metamethod for event if a and b are tables that share it, and nil otherwise.
func (m *Machine) comparisonMetamethod(a, b Value, event string) Value {
	if a.Kind == KindTable && b.Kind == KindTable {
		if f := m.metamethod(a, event); f.Kind != KindNil && m.Equal(f, m.metamethod(b, event)) {
			return f
		}
	}
	return Value{}
}

func (m *Machine) failComparison(a, b Value, at *errorSite) {
	if x, y := a.TypeName(), b.TypeName(); x == y {
		m.Fail(at, "attempt to compare two %s values", x)
	} else {
		m.Fail(at, "attempt to compare %s with %s", x, y)
	}
}

func isStringOrNumber(v Value) bool { return v.Kind == KindString || v.Kind == KindNumber }

// Write appends s to the string that is being built in Text. Finish completes the string.
func (m *Machine) Write(s []byte) {
	m.Take(len(s))
	m.Text = append(m.Text, s...)
}

func (m *Machine) writeString(s string) {
	m.Take(len(s))
	m.Text = append(m.Text, s...)
}

func (m *Machine) AppendByte(c byte) {
	m.Take(1)
	m.Text = append(m.Text, c)
}

func (m *Machine) writeNumber(f float64) {
	before := len(m.Text)
	m.Text = syntax.AppendNumber(m.Text, f)
	m.Take(len(m.Text) - before)
}

// writeValue appends a string or a formatted number to Text.
func (m *Machine) writeValue(v Value) {
	if v.Kind == KindNumber {
		m.writeNumber(v.Float())
	} else {
		m.Write(m.Bytes(v))
	}
}

// concat pops the values in Stack[from:] and returns their concatenation.
func (m *Machine) concat(from int, sites []*errorSite) Value {
	parts := m.Stack[from:]
	all := true
	for _, v := range parts {
		all = all && isStringOrNumber(v)
	}
	if all {
		begin := len(m.Text)
		for _, v := range parts {
			m.writeValue(v)
		}
		m.Stack = m.Stack[:from]
		return m.Finish(begin)
	}
	// An operand may have a __concat metamethod, so concatenate pairwise, from right to left.
	joined := parts[len(parts)-1]
	for i := len(parts) - 2; i >= 0; i-- {
		joined = m.concatPair(m.Stack[from+i], joined, sites[i], sites[i+1])
	}
	m.Stack = m.Stack[:from]
	return joined
}

func (m *Machine) concatPair(a, b Value, pa, pb *errorSite) Value {
	if isStringOrNumber(a) && isStringOrNumber(b) {
		begin := len(m.Text)
		m.writeValue(a)
		m.writeValue(b)
		return m.Finish(begin)
	}
	for _, v := range [2]Value{a, b} {
		if f := m.metamethod(v, "__concat"); f.Kind != KindNil {
			m.At = pa
			return m.CallBack(f, a, b)
		}
	}
	if isStringOrNumber(a) {
		a, pa = b, pb
	}
	m.failOperandType(pa, "concatenate", a)
	return Value{}
}

// ToText converts v to a string, as Lua's tostring does.
func (m *Machine) ToText(v Value) Value {
	if f := m.metamethod(v, "__tostring"); f.Kind != KindNil {
		return m.CallBack(f, v)
	}
	begin := len(m.Text)
	switch v.Kind {
	case KindString:
		return v
	case KindNil:
		m.writeString("nil")
	case KindFalse:
		m.writeString("false")
	case KindTrue:
		m.writeString("true")
	case KindNumber:
		m.writeNumber(v.Float())
	case KindPointer:
		m.writeString("userdata: (nil)")
	default:
		m.writeString(fmt.Sprintf("%s: 0x%012x", v.TypeName(), m.addressOf(v)))
	}
	return m.Finish(begin)
}

// addressOf returns the address that tostring shows for a table or function: 12 hex digits, aligned to 16 bytes.
// Each run picks a random base address, so that tostring({}) differs between runs, as in Redis. A script may use
// that string as a random seed, or as a unique entry in a sliding log.
func (m *Machine) addressOf(v Value) uint64 {
	if m.addressBase == 0 {
		m.addressBase = 1<<46 + rand.Uint64N(1<<42)*16
	}
	return m.addressBase + v.Bits*16
}
