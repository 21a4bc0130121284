package interp

import (
	"slices"

	"github.com/stint-dev/stint/server/internal/lua/internal/syntax"
)

func (c *compiler) compileBlock(body []any) []Statement {
	var out []Statement
	for _, s := range body {
		out = append(out, c.compileStatement(s))
	}
	return out
}

// runBlock runs statements in order, and stops early at a break or return.
func (m *Machine) runBlock(body []Statement) Signal {
	for _, s := range body {
		if x := s(m); x != GoOn {
			return x
		}
	}
	return GoOn
}

func (c *compiler) compileStatement(s any) Statement {
	c.enterNesting()
	defer c.leaveNesting()
	switch s := s.(type) {
	case syntax.CallExpr:
		call := c.compileCall(s)
		return func(m *Machine) Signal {
			at := len(m.Stack)
			call(m)
			m.Stack = m.Stack[:at]
			return GoOn
		}
	case syntax.LocalStat:
		return c.compileLocal(s)
	case syntax.AssignStat:
		return c.compileAssignment(s)
	case syntax.DoStat:
		body := c.compileBlock(s.Body)
		return func(m *Machine) Signal { return m.runBlock(body) }
	case syntax.IfStat:
		return c.compileIf(s)
	case syntax.WhileStat:
		cond, body := c.compileCondition(s.Cond), c.compileBlock(s.Body)
		return func(m *Machine) Signal {
			for cond(m) {
				m.Work(1)
				if x := m.runBlock(body); x == breaks {
					break
				} else if x == Returns {
					return x
				}
			}
			return GoOn
		}
	case syntax.RepeatStat:
		body, cond := c.compileBlock(s.Body), c.compileCondition(s.Cond)
		return func(m *Machine) Signal {
			for {
				m.Work(1)
				if x := m.runBlock(body); x == breaks {
					return GoOn
				} else if x == Returns {
					return x
				}
				if cond(m) {
					return GoOn
				}
			}
		}
	case syntax.CountStat:
		return c.compileNumericFor(s)
	case syntax.EachStat:
		return c.compileGenericFor(s)
	case syntax.ReturnStat:
		if len(s.Exprs) == 1 && !isMultiValue(s.Exprs[0]) {
			x := c.compileExpr(s.Exprs[0])
			return func(m *Machine) Signal {
				v := x(m)
				m.Stack = append(m.Stack, v)
				return Returns
			}
		}
		push := c.compileExprList(s.Exprs)
		return func(m *Machine) Signal {
			push(m)
			return Returns
		}
	case syntax.BreakStat:
		return func(*Machine) Signal { return breaks }
	}
	panic("script: cannot compile unknown statement type")
}

func (c *compiler) compileIf(s syntax.IfStat) Statement {
	var conds []condition
	var bodies [][]Statement
	for _, cond := range s.Conds {
		conds = append(conds, c.compileCondition(cond))
	}
	for _, body := range s.Bodies {
		bodies = append(bodies, c.compileBlock(body))
	}
	if len(conds) == 1 {
		cond, then := conds[0], bodies[0]
		otherwise := []Statement(nil)
		if len(bodies) > 1 {
			otherwise = bodies[1]
		}
		return func(m *Machine) Signal {
			if cond(m) {
				return m.runBlock(then)
			}
			return m.runBlock(otherwise)
		}
	}
	return func(m *Machine) Signal {
		for i, cond := range conds {
			if cond(m) {
				return m.runBlock(bodies[i])
			}
		}
		if len(bodies) > len(conds) {
			return m.runBlock(bodies[len(conds)])
		}
		return GoOn
	}
}

func (c *compiler) compileLocal(s syntax.LocalStat) Statement {
	if len(s.Vars) == 1 && len(s.Exprs) == 1 {
		v := s.Vars[0]
		x, set := c.compileExpr(s.Exprs[0]), compileInitLocal(v)
		switch _, isFunction := s.Exprs[0].(*syntax.FunctionExpr); {
		case isFunction && v.Captured:
			// A local function may call itself, so its variable's cell must exist before the closure is created.
			again := compileStoreLocal(v)
			return func(m *Machine) Signal {
				set(m, Value{})
				again(m, x(m))
				return GoOn
			}
		case v.Captured:
			return func(m *Machine) Signal { set(m, x(m)); return GoOn }
		}
		slot := v.Slot
		return func(m *Machine) Signal {
			to := x(m)
			m.frame[slot] = to
			return GoOn
		}
	}
	set := make([]setter, len(s.Vars))
	for i, v := range s.Vars {
		set[i] = compileInitLocal(v)
	}
	push := c.compileExprList(s.Exprs)
	return func(m *Machine) Signal {
		from := len(m.Stack)
		push(m)
		for i, f := range set {
			f(m, m.Result(from, i))
		}
		m.Stack = m.Stack[:from]
		return GoOn
	}
}

