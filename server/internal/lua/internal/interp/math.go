package interp

import (
	"math"
	"math/rand/v2"
)

// fixNaNSign corrects the sign of f if f is a NaN. f is the result of an operation on x and y. Scripts can see the
// sign, so it must be the same as in C: a NaN operand is propagated, and a new NaN is negative.
func fixNaNSign(f, x, y float64) float64 {
	switch {
	case f == f:
	case x != x:
		return x
	case y != y:
		return y
	default:
		return math.Copysign(f, -1)
	}
	return f
}

func MathLibrary() Library {
	unary := func(name string, f func(float64) float64) Builtin {
		return Builtin{name, func(m *Machine, from int) {
			x := m.FloatArgument(from, 0)
			m.Give(from, Number(fixNaNSign(f(x), x, 0)))
		}}
	}
	// positiveNaN makes a builtin from f. For an argument outside f's domain, the builtin returns a positive NaN.
	positiveNaN := func(name string, f func(float64) float64) Builtin {
		return Builtin{name, func(m *Machine, from int) {
			x := m.FloatArgument(from, 0)
			if x == x {
				x = f(x)
				if x != x {
					x = math.Abs(x)
				}
			}
			m.Give(from, Number(x))
		}}
	}
	binary := func(name string, f func(x, y float64) float64) Builtin {
		return Builtin{name, func(m *Machine, from int) {
			x, y := m.FloatArgument(from, 0), m.FloatArgument(from, 1)
			m.Give(from, Number(fixNaNSign(f(x, y), x, y)))
		}}
	}
	pow := Builtin{"pow", func(m *Machine, from int) {
		m.Give(from, Number(applyArithmetic('^', m.FloatArgument(from, 0), m.FloatArgument(from, 1))))
	}}
	// extremum builds math.max or math.min.
	extremum := func(name string, better func(x, y float64) bool) Builtin {
		return Builtin{name, func(m *Machine, from int) {
			x := m.FloatArgument(from, 0)
			for i := 1; i < len(m.Stack)-from; i++ {
				if y := m.FloatArgument(from, i); better(y, x) {
					x = y
				}
			}
			m.Give(from, Number(x))
		}}
	}
	return Library{
		Name: "math",
		Functions: []Builtin{
			{"abs", func(m *Machine, from int) { m.Give(from, Number(math.Abs(m.FloatArgument(from, 0)))) }},
			positiveNaN("acos", math.Acos), positiveNaN("asin", math.Asin), unary("atan", math.Atan), binary("atan2", math.Atan2),
			unary("ceil", math.Ceil), unary("cos", math.Cos), unary("cosh", math.Cosh),
			unary("deg", func(x float64) float64 { return x / (math.Pi / 180) }),
			unary("exp", math.Exp), unary("floor", math.Floor), binary("fmod", math.Mod), binary("mod", math.Mod),
			{"frexp", func(m *Machine, from int) {
				f, e := math.Frexp(m.FloatArgument(from, 0))
				m.Give(from, Number(f), Number(float64(e)))
			}},
			{"ldexp", func(m *Machine, from int) {
				m.Give(from, Number(math.Ldexp(m.FloatArgument(from, 0), m.IntArgument(from, 1))))
			}},
			unary("log", math.Log), positiveNaN("log10", math.Log10),
			extremum("max", func(x, y float64) bool { return x > y }), extremum("min", func(x, y float64) bool { return x < y }),
			{"modf", func(m *Machine, from int) {
				whole, part := math.Modf(m.FloatArgument(from, 0))
				if math.IsInf(whole, 0) {
					part = 0
				}
				m.Give(from, Number(whole), Number(part))
			}},
			pow, unary("rad", func(x float64) float64 { return x * (math.Pi / 180) }),
			{"random", mathRandom},
			{"randomseed", func(m *Machine, from int) {
				m.random = rand.New(rand.NewPCG(uint64(m.IntArgument(from, 0)), 0))
				m.Give(from)
			}},
			unary("sin", math.Sin), unary("sinh", math.Sinh), unary("sqrt", math.Sqrt), unary("tan", math.Tan), unary("tanh", math.Tanh),
		},
		Constants: []Constant{{"pi", math.Pi}, {"huge", math.Inf(1)}},
	}
}

func mathRandom(m *Machine, from int) {
	f := 0.0
	if m.random != nil {
		f = m.random.Float64()
	} else {
		f = rand.Float64()
	}
	low, high := 1, 0
	switch len(m.Stack) - from {
	case 0:
		m.Give(from, Number(f))
		return
	case 1:
		high = m.IntArgument(from, 0)
		if high < 1 {
			m.FailArg(0, "interval is empty")
		}
	case 2:
		low, high = m.IntArgument(from, 0), m.IntArgument(from, 1)
		if low > high {
			m.FailArg(1, "interval is empty")
		}
	default:
		m.Fail(m.At, "wrong number of arguments")
	}
	m.Give(from, Number(math.Floor(f*float64(high-low+1))+float64(low)))
}
