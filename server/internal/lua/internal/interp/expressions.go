package interp

import (
	"math"

	"github.com/stint-dev/stint/server/internal/lua/internal/syntax"
)

// compileExpr compiles an expression so that it yields exactly one value.
func (c *compiler) compileExpr(e any) expression {
	c.enterNesting()
	defer c.leaveNesting()
	if v, ok := constantValue(e); ok {
		return func(*Machine) Value { return v }
	}
	switch e := e.(type) {
	case string:
		v := c.internString(e)
		return func(*Machine) Value { return v }
	case syntax.LocalExpr:
		return compileLoadLocal(e.Variable)
	case syntax.UpExpr:
		i := e.Index
		return func(m *Machine) Value { return m.Cells[m.Up[i]] }
	case syntax.GlobalExpr:
		return c.compileGlobal(e)
	case syntax.DotsExpr:
		return func(m *Machine) Value {
			if len(m.varargs) == 0 {
				return Value{}
			}
			return m.varargs[0]
		}
	case syntax.ParenExpr:
		return c.compileExpr(e.Of)
	case *syntax.FunctionExpr:
		return c.compileClosure(e)
	case syntax.IndexExpr:
		return c.compileIndex(e)
	case syntax.TableExpr:
		return c.compileTable(e)
	case syntax.CallExpr:
		if x := c.compileIntrinsic(e); x != nil {
			return x
		}
		call := c.compileCall(e)
		return func(m *Machine) Value {
			at := len(m.Stack)
			call(m)
			return m.popFirstResult(at)
		}
	case syntax.UnaryExpr:
		return c.compileUnary(e)
	case syntax.BinaryExpr:
		return c.compileBinary(e)
	}
	panic("script: cannot compile unknown expression type")
}

// compileGlobal compiles a read of a global. Scripts cannot create globals, so only the libraries, KEYS and ARGV
// exist.
func (c *compiler) compileGlobal(e syntax.GlobalExpr) expression {
	if v, ok := Libraries.globals[e.Name]; ok {
		return func(*Machine) Value { return v }
	}
	at := c.newErrorSite(e.Line, nil)
	return func(m *Machine) Value {
		m.Fail(at, "Script attempted to access nonexistent global variable '%s'", e.Name)
		return Value{}
	}
}

// compileClosure compiles a function expression, which captures its upvalues when it is evaluated.
func (c *compiler) compileClosure(e *syntax.FunctionExpr) expression {
	f := c.compileFunction(e)
	return func(m *Machine) Value {
		m.Take(ClosureBytes + 4*len(f.upvalues))
		var cl *Closure
		if len(m.Closures) < cap(m.Closures) {
			m.Closures = m.Closures[:len(m.Closures)+1]
		} else {
			m.Closures = append(m.Closures, Closure{})
		}
		cl = &m.Closures[len(m.Closures)-1]
		cl.Function, cl.Up = f, cl.Up[:0]
		for _, u := range f.upvalues {
			if u.Local {
				cl.Up = append(cl.Up, uint32(m.frame[u.Slot].Bits))
			} else {
				cl.Up = append(cl.Up, m.Up[u.Index])
			}
		}
		return Value{KindFunction, uint64(len(Libraries.Functions) + len(m.Closures) - 1)}
	}
}

func (c *compiler) compileIndex(e syntax.IndexExpr) expression {
	of, at := c.compileExpr(e.Of), c.newErrorSite(e.Line, e.Of)
	switch key := e.Key.(type) {
	case string:
		if lib, ok := e.Of.(syntax.GlobalExpr); ok {
			// Resolve library members, such as math.floor, at compile time.
			if v, ok := Libraries.members[lib.Name][key]; ok {
				return func(*Machine) Value { return v }
			}
		}
		k, hash := c.internString(key), hashString(key)
		return func(m *Machine) Value {
			o := of(m)
			if o.Kind == KindTable {
				if v := m.rawGetString(&m.Tables[o.Bits], k, hash); v.Kind != KindNil {
					return v
				}
			}
			return m.Index(o, k, at)
		}
	case float64:
		n := Number(key)
		if i := listIndex(n); i > 0 {
			return func(m *Machine) Value {
				o := of(m)
				if o.Kind == KindTable {
					if t := &m.Tables[o.Bits]; i <= len(t.list) && t.list[i-1].Kind != KindNil {
						return t.list[i-1]
					}
				}
				return m.Index(o, n, at)
			}
		}
	}
	key := c.compileExpr(e.Key)
	return func(m *Machine) Value {
		o := of(m)
		return m.Index(o, key(m), at)
	}
}

