package lua

import (
	"math"
	"math/bits"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/server/internal/lua/internal/interp"
)

// bitLibrary returns the bit library, which operates on 32-bit integers and returns signed results.
func bitLibrary() interp.Library {
	give := func(m *interp.Machine, from int, n uint32) { m.Give(from, interp.Number(float64(int32(n)))) }
	one := func(name string, f func(x uint32) uint32) interp.Builtin {
		return interp.Builtin{Name: name, Run: func(m *interp.Machine, from int) { give(m, from, f(uint32Argument(m, from, 0))) }}
	}
	all := func(name string, f func(x, y uint32) uint32) interp.Builtin {
		return interp.Builtin{Name: name, Run: func(m *interp.Machine, from int) {
			x := uint32Argument(m, from, 0)
			for i := len(m.Stack) - from - 1; i > 0; i-- {
				x = f(x, uint32Argument(m, from, i))
			}
			give(m, from, x)
		}}
	}
	shift := func(name string, f func(x uint32, n int) uint32) interp.Builtin {
		return interp.Builtin{Name: name, Run: func(m *interp.Machine, from int) {
			give(m, from, f(uint32Argument(m, from, 0), int(uint32Argument(m, from, 1)&31)))
		}}
	}
	return interp.Library{
		Name: "bit",
		Functions: []interp.Builtin{
			one("tobit", func(x uint32) uint32 { return x }), one("bnot", func(x uint32) uint32 { return ^x }),
			all("band", func(x, y uint32) uint32 { return x & y }), all("bor", func(x, y uint32) uint32 { return x | y }),
			all("bxor", func(x, y uint32) uint32 { return x ^ y }),
			shift("lshift", func(x uint32, n int) uint32 { return x << n }), shift("rshift", func(x uint32, n int) uint32 { return x >> n }),
			shift("arshift", func(x uint32, n int) uint32 { return uint32(int32(x) >> n) }),
			shift("rol", bits.RotateLeft32), shift("ror", func(x uint32, n int) uint32 { return bits.RotateLeft32(x, -n) }),
			one("bswap", bits.ReverseBytes32),
			{Name: "tohex", Run: func(m *interp.Machine, from int) {
				x, n := uint32Argument(m, from, 0), int32(8)
				if len(m.Stack)-from > 1 {
					n = int32(uint32Argument(m, from, 1))
				}
				digits := "0000000" + strconv.FormatUint(uint64(x), 16)
				if n < 0 {
					n, digits = -n, strings.ToUpper(digits)
				}
				if n < 0 || n > 8 {
					n = 8
				}
				m.Give(from, m.NewString([]byte(digits[len(digits)-int(n):])))
			}},
		},
	}
}

// uint32Argument returns argument i rounded to an integer, modulo 2^32.
func uint32Argument(m *interp.Machine, from, i int) uint32 {
	// Adding 2^52 + 2^51 rounds off the fraction, and leaves the integer in the low bits of the mantissa.
	return uint32(math.Float64bits(m.FloatArgument(from, i) + (1<<52 + 1<<51)))
}
