package lua

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

// DefaultMemory is how much memory a run may use if Machine.MaxMemory is 0, in bytes.
const DefaultMemory = 64 << 20

// Machine runs scripts, one at a time. One goroutine uses it. It keeps its memory for the next run. The zero
// value is ready.
type Machine struct {
	MaxMemory int // bytes of strings, tables and functions; 0: DefaultMemory

	host  Host
	steps int // left before the host is asked
	calls int // of commands
	timed time.Time
	Room  int // bytes left

	Text     []byte  // all strings
	Tables   []Table // the first used ones are in use
	used     int
	Closures []Closure // functions that the script has made
	Cells    []Value   // variables that several functions use

	// The current function: its variables, those of the functions around it, and its additional arguments.
	frame   []Value
	Up      []uint32
	varargs []Value

	Stack  []Value // arguments and results
	locals []Value // free for the variables of called functions; part of chunks[chunk]
	chunks [][]Value
	chunk  int
	depth  int        // of calls
	nested int        // of calls by the libraries
	At     *errorSite // of the last call; nil: a function of the libraries made it

	running uint64 // the last function of the libraries that was called

	moving []node // for table.resize
	buffer []byte // see borrow
	args   [][]byte
	digits []byte     // of numbers in args
	output []byte     // of redis.call
	proto  uint8      // version of RESP that redis.call reads
	random *rand.Rand // after math.randomseed

	addressBase uint64 // see addressOf; 0: not drawn yet in this run

	settings any  // see Settings
	instance *any // the settings for the next library function; nil: the global ones

	grown int // bytes allocated for tables in all runs: the next run reuses them
}

type Closure struct {
	*Function
	Up []uint32 // cells
}

// How much memory functions and variables count, in bytes.
const (
	ClosureBytes = 64
	cellBytes    = 16
)

// Limits of recursion: of functions of the script, and of those that the libraries call or that the structure
// of a table needs.
const (
	maxCalls  = 20_000
	MaxNested = 200
)

// MaxStack is how many values a function of the libraries can receive or return.
const MaxStack = 8000

// maxRetainedBytes is how much memory a machine keeps for the next run.
const maxRetainedBytes = 1 << 20

// scriptError is the panic for an error that a script can catch.
type scriptError struct{ Value }

// fatalError is the panic for an error that it cannot catch: ErrStopped or ErrMemory.
type fatalError struct{ error }

// Stop ends the run with ErrStopped.
func Stop() { panic(fatalError{ErrStopped}) }

// Work takes steps: about one for each turn of a loop, each call, and each dozen bytes or values that a
// function of the libraries reads.
func (m *Machine) Work(steps int) {
	m.steps -= steps
	if m.steps < 0 {
		m.refillStepBudget()
	}
}

func (m *Machine) refillStepBudget() {
	for m.steps < 0 {
		more := m.host.Continue()
		if more <= 0 {
			Stop()
		}
		m.steps += more
	}
}

// A script with few steps may run long commands, such as searching a list of a million. So the time for every
// timedCalls commands also counts as steps.
const (
	timedCalls = 8
	stepTime   = 20 * time.Nanosecond
)

// chargeCommandTime takes steps for the time of commands.
func (m *Machine) chargeCommandTime() {
	m.calls++
	if m.calls%timedCalls > 0 {
		return
	}
	now := time.Now()
	if m.calls > timedCalls {
		m.Work(int(now.Sub(m.timed) / stepTime))
	}
	m.timed = now
}

// Take uses memory.
func (m *Machine) Take(bytes int) {
	m.Room -= bytes
	if m.Room < 0 {
		OutOfMemory()
	}
}

// Bytes returns the text of a string. Do not change it. It is valid until the run ends.
func (m *Machine) Bytes(s Value) []byte {
	from := s.Bits >> 32
	return m.Text[from : from+s.Bits&math.MaxUint32]
}

// NewString makes a string.
func (m *Machine) NewString(s []byte) Value {
	begin := len(m.Text)
	m.Write(s)
	return m.Finish(begin)
}

// Finish makes a string of everything written since the text had length begin.
func (m *Machine) Finish(begin int) Value { return StringAt(begin, len(m.Text)) }

func (m *Machine) NewCell(v Value) Value {
	m.Take(cellBytes)
	m.Cells = append(m.Cells, v)
	return Value{kindCell, uint64(len(m.Cells) - 1)}
}

// popFirstResult returns the first value on the stack from that height on, or nil, and removes all of them.
func (m *Machine) popFirstResult(at int) Value {
	if len(m.Stack) == at {
		return Value{}
	}
	v := m.Stack[at]
	m.Stack = m.Stack[:at]
	return v
}

// Result returns a value of the stack, or nil if there are fewer.
func (m *Machine) Result(from, i int) Value {
	if from+i < len(m.Stack) {
		return m.Stack[from+i]
	}
	return Value{}
}

// call calls a function. Its arguments are the stack from that height on, and its results replace them.
func (m *Machine) call(f Value, from int) {
	if f.Kind != KindFunction {
		f = m.resolveCallMetamethod(f, from)
	}
	if n := len(Libraries.Functions); f.Bits >= uint64(n) {
		m.callClosure(&m.Closures[f.Bits-uint64(n)], from)
	} else {
		m.running = f.Bits
		Libraries.Functions[f.Bits].Run(m, from)
	}
}