// flushItems is the number of positional items that a table constructor collects before storing them. Changing the
// number would change the internal layout of tables.
const flushItems = 50

func (c *compiler) compileTable(e syntax.TableExpr) expression {
	items := len(e.Items)
	last := pusher(nil)
	if n := len(e.Vals); n > 0 && e.Keys[n-1] == nil && isMultiValue(e.Vals[n-1]) {
		// The last item may expand to any number of values.
		last = c.compileMultiValue(e.Vals[n-1])
		e.Keys, e.Vals = e.Keys[:n-1], e.Vals[:n-1]
		items--
	}
	keys, vals := make([]expression, len(e.Keys)), make([]expression, len(e.Vals))
	others, at := 0, make([]*errorSite, len(e.Vals))
	for i := range e.Vals {
		if e.Keys[i] != nil {
			keys[i], at[i] = c.compileExpr(e.Keys[i]), c.newErrorSite(e.Lines[i], nil)
			others++
		}
		vals[i] = c.compileExpr(e.Vals[i])
	}
	list, others := roundUpTableSize(items), roundUpTableSize(others)
	return func(m *Machine) Value {
		t := m.NewTable(list, others)
		n, from := 0, len(m.Stack)
		for i, val := range vals {
			if keys[i] != nil {
				k := keys[i](m)
				m.SetNew(t, k, val(m), at[i])
				continue
			}
			v := val(m)
			m.Stack = append(m.Stack, v)
			if len(m.Stack)-from == flushItems {
				n = m.flushListItems(t, n, from)
			}
		}
		if last != nil {
			last(m)
		}
		m.flushListItems(t, n, from)
		return t
	}
}

// roundUpTableSize rounds the initial size of a table constructor up to four significant bits.
func roundUpTableSize(n int) int {
	shift := 0
	for n >= 16 {
		n = (n + 1) >> 1
		shift++
	}
	return n << shift
}

// isMultiValue reports whether e is a call or "...", which can yield any number of values.
func isMultiValue(e any) bool {
	switch e.(type) {
	case syntax.CallExpr, syntax.DotsExpr:
		return true
	}
	return false
}

// compileMultiValue compiles an expression so that it pushes all of its values.
func (c *compiler) compileMultiValue(e any) pusher {
	switch e := e.(type) {
	case syntax.CallExpr:
		if x := c.compileIntrinsic(e); x != nil {
			return pushOne(x)
		}
		return c.compileCall(e)
	case syntax.DotsExpr:
		return func(m *Machine) { m.Stack = append(m.Stack, m.varargs...) }
	}
	return pushOne(c.compileExpr(e))
}

func pushOne(x expression) pusher {
	return func(m *Machine) {
		v := x(m)
		m.Stack = append(m.Stack, v)
	}
}

// compileExprList compiles a list of expressions. The last expression pushes all of its values; the others push one
// each.
func (c *compiler) compileExprList(es []any) pusher {
	switch len(es) {
	case 0:
		return func(*Machine) {}
	case 1:
		return c.compileMultiValue(es[0])
	}
	var first []expression
	for _, e := range es[:len(es)-1] {
		first = append(first, c.compileExpr(e))
	}
	if last := es[len(es)-1]; isMultiValue(last) {
		rest := c.compileMultiValue(last)
		return func(m *Machine) {
			for _, x := range first {
				v := x(m)
				m.Stack = append(m.Stack, v)
			}
			rest(m)
		}
	} else {
		first = append(first, c.compileExpr(last))
	}
	return func(m *Machine) {
		for _, x := range first {
			v := x(m)
			m.Stack = append(m.Stack, v)
		}
	}
}

// compileCall compiles a call that leaves its results on the stack.
func (c *compiler) compileCall(e syntax.CallExpr) pusher {
	at := c.newErrorSite(e.Line, e.Of)
	if e.Method != "" {
		return c.compileMethodCall(e)
	}
	if f, ok := c.resolveBuiltin(e.Of); ok {
		if (f == Libraries.call || f == Libraries.pcall) && len(e.Args) > 0 {
			if name, ok := e.Args[0].(string); ok {
				return c.compileRedisCall(name, e.Args, f == Libraries.call, at)
			}
		}
		run, args := Libraries.Functions[f.Bits].Run, c.compileExprList(e.Args)
		return func(m *Machine) {
			from := len(m.Stack)
			args(m)
			m.At, m.running = at, f.Bits
			run(m, from)
		}
	}
	of, args := c.compileExpr(e.Of), c.compileExprList(e.Args)
	return func(m *Machine) {
		f := of(m)
		from := len(m.Stack)
		args(m)
		m.At = at
		m.call(f, from)
	}
}

