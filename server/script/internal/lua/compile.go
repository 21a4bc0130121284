package lua

import (
	"strconv"

	"github.com/stint-dev/stint/server/script/internal/syntax"
)

// The compiler turns the syntax tree into closures. Whatever is known by then is
// decided here: where a variable lives, which function of the libraries a name is,
// which command redis.call calls.

type (
	expression func(*Machine) Value
	condition  func(*Machine) bool
	pusher     func(*Machine) // pushes any number of values onto the stack
	setter     func(*Machine, Value)
	Statement  func(*Machine) Signal
)

// Signal is how a statement ended.
type Signal uint8

const (
	GoOn Signal = iota
	breaks
	Returns // the results are on the stack
)

// Function is a compiled function, without the variables it is bound to.
type Function struct {
	params   int   // they are in the first slots
	captured []int // slots of parameters that inner functions use
	dots     bool
	arg      *syntax.Variable // see functionExpr
	needsArg bool
	slots    int
	upvalues []syntax.Upvalue
	Body     []Statement
	weight   int // what a call of it counts as towards maxCalls
}

// place is where in a script something is done, and with what: for errors.
type place struct {
	chunk string
	line  int
	what  string // local, upvalue, field, method or global; empty: it has no name
	name  string
}

func (p *place) position() string { return p.chunk + ":" + strconv.Itoa(p.line) }

type compiler struct {
	resolve func(name []byte) int32
	chunkID string
	base    int    // where the constants begin in Machine.text
	consts  []byte // their texts
	strings map[string]Value

	depth   int // of what is compiled at the moment,
	deepest int // and the most there was in this function
}

// Closures call each other as deep as the syntax tree is, and Go ends the process when its stack
// gets too large. The parser's bound does not suffice: 1+1+1… nests without it.
const (
	maxDepth      = 10_000
	depthOfWeight = 20 // a deeper function counts as several calls
)

// enter bounds the depth of the syntax tree; leave undoes it.
func (c *compiler) enter() {
	c.depth++
	if c.depth > maxDepth {
		panic(sentence(c.chunkID + ": chunk has too many syntax levels"))
	}
	c.deepest = max(c.deepest, c.depth)
}

func (c *compiler) leave() { c.depth-- }

// chunk compiles a whole text.
func (c *compiler) chunk(text, name string) (f *Function, err error) {
	main, err := syntax.Parse(text, name)
	if err != nil {
		return nil, err
	}
	defer func() {
		if r := recover(); r != nil {
			tooDeep, ok := r.(sentence)
			if !ok {
				panic(r)
			}
			f, err = nil, tooDeep
		}
	}()
	c.chunkID = name
	return c.function(main), nil
}

func (c *compiler) function(f *syntax.FunctionExpr) *Function {
	around := c.deepest
	c.deepest = c.depth
	out := &Function{
		params: len(f.Params), dots: f.Dots, arg: f.Arg, needsArg: f.NeedsArg,
		slots: f.Slots, upvalues: f.Upvalues, Body: c.block(f.Body),
	}
	for _, p := range f.Params {
		if p.Captured {
			out.captured = append(out.captured, p.Slot)
		}
	}
	out.weight = 1 + (c.deepest-c.depth)/depthOfWeight
	c.deepest = max(c.deepest, around)
	return out
}

// constant is the value of a text in the script.
func (c *compiler) constant(s string) Value {
	v, ok := c.strings[s]
	if !ok {
		at := c.base + len(c.consts)
		v = StringAt(at, at+len(s))
		c.consts = append(c.consts, s...)
		c.strings[s] = v
	}
	return v
}

// constantOf is the value of an expression that is a constant, other than a string.
func constantOf(e any) (v Value, ok bool) {
	switch e := e.(type) {
	case float64:
		return Number(e), true
	case bool:
		return Boolean(e), true
	case syntax.NilExpr:
		return Value{}, true
	}
	return Value{}, false
}

// place is where an operation on e is done.
func (c *compiler) place(line int, e any) *place {
	p := &place{chunk: c.chunkID, line: line}
	switch e := e.(type) {
	case syntax.LocalExpr:
		p.what, p.name = "local", e.Name
	case syntax.UpExpr:
		p.what, p.name = "upvalue", e.Name
	case syntax.GlobalExpr:
		p.what, p.name = "global", e.Name
	case syntax.IndexExpr:
		p.what, p.name = "field", "?"
		if name, ok := e.Key.(string); ok {
			p.name = name
		}
	case syntax.ParenExpr:
		return c.place(line, e.Of)
	case syntax.BinaryExpr:
		// The original leaves out the condition if it is a constant.
		a, constant := constantOf(e.A)
		if _, text := e.A.(string); e.Op == syntax.TokenAnd && (text || (constant && a.Truth())) {
			return c.place(line, e.B)
		}
	}
	return p
}

// load is the value of a local variable.
func load(v *syntax.Variable) expression {
	slot := v.Slot
	if v.Captured {
		return func(m *Machine) Value { return m.Cells[m.frame[slot].Bits] }
	}
	return func(m *Machine) Value { return m.frame[slot] }
}

// store changes a local variable.
func store(v *syntax.Variable) setter {
	slot := v.Slot
	if v.Captured {
		return func(m *Machine, to Value) { m.Cells[m.frame[slot].Bits] = to }
	}
	return func(m *Machine, to Value) { m.frame[slot] = to }
}

// begin makes a local variable. One that was captured is another in each turn of a loop.
func begin(v *syntax.Variable) setter {
	slot := v.Slot
	if v.Captured {
		return func(m *Machine, to Value) { m.frame[slot] = m.NewCell(to) }
	}
	return func(m *Machine, to Value) { m.frame[slot] = to }
}
