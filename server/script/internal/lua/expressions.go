package lua

import (
	"math"

	"github.com/stint-dev/stint/server/script/internal/syntax"
)

// expression compiles what has one value.
func (c *compiler) expression(e any) expression {
	c.enter()
	defer c.leave()
	if v, ok := constantOf(e); ok {
		return func(*Machine) Value { return v }
	}
	switch e := e.(type) {
	case string:
		v := c.constant(e)
		return func(*Machine) Value { return v }
	case syntax.LocalExpr:
		return load(e.Variable)
	case syntax.UpExpr:
		i := e.Index
		return func(m *Machine) Value { return m.Cells[m.Up[i]] }
	case syntax.GlobalExpr:
		return c.global(e)
	case syntax.DotsExpr:
		return func(m *Machine) Value {
			if len(m.dots) == 0 {
				return Value{}
			}
			return m.dots[0]
		}
	case syntax.ParenExpr:
		return c.expression(e.Of)
	case *syntax.FunctionExpr:
		return c.closure(e)
	case syntax.IndexExpr:
		return c.index(e)
	case syntax.TableExpr:
		return c.table(e)
	case syntax.CallExpr:
		if x := c.intrinsic(e); x != nil {
			return x
		}
		call := c.call(e)
		return func(m *Machine) Value {
			at := len(m.Stack)
			call(m)
			return m.first(at)
		}
	case syntax.UnaryExpr:
		return c.unary(e)
	case syntax.BinaryExpr:
		return c.binary(e)
	}
	panic("script: an expression that the compiler does not know")
}

// global is a value of the libraries, KEYS or ARGV: scripts can make no others.
func (c *compiler) global(e syntax.GlobalExpr) expression {
	if v, ok := Libraries.globals[e.Name]; ok {
		return func(*Machine) Value { return v }
	}
	at := c.place(e.Line, nil)
	return func(m *Machine) Value {
		m.Fail(at, "Script attempted to access nonexistent global variable '%s'", e.Name)
		return Value{}
	}
}