// resolveBuiltin returns the library function that e refers to, if that is known at compile time.
func (c *compiler) resolveBuiltin(e any) (f Value, ok bool) {
	switch e := e.(type) {
	case syntax.GlobalExpr:
		f, ok = Libraries.globals[e.Name]
	case syntax.IndexExpr:
		lib, isGlobal := e.Of.(syntax.GlobalExpr)
		name, isName := e.Key.(string)
		if isGlobal && isName {
			f, ok = Libraries.members[lib.Name][name]
		}
	}
	return f, ok && f.Kind == KindFunction
}

// compileRedisCall compiles a redis.call or redis.pcall whose command name is a string literal.
func (c *compiler) compileRedisCall(name string, args []any, raise bool, at *errorSite) pusher {
	cmd := c.resolve([]byte(name))
	push := c.compileExprList(args)
	return func(m *Machine) {
		from := len(m.Stack)
		push(m)
		m.At = at
		m.runCommand(cmd, from, raise)
	}
}

func (c *compiler) compileMethodCall(e syntax.CallExpr) pusher {
	of, args := c.compileExpr(e.Of), c.compileExprList(e.Args)
	name, looked := c.internString(e.Method), c.newErrorSite(e.MethodLine, e.Of)
	at := &errorSite{c.chunkID, e.Line, "method", e.Method}
	return func(m *Machine) {
		o := of(m)
		f := m.Index(o, name, looked)
		from := len(m.Stack)
		m.Stack = append(m.Stack, o)
		args(m)
		m.At = at
		m.call(f, from)
	}
}

func (c *compiler) compileUnary(e syntax.UnaryExpr) expression {
	of, at := c.compileExpr(e.Of), c.newErrorSite(e.Line, e.Of)
	switch e.Op {
	case syntax.TokenNot:
		return func(m *Machine) Value { return Boolean(!of(m).Truth()) }
	case '-':
		return func(m *Machine) Value {
			v := of(m)
			if v.Kind == KindNumber {
				return Number(-v.Float())
			}
			return m.arithmeticSlowPath('-', v, v, at, at, "__unm")
		}
	}
	return func(m *Machine) Value {
		switch v := of(m); v.Kind {
		case KindString:
			return Number(float64(v.Size()))
		case KindTable:
			return Number(float64(m.tableLength(&m.Tables[v.Bits])))
		default:
			m.failOperandType(at, "get length of", v)
			return Value{}
		}
	}
}

func (c *compiler) compileBinary(e syntax.BinaryExpr) expression {
	switch e.Op {
	case syntax.TokenAnd, syntax.TokenOr:
		a, b, and := c.compileExpr(e.A), c.compileExpr(e.B), e.Op == syntax.TokenAnd
		return func(m *Machine) Value {
			if v := a(m); v.Truth() != and {
				return v
			}
			return b(m)
		}
	case syntax.TokenConcat:
		return c.compileConcat(e)
	case '<', '>', syntax.TokenLessEqual, syntax.TokenGreaterEqual, syntax.TokenEqual, syntax.TokenNotEqual:
		holds := c.compileCondition(e)
		return func(m *Machine) Value { return Boolean(holds(m)) }
	}
	a, b := c.compileExpr(e.A), c.compileExpr(e.B)
	pa, pb := c.newErrorSite(e.Line, e.A), c.newErrorSite(e.Line, e.B)
	slow := func(m *Machine, x, y Value) Value {
		return m.arithmeticSlowPath(e.Op, x, y, pa, pb, arithmeticEvents[e.Op])
	}
	switch e.Op {
	case '+':
		return func(m *Machine) Value {
			x := a(m)
			if y := b(m); x.Kind == KindNumber && y.Kind == KindNumber {
				return Number(x.Float() + y.Float())
			} else {
				return slow(m, x, y)
			}
		}
	case '-':
		return func(m *Machine) Value {
			x := a(m)
			if y := b(m); x.Kind == KindNumber && y.Kind == KindNumber {
				return Number(x.Float() - y.Float())
			} else {
				return slow(m, x, y)
			}
		}
	case '/':
		return func(m *Machine) Value {
			x := a(m)
			if y := b(m); x.Kind == KindNumber && y.Kind == KindNumber {
				return Number(x.Float() / y.Float())
			} else {
				return slow(m, x, y)
			}
		}
	case '*':
		return func(m *Machine) Value {
			x := a(m)
			if y := b(m); x.Kind == KindNumber && y.Kind == KindNumber {
				return Number(x.Float() * y.Float())
			} else {
				return slow(m, x, y)
			}
		}
	}
	return func(m *Machine) Value {
		x := a(m)
		return slow(m, x, b(m))
	}
}