// compileAssignment compiles an assignment. The targets' tables and keys are evaluated first, from left to right,
// followed by the values. The values are then stored from right to left.
func (c *compiler) compileAssignment(s syntax.AssignStat) Statement {
	if len(s.To) == 1 && len(s.Exprs) == 1 {
		x := c.compileExpr(s.Exprs[0])
		if to, ok := s.To[0].(syntax.IndexExpr); ok {
			of, key, at := c.compileExpr(to.Of), c.compileExpr(to.Key), c.newErrorSite(s.Line, to.Of)
			return func(m *Machine) Signal {
				o := of(m)
				k := key(m)
				m.setIndex(o, k, x(m), at)
				return GoOn
			}
		}
		set := c.compileSetter(s.To[0], s.Line)
		return func(m *Machine) Signal { set(m, x(m)); return GoOn }
	}
	type target struct {
		of, key expression // table and key, if the target is a table field
		at      *errorSite
		set     setter // non-nil if the target is a variable
	}
	targets := make([]target, len(s.To))
	for i, to := range s.To {
		if e, ok := to.(syntax.IndexExpr); ok {
			targets[i] = target{of: c.compileExpr(e.Of), key: c.compileExpr(e.Key), at: c.newErrorSite(s.Line, e.Of)}
		} else {
			targets[i].set = c.compileSetter(to, s.Line)
		}
	}
	push := c.compileExprList(s.Exprs)
	return func(m *Machine) Signal {
		begin := len(m.Stack)
		for _, t := range targets {
			if t.set == nil {
				o := t.of(m)
				k := t.key(m)
				m.Stack = append(m.Stack, o, k)
			}
		}
		from := len(m.Stack)
		push(m)
		at := from
		for i, t := range slices.Backward(targets) {
			v := m.Result(from, i)
			if t.set != nil {
				t.set(m, v)
			} else {
				at -= 2
				m.setIndex(m.Stack[at], m.Stack[at+1], v, t.at)
			}
		}
		m.Stack = m.Stack[:begin]
		return GoOn
	}
}

// compileSetter compiles an assignment to a variable.
func (c *compiler) compileSetter(to any, line int) setter {
	switch to := to.(type) {
	case syntax.LocalExpr:
		return compileStoreLocal(to.Variable)
	case syntax.UpExpr:
		i := to.Index
		return func(m *Machine, v Value) { m.Cells[m.Up[i]] = v }
	}
	at := c.newErrorSite(line, nil)
	return func(m *Machine, _ Value) { m.Fail(at, errReadOnly) }
}

// compileNumericFor compiles "for i = from, to, step".
func (c *compiler) compileNumericFor(s syntax.CountStat) Statement {
	from, to := c.compileExpr(s.From), c.compileExpr(s.To)
	step := func(*Machine) Value { return Number(1) }
	if s.Step != nil {
		step = c.compileExpr(s.Step)
	}
	set, body, at := compileInitLocal(s.V), c.compileBlock(s.Body), c.newErrorSite(s.Line, nil)
	return func(m *Machine) Signal {
		a := from(m)
		b := to(m)
		by := step(m)
		first, ok := m.toNumber(a)
		if !ok {
			m.Fail(at, "'for' initial value must be a number")
		}
		last, ok := m.toNumber(b)
		if !ok {
			m.Fail(at, "'for' limit must be a number")
		}
		d, ok := m.toNumber(by)
		if !ok {
			m.Fail(at, "'for' step must be a number")
		}
		// Subtract the step and add it back, as Lua does, to get the same floating-point rounding.
		for i := first - d + d; (d > 0 && i <= last) || (!(d > 0) && last <= i); i += d {
			m.Work(1)
			set(m, Number(i))
			if x := m.runBlock(body); x == breaks {
				break
			} else if x == Returns {
				return x
			}
		}
		return GoOn
	}
}

// compileGenericFor compiles "for k, v in f, state, control".
func (c *compiler) compileGenericFor(s syntax.EachStat) Statement {
	push, body, at := c.compileExprList(s.Exprs), c.compileBlock(s.Body), c.newErrorSite(s.Line, nil)
	set := make([]setter, len(s.Vars))
	for i, v := range s.Vars {
		set[i] = compileInitLocal(v)
	}
	return func(m *Machine) Signal {
		from := len(m.Stack)
		push(m)
		f, state, control := m.Result(from, 0), m.Result(from, 1), m.Result(from, 2)
		m.Stack = m.Stack[:from]
		quick := f == Libraries.next && state.Kind == KindTable && control.Kind == KindNil
		for cursor := 0; ; {
			m.Work(1)
			if quick {
				// Fast path for pairs: a cursor avoids looking up the previous key in each iteration.
				var k, v Value
				k, v, cursor = m.Tables[state.Bits].From(cursor)
				if k.Kind == KindNil {
					return GoOn
				}
				m.Stack = append(m.Stack, k, v)
			} else {
				m.Stack = append(m.Stack, state, control)
				m.At = at
				m.call(f, from)
				control = m.Result(from, 0)
				if control.Kind == KindNil {
					m.Stack = m.Stack[:from]
					return GoOn
				}
			}
			for i, set := range set {
				set(m, m.Result(from, i))
			}
			m.Stack = m.Stack[:from]
			if x := m.runBlock(body); x == breaks {
				return GoOn
			} else if x == Returns {
				return x
			}
		}
	}
}