// closure makes a function and binds it to the variables that it uses.
func (c *compiler) closure(e *syntax.FunctionExpr) expression {
	f := c.function(e)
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

func (c *compiler) index(e syntax.IndexExpr) expression {
	of, at := c.expression(e.Of), c.place(e.Line, e.Of)
	switch key := e.Key.(type) {
	case string:
		if lib, ok := e.Of.(syntax.GlobalExpr); ok {
			// A function of a library, most often.
			if v, ok := Libraries.members[lib.Name][key]; ok {
				return func(*Machine) Value { return v }
			}
		}
		k, hash := c.constant(key), hashString(key)
		return func(m *Machine) Value {
			o := of(m)
			if o.Kind == KindTable {
				if v := m.getString(&m.Tables[o.Bits], k, hash); v.Kind != KindNil {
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
	key := c.expression(e.Key)
	return func(m *Machine) Value {
		o := of(m)
		return m.Index(o, key(m), at)
	}
}

// flushItems is how many items of a list a table constructor collects before it stores
// them: together with sizes, this decides the table's layout.
const flushItems = 50

func (c *compiler) table(e syntax.TableExpr) expression {
	items := len(e.Items)
	last := pusher(nil)
	if n := len(e.Vals); n > 0 && e.Keys[n-1] == nil && several(e.Vals[n-1]) {
		// The last item may be several.
		last = c.push(e.Vals[n-1])
		e.Keys, e.Vals = e.Keys[:n-1], e.Vals[:n-1]
		items--
	}
	keys, vals := make([]expression, len(e.Keys)), make([]expression, len(e.Vals))
	others, at := 0, make([]*place, len(e.Vals))
	for i := range e.Vals {
		if e.Keys[i] != nil {
			keys[i], at[i] = c.expression(e.Keys[i]), c.place(e.Lines[i], nil)
			others++
		}
		vals[i] = c.expression(e.Vals[i])
	}
	list, others := roundSize(items), roundSize(others)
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
				n = m.flush(t, n, from)
			}
		}
		if last != nil {
			last(m)
		}
		m.flush(t, n, from)
		return t
	}
}

// roundSize is how a table's size is rounded up where it is written in a script: to
// three significant bits and one.
func roundSize(n int) int {
	shift := 0
	for n >= 16 {
		n = (n + 1) >> 1
		shift++
	}
	return n << shift
}

// several says whether an expression may have more values than one, or none.
func several(e any) bool {
	switch e.(type) {
	case syntax.CallExpr, syntax.DotsExpr:
		return true
	}
	return false
}

// push compiles an expression all of whose values count.
func (c *compiler) push(e any) pusher {
	switch e := e.(type) {
	case syntax.CallExpr:
		if x := c.intrinsic(e); x != nil {
			return pushOne(x)
		}
		return c.call(e)
	case syntax.DotsExpr:
		return func(m *Machine) { m.Stack = append(m.Stack, m.dots...) }
	}
	return pushOne(c.expression(e))
}

func pushOne(x expression) pusher {
	return func(m *Machine) {
		v := x(m)
		m.Stack = append(m.Stack, v)
	}
}

// list compiles a list of expressions: of the last one all values count.
func (c *compiler) list(es []any) pusher {
	switch len(es) {
	case 0:
		return func(*Machine) {}
	case 1:
		return c.push(es[0])
	}
	var first []expression
	for _, e := range es[:len(es)-1] {
		first = append(first, c.expression(e))
	}
	if last := es[len(es)-1]; several(last) {
		rest := c.push(last)
		return func(m *Machine) {
			for _, x := range first {
				v := x(m)
				m.Stack = append(m.Stack, v)
			}
			rest(m)
		}
	} else {
		first = append(first, c.expression(last))
	}
	return func(m *Machine) {
		for _, x := range first {
			v := x(m)
			m.Stack = append(m.Stack, v)
		}
	}
}

// call compiles a call; its results are on the stack then.
func (c *compiler) call(e syntax.CallExpr) pusher {
	at := c.place(e.Line, e.Of)
	if e.Method != "" {
		return c.method(e)
	}
	if f, ok := c.known(e.Of); ok {
		if (f == Libraries.call || f == Libraries.pcall) && len(e.Args) > 0 {
			if name, ok := e.Args[0].(string); ok {
				return c.command(name, e.Args, f == Libraries.call, at)
			}
		}
		run, args := Libraries.Functions[f.Bits].Run, c.list(e.Args)
		return func(m *Machine) {
			from := len(m.Stack)
			args(m)
			m.At, m.running = at, f.Bits
			run(m, from)
		}
	}
	of, args := c.expression(e.Of), c.list(e.Args)
	return func(m *Machine) {
		f := of(m)
		from := len(m.Stack)
		args(m)
		m.At = at
		m.call(f, from)
	}
}

// known is the function of the libraries that an expression is, if it is one for sure.
func (c *compiler) known(e any) (f Value, ok bool) {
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

// command compiles redis.call with a name that is known.
func (c *compiler) command(name string, args []any, raise bool, at *place) pusher {
	cmd := c.resolve([]byte(name))
	push := c.list(args)
	return func(m *Machine) {
		from := len(m.Stack)
		push(m)
		m.At = at
		m.command(cmd, from, raise)
	}
}

func (c *compiler) method(e syntax.CallExpr) pusher {
	of, args := c.expression(e.Of), c.list(e.Args)
	name, looked := c.constant(e.Method), c.place(e.MethodLine, e.Of)
	at := &place{c.chunkID, e.Line, "method", e.Method}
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

func (c *compiler) unary(e syntax.UnaryExpr) expression {
	of, at := c.expression(e.Of), c.place(e.Line, e.Of)
	switch e.Op {
	case syntax.TokenNot:
		return func(m *Machine) Value { return Boolean(!of(m).Truth()) }
	case '-':
		return func(m *Machine) Value {
			v := of(m)
			if v.Kind == KindNumber {
				return Number(-v.Float())
			}
			return m.arithmetic('-', v, v, at, at, "__unm")
		}
	}
	return func(m *Machine) Value {
		switch v := of(m); v.Kind {
		case KindString:
			return Number(float64(v.Size()))
		case KindTable:
			return Number(float64(m.length(&m.Tables[v.Bits])))
		default:
			m.failType(at, "get length of", v)
			return Value{}
		}
	}
}

func (c *compiler) binary(e syntax.BinaryExpr) expression {
	switch e.Op {
	case syntax.TokenAnd, syntax.TokenOr:
		a, b, and := c.expression(e.A), c.expression(e.B), e.Op == syntax.TokenAnd
		return func(m *Machine) Value {
			if v := a(m); v.Truth() != and {
				return v
			}
			return b(m)
		}
	case syntax.TokenConcat:
		return c.concat(e)
	case '<', '>', syntax.TokenLessEqual, syntax.TokenGreaterEqual, syntax.TokenEqual, syntax.TokenNotEqual:
		holds := c.condition(e)
		return func(m *Machine) Value { return Boolean(holds(m)) }
	}
	a, b := c.expression(e.A), c.expression(e.B)
	pa, pb := c.place(e.Line, e.A), c.place(e.Line, e.B)
	slow := func(m *Machine, x, y Value) Value { return m.arithmetic(e.Op, x, y, pa, pb, events[e.Op]) }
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

// events are the metamethods of operators.
var events = map[syntax.Token]string{'+': "__add", '-': "__sub", '*': "__mul", '/': "__div", '%': "__mod", '^': "__pow"}

// compute is an operation on numbers.
func compute(op syntax.Token, x, y float64) float64 {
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
		// The conversion rounds the product. Without it, arm64 fuses both operations, and 1 % 0.1 is negative.
		return result(x-float64(math.Floor(x/y)*y), x, y)
	}
	return result(power(x, y), x, y)
}

// concat compiles a chain of .. as one operation: no text is copied twice.
func (c *compiler) concat(e syntax.BinaryExpr) expression {
	var parts []expression
	var places []*place
	for {
		parts, places = append(parts, c.expression(e.A)), append(places, c.place(e.Line, e.A))
		next, ok := e.B.(syntax.BinaryExpr)
		if !ok || next.Op != syntax.TokenConcat {
			break
		}
		e = next
	}
	parts, places = append(parts, c.expression(e.B)), append(places, c.place(e.Line, e.B))
	return func(m *Machine) Value {
		from := len(m.Stack)
		for _, x := range parts {
			v := x(m)
			m.Stack = append(m.Stack, v)
		}
		return m.concat(from, places)
	}
}

// condition compiles an expression of which only the truth counts.
func (c *compiler) condition(e any) condition {
	c.enter()
	defer c.leave()
	switch e := e.(type) {
	case syntax.BinaryExpr:
		switch e.Op {
		case syntax.TokenAnd:
			a, b := c.condition(e.A), c.condition(e.B)
			return func(m *Machine) bool { return a(m) && b(m) }
		case syntax.TokenOr:
			a, b := c.condition(e.A), c.condition(e.B)
			return func(m *Machine) bool { return a(m) || b(m) }
		case syntax.TokenEqual, syntax.TokenNotEqual:
			a, b, want := c.expression(e.A), c.expression(e.B), e.Op == syntax.TokenEqual
			return func(m *Machine) bool {
				x := a(m)
				return m.same(x, b(m)) == want
			}
		case '<', '>', syntax.TokenLessEqual, syntax.TokenGreaterEqual:
			return c.comparison(e)
		}
	case syntax.UnaryExpr:
		if e.Op == syntax.TokenNot {
			of := c.condition(e.Of)
			return func(m *Machine) bool { return !of(m) }
		}
	}
	x := c.expression(e)
	return func(m *Machine) bool { return x(m).Truth() }
}

// comparison compiles < and its kin; a > b is b < a.
func (c *compiler) comparison(e syntax.BinaryExpr) condition {
	a, b, at := c.expression(e.A), c.expression(e.B), c.place(e.Line, nil)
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
