package interp

import "math"

// Builtin is a library function implemented in Go. Run finds its arguments in m.Stack[from:], and replaces them
// with its results.
type Builtin struct {
	Name string
	Run  func(m *Machine, from int)
}

// Library is one table of functions and constants.
type Library struct {
	Name      string
	Functions []Builtin
	Constants []Constant
}

type Constant struct {
	Name string
	Is   any // float64, string or Value
}

// libraryImage is the initial state of every Machine: the tables and strings of the libraries. A script's own
// tables and strings are appended after them. The image is immutable after SetUp, and its tables are read-only for
// scripts.
type libraryImage struct {
	text      []byte
	tables    []Table
	Functions []Builtin
	globals   map[string]Value
	members   map[string]map[string]Value // keyed by library name, then by member name

	stringMeta  Value // metatable of strings
	next, inext Value // the iterators that pairs and ipairs return
	call, pcall Value // redis.call and redis.pcall
	keys, args  Value // KEYS and ARGV, which each run fills
}

var Libraries libraryImage

// SetUp builds Libraries from the base functions, the redis library and the given libraries. Call it once, before
// any Machine runs.
func SetUp(more ...Library) {
	m := Machine{Room: math.MaxInt, steps: math.MaxInt}
	l := &Libraries
	l.globals, l.members = map[string]Value{}, map[string]map[string]Value{}
	all := m.NewTable(0, 0)
	name := func(s string) Value { return m.NewString([]byte(s)) }
	set := func(t Value, key string, v Value) { m.Set(&m.Tables[t.Bits], name(key), v) }
	function := func(f Builtin) Value {
		l.Functions = append(l.Functions, f)
		return Value{KindFunction, uint64(len(l.Functions) - 1)}
	}
	global := func(key string, v Value) {
		l.globals[key] = v
		set(all, key, v)
	}
	global("_G", all)
	global("_VERSION", name("Lua 5.1"))
	for _, f := range baseFunctions() {
		global(f.Name, function(f))
	}
	l.inext = function(Builtin{"ipairs", ipairsNext})
	for _, lib := range append(more, redisLibrary()) {
		t := m.NewTable(0, 0)
		members := map[string]Value{}
		for _, f := range lib.Functions {
			members[f.Name] = function(f)
			set(t, f.Name, members[f.Name])
		}
		for _, c := range lib.Constants {
			v := Value{}
			switch is := c.Is.(type) {
			case float64:
				v = Number(is)
			case string:
				v = name(is)
			case Value:
				v = is
			}
			members[c.Name] = v
			set(t, c.Name, v)
		}
		l.members[lib.Name] = members
		global(lib.Name, t)
	}
	// "server" is Valkey's alias for "redis". It needs an entry in members too, for the compiler's fast paths.
	global("server", l.globals["redis"])
	l.members["server"] = l.members["redis"]

	l.next = l.globals["next"]
	l.call, l.pcall = l.members["redis"]["call"], l.members["redis"]["pcall"]

	l.stringMeta = m.NewTable(0, 0)
	set(l.stringMeta, "__index", l.globals["string"])
	protection := m.NewTable(0, 0)
	set(protection, "__index", function(Builtin{"__index", failUndefinedGlobal}))
	m.Tables[all.Bits].meta = protection

	l.keys, l.args = Value{KindTable, uint64(m.usedTables)}, Value{KindTable, uint64(m.usedTables + 1)}
	global("KEYS", l.keys)
	global("ARGV", l.args)
	for i := range m.Tables {
		m.Tables[i].readOnly = true
	}
	l.text, l.tables = m.Text, m.Tables[:m.usedTables]
}

// failUndefinedGlobal is the __index of _G: it throws the error for a global that does not exist.
func failUndefinedGlobal(m *Machine, from int) {
	name := m.Result(from, 1)
	if !isStringOrNumber(name) {
		m.Fail(m.At, "Second argument to luaProtectedTableError must be a string or number")
	}
	m.Fail(m.At, "Script attempted to access nonexistent global variable '%s'", m.Bytes(m.ToText(name)))
}

// In the argument helpers below, i is 0-based. Error messages number arguments from 1.

// FailArg raises a "bad argument" error for argument i.
func (m *Machine) FailArg(i int, reason string) {
	name := Libraries.Functions[m.running].Name
	if m.At == nil {
		name = "?" // the builtin was called from Go code, not directly by the script
	}
	i++
	if m.At != nil && m.At.nameKind == "method" {
		i--
		if i == 0 {
			m.Fail(m.At, "calling '%s' on bad self (%s)", name, reason)
		}
	}
	m.Fail(m.At, "bad argument #%d to '%s' (%s)", i, name, reason)
}

// failArgType throws the error for an argument of the wrong type.
func (m *Machine) failArgType(from, i int, want string) {
	got := "no value"
	if from+i < len(m.Stack) {
		got = m.Stack[from+i].TypeName()
	}
	m.FailArg(i, want+" expected, got "+got)
}

// requireArgument returns argument i, of any type, and raises an error if it is missing.
func (m *Machine) requireArgument(from, i int) Value {
	if from+i >= len(m.Stack) {
		m.FailArg(i, "value expected")
	}
	return m.Stack[from+i]
}

func (m *Machine) FloatArgument(from, i int) float64 {
	f, ok := m.toNumber(m.Result(from, i))
	if !ok {
		m.failArgType(from, i, "number")
	}
	return f
}

func (m *Machine) IntArgument(from, i int) int { return ToInt(m.FloatArgument(from, i)) }

// OptionalInt returns argument i as an integer, or defaultValue if the argument is nil or missing.
func (m *Machine) OptionalInt(from, i, defaultValue int) int {
	if m.Result(from, i).Kind == KindNil {
		return defaultValue
	}
	return m.IntArgument(from, i)
}

// StringArgument returns argument i as a string. It converts a number, and raises an error for any other type.
func (m *Machine) StringArgument(from, i int) []byte {
	switch v := m.Result(from, i); v.Kind {
	case KindString:
		return m.Bytes(v)
	case KindNumber:
		return m.Bytes(m.ToText(v))
	}
	m.failArgType(from, i, "string")
	return nil
}

func (m *Machine) tableArgument(from, i int) Value {
	v := m.Result(from, i)
	if v.Kind != KindTable {
		m.failArgType(from, i, "table")
	}
	return v
}

// Give sets a builtin's return values: it replaces the arguments in Stack[from:] with results.
func (m *Machine) Give(from int, results ...Value) { m.Stack = append(m.Stack[:from], results...) }