// resolveCallMetamethod returns the function that is called for a value. The value becomes its first argument.
func (m *Machine) resolveCallMetamethod(v Value, from int) Value {
	f := m.metamethod(v, "__call")
	if f.Kind != KindFunction {
		m.failOperandType(m.At, "call", v)
	}
	m.Stack = append(m.Stack, Value{})
	copy(m.Stack[from+1:], m.Stack[from:])
	m.Stack[from] = v
	return f
}

// callClosure runs a function of the script.
func (m *Machine) callClosure(c *Closure, from int) {
	m.Work(1)
	f := c.Function
	m.depth += f.weight
	if m.depth > maxCalls {
		m.Fail(m.At, "stack overflow")
	}
	if len(m.Stack)*valueBytes > m.Room { // each call in progress may have many arguments there
		OutOfMemory()
	}
	frame, up, dots, locals, chunk := m.frame, m.Up, m.varargs, m.locals, m.chunk

	given, extra := m.Stack[from:], 0
	if f.isVararg {
		extra = max(0, len(given)-f.params)
	}
	need := f.slots + extra
	if need > len(m.locals) {
		m.growLocals(need)
	}
	m.frame, m.varargs, m.locals = m.locals[:f.slots:f.slots], m.locals[f.slots:need:need], m.locals[need:]
	m.Up = c.Up
	copy(m.varargs, given[len(given)-extra:])
	n := copy(m.frame[:f.params], given)
	clear(m.frame[n:f.params])
	for _, slot := range f.captured {
		m.frame[slot] = m.NewCell(m.frame[slot])
	}
	if f.arg != nil {
		m.initArgTable(f)
	}
	m.Stack = m.Stack[:from]
	m.runBlock(f.Body)

	m.frame, m.Up, m.varargs, m.locals, m.chunk = frame, up, dots, locals, chunk
	m.depth -= f.weight
}

// initArgTable makes the table arg, for a function that has the parameter ... and does not use it otherwise.
func (m *Machine) initArgTable(f *Function) {
	arg := Value{}
	if f.needsArg {
		arg = m.NewTable(len(m.varargs), 1)
		t := &m.Tables[arg.Bits]
		copy(t.list, m.varargs)
		m.Set(t, m.NewString([]byte("n")), Number(float64(len(m.varargs))))
	}
	compileInitLocal(f.arg)(m, arg)
}

// growLocals continues in the next, larger chunk of memory for variables.
func (m *Machine) growLocals(need int) {
	m.chunk++
	if m.chunk >= len(m.chunks) {
		m.chunks = append(m.chunks, nil)
	}
	if size := max(need, 256<<min(m.chunk, 10)); len(m.chunks[m.chunk]) < size {
		m.Take(size * valueBytes)
		m.chunks[m.chunk] = make([]Value, size)
	}
	m.locals = m.chunks[m.chunk]
}

// CallBack calls a function for one of the libraries, and returns its first result.
func (m *Machine) CallBack(f Value, args ...Value) Value {
	at, running, from := m.At, m.running, len(m.Stack)
	m.Stack = append(m.Stack, args...)
	m.enterNestedCall()
	m.call(f, from)
	m.nested--
	m.At, m.running = at, running
	return m.popFirstResult(from)
}

// enterNestedCall limits how deep libraries may call functions that call libraries.
func (m *Machine) enterNestedCall() {
	m.At = nil
	m.nested++
	if m.nested > MaxNested {
		m.Fail(nil, "stack overflow")
	}
}

// protectedCall calls a function and catches its error.
func (m *Machine) protectedCall(f Value, from int) (err Value, failed bool) {
	at, frame, up, dots, locals := m.At, m.frame, m.Up, m.varargs, m.locals
	chunk, depth, nested := m.chunk, m.depth, m.nested
	defer func() {
		if r := recover(); r != nil {
			t, ok := r.(scriptError)
			if !ok {
				panic(r)
			}
			m.frame, m.Up, m.varargs, m.locals = frame, up, dots, locals
			m.chunk, m.depth = chunk, depth
			err, failed = t.Value, true
		}
		m.At, m.nested = at, nested
	}()
	m.enterNestedCall()
	m.call(f, from)
	return Value{}, false
}

// Fail throws an error with the place where it happened.
func (m *Machine) Fail(at *errorSite, format string, args ...any) {
	m.At = at
	message := fmt.Sprintf(format, args...)
	if at != nil {
		message = fmt.Sprintf("%s:%d: %s", at.chunk, at.line, message)
	}
	panic(scriptError{m.NewString([]byte(message))})
}

// failOperandType throws the error for an operation on a value of the wrong type.
func (m *Machine) failOperandType(at *errorSite, operation string, v Value) {
	if at != nil && at.nameKind != "" {
		m.Fail(at, "attempt to %s %s '%s' (a %s value)", operation, at.nameKind, at.name, v.TypeName())
	}
	m.Fail(at, "attempt to %s a %s value", operation, v.TypeName())
}

// Borrow returns a buffer for text that is built while other strings are made.
func (m *Machine) Borrow() []byte {
	b := m.buffer[:0]
	m.buffer = nil
	return b
}

func (m *Machine) GiveBack(b []byte) { m.buffer = b }

func OutOfMemory() { panic(fatalError{ErrMemory}) }