// arithmeticEvents maps each binary arithmetic operator to the name of its metamethod.
var arithmeticEvents = map[syntax.Token]string{'+': "__add", '-': "__sub", '*': "__mul", '/': "__div", '%': "__mod", '^': "__pow"}

// applyArithmetic applies a binary arithmetic operator to two numbers.
func applyArithmetic(op syntax.Token, x, y float64) float64 {
	switch op {
	case '+':
		return x + y
	case '-':
		return x - y
	case '*':
		return x * y
	case '/':
		return x / y
	case '%':
		// The float64 conversion prevents a fused multiply-add on arm64, which would make 1 % 0.1 negative.
		return fixNaNSign(x-float64(math.Floor(x/y)*y), x, y)
	}
	if math.IsNaN(x) && math.Abs(math.Mod(y, 2)) == 1 {
		return math.Abs(x) // glibc's pow, which Redis calls, drops the sign of a NaN under an odd exponent
	}
	return fixNaNSign(power(x, y), x, y)
}

// compileConcat compiles a chain such as a .. b .. c as one operation, so that no string is copied twice.
func (c *compiler) compileConcat(e syntax.BinaryExpr) expression {
	var parts []expression
	var sites []*errorSite
	for {
		parts, sites = append(parts, c.compileExpr(e.A)), append(sites, c.newErrorSite(e.Line, e.A))
		next, ok := e.B.(syntax.BinaryExpr)
		if !ok || next.Op != syntax.TokenConcat {
			break
		}
		e = next
	}
	parts, sites = append(parts, c.compileExpr(e.B)), append(sites, c.newErrorSite(e.Line, e.B))
	return func(m *Machine) Value {
		from := len(m.Stack)
		for _, x := range parts {
			v := x(m)
			m.Stack = append(m.Stack, v)
		}
		return m.concat(from, sites)
	}
}

// compileCondition compiles an expression that is only tested for truthiness.
func (c *compiler) compileCondition(e any) condition {
	c.enterNesting()
	defer c.leaveNesting()
	switch e := e.(type) {
	case syntax.BinaryExpr:
		switch e.Op {
		case syntax.TokenAnd:
			a, b := c.compileCondition(e.A), c.compileCondition(e.B)
			return func(m *Machine) bool { return a(m) && b(m) }
		case syntax.TokenOr:
			a, b := c.compileCondition(e.A), c.compileCondition(e.B)
			return func(m *Machine) bool { return a(m) || b(m) }
		case syntax.TokenEqual, syntax.TokenNotEqual:
			a, b, want := c.compileExpr(e.A), c.compileExpr(e.B), e.Op == syntax.TokenEqual
			return func(m *Machine) bool {
				x := a(m)
				return m.equalWithMetamethod(x, b(m)) == want
			}
		case '<', '>', syntax.TokenLessEqual, syntax.TokenGreaterEqual:
			return c.compileComparison(e)
		}
	case syntax.UnaryExpr:
		if e.Op == syntax.TokenNot {
			of := c.compileCondition(e.Of)
			return func(m *Machine) bool { return !of(m) }
		}
	}
	x := c.compileExpr(e)
	return func(m *Machine) bool { return x(m).Truth() }
}

// compileComparison compiles <, <=, > and >=. It evaluates a > b as b < a.
func (c *compiler) compileComparison(e syntax.BinaryExpr) condition {
	a, b, at := c.compileExpr(e.A), c.compileExpr(e.B), c.newErrorSite(e.Line, nil)
	swap := e.Op == '>' || e.Op == syntax.TokenGreaterEqual
	if e.Op == '<' || e.Op == '>' {
		return func(m *Machine) bool {
			x := a(m)
			y := b(m)
			if swap {
				x, y = y, x
			}
			if x.Kind == KindNumber && y.Kind == KindNumber {
				return x.Float() < y.Float()
			}
			return m.less(x, y, at)
		}
	}
	return func(m *Machine) bool {
		x := a(m)
		y := b(m)
		if swap {
			x, y = y, x
		}
		if x.Kind == KindNumber && y.Kind == KindNumber {
			return x.Float() <= y.Float()
		}
		return m.lessEqual(x, y, at)
	}
}
