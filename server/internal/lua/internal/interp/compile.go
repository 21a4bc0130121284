package interp

import (
	"strconv"

	"github.com/stint-dev/stint/server/internal/lua/internal/syntax"
)

// The compiler turns the syntax tree into Go closures of these types. It resolves as much as possible at compile
// time: where each variable is stored, which builtin a name refers to, and which command a redis.call runs.

type (
	expression func(*Machine) Value
	condition  func(*Machine) bool
	pusher     func(*Machine) // pushes any number of values onto the stack
	setter     func(*Machine, Value)
	Statement  func(*Machine) Signal
)

// Signal tells the enclosing block how a statement ended: normally, with break or with return.
type Signal uint8

const (
	GoOn Signal = iota
	breaks
	Returns // the results are on the stack
)

// Function is a compiled function prototype. A Closure binds it to its upvalues.
type Function struct {
	params   int   // number of parameters, which occupy the first slots
	captured []int // slots of parameters that inner functions use
	isVararg bool
	arg      *syntax.Variable // see syntax.FunctionExpr.Arg
	needsArg bool
	slots    int
	upvalues []syntax.Upvalue
	Body     []Statement
	weight   int // how much one call counts towards maxCalls
}

// errorSite holds the source position of an operation and the name of its operand, for error messages.
type errorSite struct {
	chunk    string
	line     int
	nameKind string // local, upvalue, field, method or global; empty if the operand has no name
	name     string
}

func (p *errorSite) position() string { return p.chunk + ":" + strconv.Itoa(p.line) }

type compiler struct {
	resolve func(name []byte) int32
	chunkID string
	base    int    // offset of the string constants in Machine.Text
	consts  []byte // the string constants, concatenated
	strings map[string]Value

	depth   int // current depth in the syntax tree
	deepest int // maximum depth reached in the current function
}

// These constants bound the recursion of the compiled closures, because a Go stack overflow kills the process. The
// closures recurse as deeply as the syntax tree nests. The parser's own nesting limit does not bound that depth:
// 1+1+1… is parsed in a loop, yet gives a deep tree.
const (
	maxDepth       = 10_000
	depthPerWeight = 20 // levels of nesting that add 1 to Function.weight
)

// enterNesting increments the depth in the syntax tree, and fails if it exceeds maxDepth.
func (c *compiler) enterNesting() {
	c.depth++
	if c.depth > maxDepth {
		panic(compileError(c.chunkID + ": chunk has too many syntax levels"))
	}
	c.deepest = max(c.deepest, c.depth)
}

func (c *compiler) leaveNesting() { c.depth-- }

// compileChunk parses and compiles a whole script.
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

// internString returns the value of a string literal. Equal literals are stored only once.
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

// constantValue returns the value of e if e is a number, boolean or nil literal.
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

// newErrorSite describes an operation on the operand e at the given line. e may be nil.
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
		// Reference Lua folds "A and B" to B if A is a truthy constant, so its errors name B.
		a, constant := constantValue(e.A)
		if _, text := e.A.(string); e.Op == syntax.TokenAnd && (text || (constant && a.Truth())) {
			return c.newErrorSite(line, e.B)
		}
	}
	return p
}

// compileLoadLocal returns a closure that reads a local variable.
func compileLoadLocal(v *syntax.Variable) expression {
	slot := v.Slot
	if v.Captured {
		return func(m *Machine) Value { return m.Cells[m.frame[slot].Bits] }
	}
	return func(m *Machine) Value { return m.frame[slot] }
}

// compileStoreLocal returns a closure that assigns to an existing local variable.
func compileStoreLocal(v *syntax.Variable) setter {
	slot := v.Slot
	if v.Captured {
		return func(m *Machine, to Value) { m.Cells[m.frame[slot].Bits] = to }
	}
	return func(m *Machine, to Value) { m.frame[slot] = to }
}

// compileInitLocal returns a closure that initializes a local variable. A captured variable gets a new cell each
// time, so that iterations of a loop do not share it.
func compileInitLocal(v *syntax.Variable) setter {
	slot := v.Slot
	if v.Captured {
		return func(m *Machine, to Value) { m.frame[slot] = m.NewCell(to) }
	}
	return func(m *Machine, to Value) { m.frame[slot] = to }
}
