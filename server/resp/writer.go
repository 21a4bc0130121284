package resp

import (
	"math"
	"strconv"

	"github.com/tidwall/redcon"
)

// Writer appends replies to B. It uses RESP3 if Proto is RESP3, and otherwise RESP2. For types that RESP2 lacks, it
// writes the same substitute as Redis, which each method documents.
//
// A Writer is a plain value: callers may copy it and take ownership of B. No method fails, and none allocates
// except to grow B.
type Writer struct {
	B     []byte
	Proto uint8

	// Max bounds the memory used by an oversized reply: once len(B) exceeds Max, Bulk writes nothing. B is then
	// incomplete, and the caller must discard it. 0 means no limit.
	Max int
}

// Int writes an integer.
func (w *Writer) Int(n int64) { w.B = AppendInt(w.B, n) }

// AppendInt appends an integer reply.
func AppendInt(dst []byte, n int64) []byte {
	switch {
	case uint64(n) < 10:
		return append(dst, ':', byte('0'+n), '\r', '\n')
	case uint64(n) < 1e8:
		return append(appendDigits(append(dst, ':'), uint64(n)), '\r', '\n')
	}
	return append(appendDecimal(append(dst, ':'), n), '\r', '\n')
}

// Ints5 writes an array of five integers, the basic reply to a rate limit check. This is a hot path, and most of
// these numbers have one or two digits.
func (w *Writer) Ints5(a, b, c, d, e int64) { w.Ints5And(0, a, b, c, d, e) }

// Ints5And begins an array of five integers and up to four more elements, which the caller writes next.
func (w *Writer) Ints5And(more int, a, b, c, d, e int64) {
	out := append(w.B, '*', byte('5'+more), '\r', '\n')
	for _, n := range [5]int64{a, b, c, d, e} {
		switch {
		case uint64(n) < 10:
			out = append(out, ':', byte('0'+n), '\r', '\n')
		case uint64(n) < 100:
			out = append(out, ':', byte('0'+n/10), byte('0'+n%10), '\r', '\n')
		case uint64(n) < 1e8:
			out = append(appendDigits(append(out, ':'), uint64(n)), '\r', '\n')
		default:
			out = append(appendDecimal(append(out, ':'), n), '\r', '\n')
		}
	}
	w.B = out
}

// Bulk writes a bulk string, which is binary-safe. A nil slice is written as the empty string; use Null for a
// missing value.
func (w *Writer) Bulk(s []byte) {
	if w.Max > 0 {
		if len(w.B) > w.Max {
			return
		}
		s = s[:min(len(s), w.Max)] // if s is truncated, B still exceeds Max and will be discarded
	}
	w.B = append(append(appendHeader(w.B, '$', len(s)), s...), '\r', '\n')
}

// BulkString writes s as a bulk string, which is binary-safe.
func (w *Writer) BulkString(s string) {
	w.B = append(append(appendHeader(w.B, '$', len(s)), s...), '\r', '\n')
}

// BulkInt writes an integer as a bulk string, for replies in which Redis does so.
func (w *Writer) BulkInt(n int64) {
	var digits [20]byte
	w.Bulk(strconv.AppendInt(digits[:0], n, 10))
}

// Simple writes a simple string such as OK. Line breaks become spaces, because they would end the reply early.
func (w *Writer) Simple(s string) { w.B = redcon.AppendString(w.B, s) }

// OK writes the status line OK.
func (w *Writer) OK() { w.B = redcon.AppendOK(w.B) }

// Error writes an error reply. line must begin with the error code, as in "ERR syntax error". Line breaks become
// spaces.
func (w *Writer) Error(line string) { w.B = redcon.AppendError(w.B, line) }

// Null writes a missing value. In RESP2 that is a string of length -1.
func (w *Writer) Null() {
	if w.Proto == RESP3 {
		w.B = append(w.B, "_\r\n"...)
		return
	}
	w.B = redcon.AppendNull(w.B)
}

// NullArray writes a missing array. In RESP2 that is an array of length -1; RESP3 has one missing value for
// all types.
func (w *Writer) NullArray() {
	if w.Proto == RESP3 {
		w.B = append(w.B, "_\r\n"...)
		return
	}
	w.B = append(w.B, "*-1\r\n"...)
}

// Array begins an array of n elements, which the caller writes next.
func (w *Writer) Array(n int) { w.writeHeader('*', n) }

