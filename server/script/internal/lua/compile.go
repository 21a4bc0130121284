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
	isVararg bool
	arg      *syntax.Variable // see functionExpr
	needsArg bool
	slots    int
	upvalues []syntax.Upvalue
	Body     []Statement
	weight   int // what a call of it counts as towards maxCalls
}

// errorSite is where in a script something is done, and with what: for errors.
type errorSite struct {
	chunk    string
	line     int
	nameKind string // local, upvalue, field, method or global; empty: it has no name
	name     string
}

func (p *errorSite) position() string { return p.chunk + ":" + strconv.Itoa(p.line) }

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
	maxDepth       = 10_000
	depthPerWeight = 20 // a deeper function counts as several calls
)

// enterNesting bounds the depth of the syntax tree; leave undoes it.
func (c *compiler) enterNesting() {
	c.depth++
	if c.depth > maxDepth {
		panic(compileError(c.chunkID + ": chunk has too many syntax levels"))
	}
	c.deepest = max(c.deepest, c.depth)
}

func (c *compiler) leaveNesting() { c.depth-- }

// compileChunk compiles a whole text.
func (c *compiler) compileChunk(text, name string) (f *Function, err error) {
	main, err := syntax.Parse(text, name)
	if err != nil {
		return nil, err
	}
	defer func() {
		if r := recover(); r != nil {
			tooDeep, ok := r.(compileError)
			if !ok {
				panic(r)
			}
			f, err = nil, tooDeep
		}
	}()
	c.chunkID = name
	return c.compileFunction(main), nil
}

func (c *compiler) compileFunction(f *syntax.FunctionExpr) *Function {
	around := c.deepest
	c.deepest = c.depth
	out := &Function{
		params: len(f.Params), isVararg: f.Dots, arg: f.Arg, needsArg: f.NeedsArg,
		slots: f.Slots, upvalues: f.Upvalues, Body: c.compileBlock(f.Body),
	}
	for _, p := range f.Params {
		if p.Captured {
			out.captured = append(out.captured, p.Slot)
		}
	}
	out.weight = 1 + (c.deepest-c.depth)/depthPerWeight
	c.deepest = max(c.deepest, around)
	return out
}

// internString is the value of a text in the script.
func (c *compiler) internString(s string) Value {
	v, ok := c.strings[s]
	if !ok {
		at := c.base + len(c.consts)
		v = StringAt(at, at+len(s))
		c.consts = append(c.consts, s...)
		c.strings[s] = v
	}
	return v
}

// constantValue is the value of an expression that is a constant, other than a string.
func constantValue(e any) (v Value, ok bool) {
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

// newErrorSite is where an operation on e is done.
func (c *compiler) newErrorSite(line int, e any) *errorSite {
	p := &errorSite{chunk: c.chunkID, line: line}
	switch e := e.(type) {
	case syntax.LocalExpr:
		p.nameKind, p.name = "local", e.Name
	case syntax.UpExpr:
		p.nameKind, p.name = "upvalue", e.Name
	case syntax.GlobalExpr:
		p.nameKind, p.name = "global", e.Name
	case syntax.IndexExpr:
		p.nameKind, p.name = "field", "?"
		if name, ok := e.Key.(string); ok {
			p.name = name
		}
	case syntax.ParenExpr:
		return c.newErrorSite(line, e.Of)
	case syntax.BinaryExpr:
		// The original leaves out the condition if it is a constant.
		a, constant := constantValue(e.A)
		if _, text := e.A.(string); e.Op == syntax.TokenAnd && (text || (constant && a.Truth())) {
			return c.newErrorSite(line, e.B)
		}
	}
	return p
}

// compileLoadLocal is the value of a local variable.
func compileLoadLocal(v *syntax.Variable) expression {
	slot := v.Slot
	if v.Captured {
		return func(m *Machine) Value { return m.Cells[m.frame[slot].Bits] }
	}
	return func(m *Machine) Value { return m.frame[slot] }
}

// compileStoreLocal changes a local variable.
func compileStoreLocal(v *syntax.Variable) setter {
	slot := v.Slot
	if v.Captured {
		return func(m *Machine, to Value) { m.Cells[m.frame[slot].Bits] = to }
	}
	return func(m *Machine, to Value) { m.frame[slot] = to }
}

// compileInitLocal makes a local variable. One that was captured is another in each turn of a loop.
func compileInitLocal(v *syntax.Variable) setter {
	slot := v.Slot
	if v.Captured {
		return func(m *Machine, to Value) { m.frame[slot] = m.NewCell(to) }
	}
	return func(m *Machine, to Value) { m.frame[slot] = to }
}
