package lua

import "github.com/stint-dev/stint/server/script/internal/syntax"

func (c *compiler) block(body []any) []Statement {
	var out []Statement
	for _, s := range body {
		out = append(out, c.statement(s))
	}
	return out
}

// run runs statements until one of them leaves the block.
func (m *Machine) run(body []Statement) Signal {
	for _, s := range body {
		if x := s(m); x != GoOn {
			return x
		}
	}
	return GoOn
}

func (c *compiler) statement(s any) Statement {
	c.enter()
	defer c.leave()
	switch s := s.(type) {
	case syntax.CallExpr:
		call := c.call(s)
		return func(m *Machine) Signal {
			at := len(m.Stack)
			call(m)
			m.Stack = m.Stack[:at]
			return GoOn
		}
	case syntax.LocalStat:
		return c.local(s)
	case syntax.AssignStat:
		return c.assign(s)
	case syntax.DoStat:
		body := c.block(s.Body)
		return func(m *Machine) Signal { return m.run(body) }
	case syntax.IfStat:
		return c.branch(s)
	case syntax.WhileStat:
		cond, body := c.condition(s.Cond), c.block(s.Body)
		return func(m *Machine) Signal {
			for cond(m) {
				m.Work(1)
				if x := m.run(body); x == breaks {
					break
				} else if x == Returns {
					return x
				}
			}
			return GoOn
		}
	case syntax.RepeatStat:
		body, cond := c.block(s.Body), c.condition(s.Cond)
		return func(m *Machine) Signal {
			for {
				m.Work(1)
				if x := m.run(body); x == breaks {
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
		return c.count(s)
	case syntax.EachStat:
		return c.each(s)
	case syntax.ReturnStat:
		if len(s.Exprs) == 1 && !several(s.Exprs[0]) {
			x := c.expression(s.Exprs[0])
			return func(m *Machine) Signal {
				v := x(m)
				m.Stack = append(m.Stack, v)
				return Returns
			}
		}
		push := c.list(s.Exprs)
		return func(m *Machine) Signal {
			push(m)
			return Returns
		}
	case syntax.BreakStat:
		return func(*Machine) Signal { return breaks }
	}
	panic("script: a statement that the compiler does not know")
}

func (c *compiler) branch(s syntax.IfStat) Statement {
	var conds []condition
	var bodies [][]Statement
	for _, cond := range s.Conds {
		conds = append(conds, c.condition(cond))
	}
	for _, body := range s.Bodies {
		bodies = append(bodies, c.block(body))
	}
	if len(conds) == 1 {
		cond, then := conds[0], bodies[0]
		otherwise := []Statement(nil)
		if len(bodies) > 1 {
			otherwise = bodies[1]
		}
		return func(m *Machine) Signal {
			if cond(m) {
				return m.run(then)
			}
			return m.run(otherwise)
		}
	}
	return func(m *Machine) Signal {
		for i, cond := range conds {
			if cond(m) {
				return m.run(bodies[i])
			}
		}
		if len(bodies) > len(conds) {
			return m.run(bodies[len(conds)])
		}
		return GoOn
	}
}

func (c *compiler) local(s syntax.LocalStat) Statement {
	if len(s.Vars) == 1 && len(s.Exprs) == 1 {
		v := s.Vars[0]
		x, set := c.expression(s.Exprs[0]), begin(v)
		switch _, isFunction := s.Exprs[0].(*syntax.FunctionExpr); {
		case isFunction && v.Captured:
			// A local function may call itself: the variable must be there when it is bound.
			again := store(v)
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
		set[i] = begin(v)
	}
	push := c.list(s.Exprs)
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

// assign compiles an assignment. What is to be changed is looked up first, from left to
// right, then the values are, and then it is changed from right to left.
func (c *compiler) assign(s syntax.AssignStat) Statement {
	if len(s.To) == 1 && len(s.Exprs) == 1 {
		x := c.expression(s.Exprs[0])
		if to, ok := s.To[0].(syntax.IndexExpr); ok {
			of, key, at := c.expression(to.Of), c.expression(to.Key), c.place(s.Line, to.Of)
			return func(m *Machine) Signal {
				o := of(m)
				k := key(m)
				m.setIndex(o, k, x(m), at)
				return GoOn
			}
		}
		set := c.setter(s.To[0], s.Line)
		return func(m *Machine) Signal { set(m, x(m)); return GoOn }
	}
	type target struct {
		of, key expression // of a table
		at      *place
		set     setter // else
	}
	targets := make([]target, len(s.To))
	for i, to := range s.To {
		if e, ok := to.(syntax.IndexExpr); ok {
			targets[i] = target{of: c.expression(e.Of), key: c.expression(e.Key), at: c.place(s.Line, e.Of)}
		} else {
			targets[i].set = c.setter(to, s.Line)
		}
	}
	push := c.list(s.Exprs)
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
		for i := len(targets) - 1; i >= 0; i-- {
			v := m.Result(from, i)
			if t := targets[i]; t.set != nil {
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

// setter compiles an assignment to a variable.
func (c *compiler) setter(to any, line int) setter {
	switch to := to.(type) {
	case syntax.LocalExpr:
		return store(to.Variable)
	case syntax.UpExpr:
		i := to.Index
		return func(m *Machine, v Value) { m.Cells[m.Up[i]] = v }
	}
	at := c.place(line, nil)
	return func(m *Machine, _ Value) { m.Fail(at, errReadOnly) }
}

// count compiles for i = from, to, step.
func (c *compiler) count(s syntax.CountStat) Statement {
	from, to := c.expression(s.From), c.expression(s.To)
	step := func(*Machine) Value { return Number(1) }
	if s.Step != nil {
		step = c.expression(s.Step)
	}
	set, body, at := begin(s.V), c.block(s.Body), c.place(s.Line, nil)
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
		// One step back first, as Lua does: it rounds the same.
		for i := first - d + d; (d > 0 && i <= last) || (!(d > 0) && last <= i); i += d {
			m.Work(1)
			set(m, Number(i))
			if x := m.run(body); x == breaks {
				break
			} else if x == Returns {
				return x
			}
		}
		return GoOn
	}
}

// each compiles for k, v in f, state, first.
func (c *compiler) each(s syntax.EachStat) Statement {
	push, body, at := c.list(s.Exprs), c.block(s.Body), c.place(s.Line, nil)
	set := make([]setter, len(s.Vars))
	for i, v := range s.Vars {
		set[i] = begin(v)
	}
	return func(m *Machine) Signal {
		from := len(m.Stack)
		push(m)
		f, state, control := m.Result(from, 0), m.Result(from, 1), m.Result(from, 2)
		m.Stack = m.Stack[:from]
		quick := f == Libraries.next && state.Kind == KindTable && control.Kind == KindNil
		for place := 0; ; {
			m.Work(1)
			if quick {
				// pairs: the place in the table spares a search for the key.
				var k, v Value
				k, v, place = m.Tables[state.Bits].From(place)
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
			if x := m.run(body); x == breaks {
				return GoOn
			} else if x == Returns {
				return x
			}
		}
	}
}
