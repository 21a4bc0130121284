package resp

import (
	"encoding/binary"
	"math/bits"
	"strconv"
)

// appendDecimal appends n in decimal. With strconv alone, a pipelined THROTTLE takes a tenth more instructions.
func appendDecimal(dst []byte, n int64) []byte {
	switch {
	case uint64(n) < 10:
		return append(dst, byte('0'+n))
	case uint64(n) < 1e8:
		return appendDigits(dst, uint64(n))
	case uint64(n) < 1e16: // for example, a reset time in ms that is more than 28 hours away
		dst = appendDigits(dst, uint64(n)/1e8)
		return binary.LittleEndian.AppendUint64(dst, splitDecimalDigits(uint64(n)%1e8)|zeroDigits)
	}
	return strconv.AppendInt(dst, n, 10)
}

// appendDigits appends n, 1 to 99,999,999, in decimal. It does not branch on the number of digits.
func appendDigits(dst []byte, n uint64) []byte {
	digits := splitDecimalDigits(n)
	zeroBits := bits.TrailingZeros64(digits) & 56 // round down to whole bytes; the mask also elides the shift's range check
	dst = binary.LittleEndian.AppendUint64(dst, (digits|zeroDigits)>>zeroBits)
	return dst[:len(dst)-zeroBits/8]
}

// zeroDigits is "00000000".
const zeroDigits = 0x30303030_30303030

// splitDecimalDigits returns the eight decimal digits of n, one per byte, with the most significant digit in the
// lowest byte. It divides all lanes of a word at once (SWAR).
func splitDecimalDigits(n uint64) uint64 {
	high := n * 109951163 >> 40 // n / 10,000
	fours := high | (n-1e4*high)<<32
	hundreds := fours * 10486 >> 20 & 0x0000007f_0000007f // each lane / 100
	twos := hundreds | (fours-100*hundreds)<<16
	tens := twos * 103 >> 10 & 0x000f_000f_000f_000f // each lane / 10
	return tens | (twos-10*tens)<<8
}
