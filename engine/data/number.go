package data

import (
	"math"
	"strconv"
)

// ParseInt parses an integer in Redis's canonical form: an optional minus sign, then digits without leading zeros.
// Each integer therefore has exactly one accepted representation.
func ParseInt(b []byte) (n int64, ok bool) {
	digits := b
	if len(b) > 0 && b[0] == '-' {
		digits = b[1:]
	}
	if len(digits) == 0 || len(digits) > 19 || (digits[0] == '0' && len(b) > 1) {
		return 0, false
	}
	u := uint64(0)
	for _, c := range digits {
		c -= '0'
		if c > 9 {
			return 0, false
		}
		u = u*10 + uint64(c)
	}
	if len(digits) < len(b) {
		return int64(-u), u <= 1<<63
	}
	return int64(u), u <= math.MaxInt64
}

// AppendInt appends n in the form that ParseInt accepts.
func AppendInt(dst []byte, n int64) []byte { return strconv.AppendInt(dst, n, 10) }
