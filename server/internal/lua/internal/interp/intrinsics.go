package interp

import (
	"math"
	"slices"

	"github.com/stint-dev/stint/server/internal/lua/internal/syntax"
)

// compileIntrinsic inlines the calls that are most common in rate limit scripts, so that numbers bypass the stack.
// It returns nil for other calls. Unusual arguments fall back to the library function, which converts them or
// raises the error.
func (c *compiler) compileIntrinsic(e syntax.CallExpr) expression {
	f, ok := c.resolveBuiltin(e.Of)
	if !ok || e.Method != "" || len(e.Args) == 0 {
		return nil
	}
	lib, one := Libraries.members["math"], len(e.Args) == 1
	switch {
	case !c.hasOneResult(e.Args[len(e.Args)-1]):
	case one && f == Libraries.globals["tonumber"]:
		a, at := c.compileExpr(e.Args[0]), c.newErrorSite(e.Line, e.Of)
		return func(m *Machine) Value {
			x, ok := m.toNumber(a(m))
			m.At = at
			if !ok {
				return Value{}
			}
			return Number(x)
		}
	case one && (f == lib["floor"] || f == lib["ceil"]):
		a, at, up := c.compileExpr(e.Args[0]), c.newErrorSite(e.Line, e.Of), f == lib["ceil"]
		return func(m *Machine) Value {
			x := a(m)
			m.At = at
			switch {
			case x.Kind != KindNumber || math.IsNaN(x.Float()):
				return m.callBuiltin(f, x)
			case up:
				return Number(math.Ceil(x.Float()))
			}
			return Number(math.Floor(x.Float()))
		}
	case len(e.Args) == 2 && (f == lib["min"] || f == lib["max"]):
		a, b, at, up := c.compileExpr(e.Args[0]), c.compileExpr(e.Args[1]), c.newErrorSite(e.Line, e.Of), f == lib["max"]
		return func(m *Machine) Value {
			x, y := a(m), b(m)
			m.At = at
			switch {
			case x.Kind != KindNumber || y.Kind != KindNumber:
				return m.callBuiltin(f, x, y)
			case up && y.Float() > x.Float(), !up && y.Float() < x.Float():
				return y
			}
			return x
		}
	}
	return nil
}

// hasOneResult reports whether an expression is known to have exactly one value.
func (c *compiler) hasOneResult(e any) bool {
	call, ok := e.(syntax.CallExpr)
	if !ok || call.Method != "" {
		return !isMultiValue(e)
	}
	f, ok := c.resolveBuiltin(call.Of)
	lib := Libraries.members["math"]
	return ok && slices.Contains([]Value{Libraries.call, Libraries.globals["tonumber"], lib["floor"], lib["ceil"], lib["min"], lib["max"]}, f)
}

// callBuiltin calls a library function and returns its first result.
func (m *Machine) callBuiltin(f Value, args ...Value) Value {
	from := len(m.Stack)
	m.Stack = append(m.Stack, args...)
	m.call(f, from)
	return m.popFirstResult(from)
}
