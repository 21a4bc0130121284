package interp

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

// DefaultMemory is how much memory a run may use if Machine.MaxMemory is 0, in bytes.
const DefaultMemory = 64 << 20

// Machine runs scripts, one at a time, and reuses its memory between runs. It is not safe for concurrent use. The
// zero value is ready to use.
type Machine struct {
	MaxMemory int // limit in bytes for strings, tables and functions; 0 means DefaultMemory

	host           Host
	steps          int // steps left before the next call of Host.Continue
	calls          int // number of commands executed in this run
	lastTimeCharge time.Time
	Room           int // remaining memory budget, in bytes

	Text       []byte  // the bytes of all strings
	Tables     []Table // only Tables[:usedTables] are in use
	usedTables int
	Closures   []Closure // functions that the script has made
	Cells      []Value   // local variables that closures capture

	// The running function's locals, upvalues and variable arguments.
	frame   []Value
	Up      []uint32
	varargs []Value

	Stack  []Value // arguments and results
	locals []Value // unused tail of chunks[chunk], from which call frames are allocated
	chunks [][]Value
	chunk  int
	depth  int        // call depth, weighted by Function.weight
	nested int        // depth of nested CallBack and protectedCall calls
	At     *errorSite // site of the latest call; nil if a builtin made the call

	running uint64 // index in Libraries.Functions of the builtin called last

	rehashBuf []node // scratch space for resizeTable
	buffer    []byte // see Borrow
	args      [][]byte
	digits    []byte     // backing buffer for the formatted numbers in args
	output    []byte     // reply buffer for redis.call
	proto     uint8      // version of RESP that redis.call reads
	random    *rand.Rand // set by math.randomseed; nil until then

	addressBase uint64 // see addressOf; 0 until first used in a run

	settings any  // see Settings
	instance *any // settings of the NewInstance copy being called; if nil, Settings uses m.settings

	tableCapacityBytes int // bytes allocated for array and hash parts, summed over all runs; later runs reuse this capacity
}

type Closure struct {
	*Function
	Up []uint32 // upvalues, as indexes into Machine.Cells
}

// The memory charged for a closure and for a captured variable, in bytes.
const (
	ClosureBytes = 64
	cellBytes    = 16
)

// Recursion limits. maxCalls applies to calls of Lua functions. MaxNested applies to recursion in the libraries:
// callbacks, pattern matching and nested MessagePack input.
const (
	maxCalls  = 20_000
	MaxNested = 200
)

// MaxStack limits the number of values that library functions such as unpack and string.byte can return.
const MaxStack = 8000

// maxRetainedBytes limits the memory kept between runs. A machine that has grown larger drops all its buffers.
const maxRetainedBytes = 1 << 20

// scriptError is the panic value for an error that a script can catch with pcall.
type scriptError struct{ Value }

// fatalError is the panic value for an error that a script cannot catch: ErrStopped or ErrMemory.
type fatalError struct{ error }

// Stop ends the run with ErrStopped.
func Stop() { panic(fatalError{ErrStopped}) }

// Work charges steps to the run's step budget, and asks the host for more when the budget is exhausted. A step is
// roughly one loop iteration, one call, or a dozen bytes or values read by a library function.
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

// Elapsed time also counts against the step budget, because a script can take few steps but run slow commands, such
// as searching a list of a million elements. The time is charged once every timedCalls commands, at one step per
// stepTime.
const (
	timedCalls = 8
	stepTime   = 20 * time.Nanosecond
)

// chargeCommandTime counts a command, and periodically charges the elapsed time to the step budget.
func (m *Machine) chargeCommandTime() {
	m.calls++
	if m.calls%timedCalls > 0 {
		return
	}
	now := time.Now()
	if m.calls > timedCalls {
		m.Work(int(now.Sub(m.lastTimeCharge) / stepTime))
	}
	m.lastTimeCharge = now
}

// Take charges bytes to the run's memory budget, and aborts the run with ErrMemory if the budget is exceeded.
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

// NewString copies s into a new Lua string.
func (m *Machine) NewString(s []byte) Value {
	begin := len(m.Text)
	m.Write(s)
	return m.Finish(begin)
}

// Finish returns the bytes written to Text since offset begin as a string value.
func (m *Machine) Finish(begin int) Value { return StringAt(begin, len(m.Text)) }

func (m *Machine) NewCell(v Value) Value {
	m.Take(cellBytes)
	m.Cells = append(m.Cells, v)
	return Value{kindCell, uint64(len(m.Cells) - 1)}
}

// popFirstResult pops all of Stack[at:] and returns the first value, or Lua's nil if there is none.
func (m *Machine) popFirstResult(at int) Value {
	if len(m.Stack) == at {
		return Value{}
	}
	v := m.Stack[at]
	m.Stack = m.Stack[:at]
	return v
}

// Result returns Stack[from+i], which is an argument or a result. It returns Lua's nil past the top of the stack.
func (m *Machine) Result(from, i int) Value {
	if from+i < len(m.Stack) {
		return m.Stack[from+i]
	}
	return Value{}
}

// call calls f with the arguments in Stack[from:], and replaces them with the results.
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

// resolveCallMetamethod returns the __call metamethod of v, and inserts v as the first argument.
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

// callClosure runs a Lua function in a new call frame.
func (m *Machine) callClosure(c *Closure, from int) {
	m.Work(1)
	f := c.Function
	m.depth += f.weight
	if m.depth > maxCalls {
		m.Fail(m.At, "stack overflow")
	}
	if len(m.Stack)*valueBytes > m.Room { // each active call may hold many arguments on the stack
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

// initArgTable initializes the implicit local "arg" of a vararg function. It is a table of the varargs, or nil if
// the function's body uses "...".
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

// growLocals switches to the next chunk of memory for call frames, which has at least need slots.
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

// CallBack calls f from Go code, such as a library function, and returns the first result.
func (m *Machine) CallBack(f Value, args ...Value) Value {
	at, running, from := m.At, m.running, len(m.Stack)
	m.Stack = append(m.Stack, args...)
	m.enterNestedCall()
	m.call(f, from)
	m.nested--
	m.At, m.running = at, running
	return m.popFirstResult(from)
}

// enterNestedCall counts a call made from Go code, and raises an error if such calls nest deeper than MaxNested.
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

// Fail raises a Lua error. If at is not nil, the message starts with its source position.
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

// Borrow returns a scratch buffer, for building a string while other strings are appended to Text. GiveBack
// releases the buffer for reuse.
func (m *Machine) Borrow() []byte {
	b := m.buffer[:0]
	m.buffer = nil
	return b
}

func (m *Machine) GiveBack(b []byte) { m.buffer = b }

func OutOfMemory() { panic(fatalError{ErrMemory}) }
