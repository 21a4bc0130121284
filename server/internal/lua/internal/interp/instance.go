package interp

// Settings returns a pointer to the settings of the library whose function is running. Only cjson has settings, and
// they last until the script ends. Each copy of the library made by NewInstance has its own.
//
// Every cjson function must call Settings exactly once, before it does anything else.
func Settings(m *Machine) *any {
	s := m.instance
	m.instance = nil
	if s == nil {
		return &m.settings
	}
	return s
}

// instanceFunctionBytes is the memory charged for each function that NewInstance copies.
const instanceFunctionBytes = 256

// NewInstance returns a copy of a library with its own Settings.
func NewInstance(m *Machine, library string) Value {
	settings, t := new(any), m.NewTable(0, 0)
	m.forEachPair(Libraries.globals[library], func(name, member Value) {
		if f := member; f.Kind == KindFunction {
			m.Take(instanceFunctionBytes)
			m.Closures = append(m.Closures, Closure{Function: &Function{isVararg: true, Body: []Statement{func(m *Machine) Signal {
				from := len(m.Stack)
				m.Stack, m.instance = append(m.Stack, m.varargs...), settings
				m.call(f, from)
				return Returns
			}}}})
			member.Bits = uint64(len(Libraries.Functions) + len(m.Closures) - 1)
		}
		m.Set(&m.Tables[t.Bits], name, member)
	})
	return t
}
