package interp

import "math"

// kind is the type of a value.
type kind uint8

const (
	KindNil kind = iota
	KindFalse
	KindTrue
	KindNumber   // Bits holds a float64
	KindString   // Bits holds an offset into Machine.Text and a length, 32 bits each
	KindTable    // Bits is an index into Machine.Tables
	KindFunction // Bits indexes Libraries.Functions or, past its end, Machine.Closures
	KindPointer  // userdata, used only for cjson.null

	// kindCell marks the frame slot of a captured variable, and is never visible to scripts. Bits is the variable's
	// index in Machine.Cells.
	kindCell
)

// Value is any Lua value. It contains no Go pointer; the comment of package lua explains why.
type Value struct {
	Kind kind
	Bits uint64
}

func Number(f float64) Value { return Value{KindNumber, math.Float64bits(f)} }

func Boolean(b bool) Value {
	if b {
		return Value{Kind: KindTrue}
	}
	return Value{Kind: KindFalse}
}

// Float returns the number in v, which must be of KindNumber.
func (v Value) Float() float64 { return math.Float64frombits(v.Bits) }

// Truth reports whether v is truthy, that is, neither nil nor false.
func (v Value) Truth() bool { return v.Kind > KindFalse }

// Size returns the length in bytes of v, which must be of KindString.
func (v Value) Size() int { return int(v.Bits & math.MaxUint32) }

// StringAt returns the string value that refers to Machine.Text[from:to].
func StringAt(from, to int) Value {
	return Value{KindString, uint64(from)<<32 | uint64(to-from)}
}

// TypeName returns the name of v's type, as Lua's type function does.
func (v Value) TypeName() string {
	switch v.Kind {
	case KindNil:
		return "nil"
	case KindFalse, KindTrue:
		return "boolean"
	case KindNumber:
		return "number"
	case KindString:
		return "string"
	case KindTable:
		return "table"
	case KindFunction:
		return "function"
	}
	return "userdata"
}

// ToInt64 truncates f towards zero. A value out of range becomes math.MinInt64, as in Redis on x86-64.
func ToInt64(f float64) int64 {
	if f >= -1<<63 && f < 1<<63 {
		return int64(f)
	}
	return math.MinInt64
}

// ToInt is like ToInt64, but wraps the result to 32 bits, the integer size of Lua's libraries.
func ToInt(f float64) int { return int(int32(ToInt64(f))) }