// Map begins a map of n pairs. The caller then writes each key followed by its value. RESP2 gets an array of 2n
// elements.
func (w *Writer) Map(n int) {
	if w.Proto == RESP3 {
		w.writeHeader('%', n)
		return
	}
	w.Array(2 * n)
}

// Set begins a set of n distinct elements. RESP2 gets an array.
func (w *Writer) Set(n int) {
	if w.Proto == RESP3 {
		w.writeHeader('~', n)
		return
	}
	w.Array(n)
}

// Push begins an out-of-band push message of n elements. RESP2 gets an array.
func (w *Writer) Push(n int) {
	if w.Proto == RESP3 {
		w.writeHeader('>', n)
		return
	}
	w.Array(n)
}

// Double writes f in the shortest form that round-trips, with an exponent only if f is very large or very small.
// RESP2 gets a string.
func (w *Writer) Double(f float64) {
	var buf [32]byte
	w.DoubleText(appendDouble(buf[:0], f))
}

// DoubleText is Double for a number that is already text.
func (w *Writer) DoubleText(text []byte) {
	if w.Proto == RESP3 {
		w.B = append(w.B, ',')
		w.B = append(w.B, text...)
		w.B = append(w.B, '\r', '\n')
		return
	}
	w.Bulk(text)
}

// BulkDouble writes f as a bulk string in both RESP2 and RESP3.
func (w *Writer) BulkDouble(f float64) {
	var buf [32]byte
	w.Bulk(appendDouble(buf[:0], f))
}

// Pairs reports whether pairs in a list should be written as two-element arrays (RESP3) instead of flattened
// (RESP2).
func (w *Writer) Pairs() bool { return w.Proto == RESP3 }

// Bool writes a truth value. RESP2 gets the integers 1 and 0.
func (w *Writer) Bool(v bool) {
	switch {
	case w.Proto == RESP3 && v:
		w.B = append(w.B, "#t\r\n"...)
	case w.Proto == RESP3:
		w.B = append(w.B, "#f\r\n"...)
	case v:
		w.Int(1)
	default:
		w.Int(0)
	}
}

// BigNumber writes an integer of any size, given as decimal digits with an optional sign.
// RESP2 gets a string.
func (w *Writer) BigNumber(digits string) {
	if w.Proto != RESP3 {
		w.BulkString(digits)
		return
	}
	w.B = append(append(append(w.B, '('), digits...), '\r', '\n')
}

// Verbatim writes a verbatim string, which is human-readable text. format has three letters, "txt" or "mkd". RESP2
// gets a string without the format.
func (w *Writer) Verbatim(format, text string) {
	if w.Proto != RESP3 {
		w.BulkString(text)
		return
	}
	w.writeHeader('=', len(format)+len(":")+len(text))
	w.B = append(append(append(append(w.B, format...), ':'), text...), '\r', '\n')
}

// writeHeader writes the line that begins a value of the given kind and length.
func (w *Writer) writeHeader(kind byte, n int) { w.B = appendHeader(w.B, kind, n) }

// appendHeader appends the line with the length of a string or an aggregate.
func appendHeader(dst []byte, kind byte, n int) []byte {
	switch {
	case uint(n) < 10:
		return append(dst, kind, byte('0'+n), '\r', '\n')
	case uint(n) < 100:
		return append(dst, kind, byte('0'+n/10), byte('0'+n%10), '\r', '\n')
	}
	return append(appendDecimal(append(dst, kind), int64(n)), '\r', '\n')
}

// appendDouble appends f in RESP3 syntax, including "inf", "-inf" and "nan". As in Redis 8, an integer up to
// ±2⁶² is written without an exponent, so that a client can parse a score in nanoseconds as an integer.
func appendDouble(dst []byte, f float64) []byte {
	switch {
	case math.IsNaN(f):
		return append(dst, "nan"...)
	case math.IsInf(f, 1):
		return append(dst, "inf"...)
	case math.IsInf(f, -1):
		return append(dst, "-inf"...)
	case f != 0 && f == math.Trunc(f) && math.Abs(f) <= 1<<62: // zero is left to AppendFloat, which preserves the sign of -0
		return strconv.AppendInt(dst, int64(f), 10)
	}
	form := byte('f')
	if size := math.Abs(f); size != 0 && (size < 1e-6 || size >= 1e17) {
		form = 'e'
	}
	return strconv.AppendFloat(dst, f, form, -1, 64)
}
