package interp

func TableLibrary() Library {
	return Library{
		Name: "table",
		Functions: []Builtin{
			{"concat", tableConcat},
			{"foreach", func(m *Machine, from int) {
				t, f := m.tableArgument(from, 0), m.functionArgument(from, 1)
				for cursor := 0; ; {
					var k, v Value
					k, v, cursor = m.Tables[t.Bits].From(cursor)
					if k.Kind == KindNil {
						m.Give(from)
						return
					}
					if r := m.CallBack(f, k, v); r.Kind != KindNil {
						m.Give(from, r)
						return
					}
				}
			}},
			{"foreachi", func(m *Machine, from int) {
				t, f := m.tableArgument(from, 0), m.functionArgument(from, 1)
				n := m.tableLength(&m.Tables[t.Bits])
				for i := 1; i <= n; i++ {
					if r := m.CallBack(f, Number(float64(i)), m.Item(&m.Tables[t.Bits], i)); r.Kind != KindNil {
						m.Give(from, r)
						return
					}
				}
				m.Give(from)
			}},
			{"getn", func(m *Machine, from int) {
				m.Give(from, Number(float64(m.tableLength(&m.Tables[m.tableArgument(from, 0).Bits]))))
			}},
			{"insert", tableInsert},
			{"maxn", func(m *Machine, from int) {
				t, maxKey := &m.Tables[m.tableArgument(from, 0).Bits], 0.0
				m.Work(len(t.list) + len(t.nodes))
				for cursor := 0; ; {
					var k Value
					k, _, cursor = t.From(cursor)
					if k.Kind == KindNil {
						break
					}
					if k.Kind == KindNumber {
						maxKey = max(maxKey, k.Float())
					}
				}
				m.Give(from, Number(maxKey))
			}},
			{"remove", tableRemove},
			{"setn", func(m *Machine, from int) { m.Fail(m.At, "'setn' is obsolete") }},
			{"sort", tableSort},
		},
	}
}

func (m *Machine) functionArgument(from, i int) Value {
	v := m.Result(from, i)
	if v.Kind != KindFunction {
		m.failArgType(from, i, "function")
	}
	return v
}

// listArgument returns the first argument, which must be a table, and its length. If write is set, a read-only
// table raises an error.
func (m *Machine) listArgument(from int, write bool) (t *Table, n int) {
	t = &m.Tables[m.tableArgument(from, 0).Bits]
	if write && t.readOnly {
		m.Fail(m.At, errReadOnly)
	}
	return t, m.tableLength(t)
}

func tableConcat(m *Machine, from int) {
	t, n := m.listArgument(from, false)
	var between []byte
	if m.Result(from, 1).Kind != KindNil {
		between = m.StringArgument(from, 1)
	}
	first, last := m.OptionalInt(from, 2, 1), m.OptionalInt(from, 3, n)
	begin := len(m.Text)
	for i := first; i <= last; i++ {
		m.Work(1)
		v := m.Item(t, i)
		if !isStringOrNumber(v) {
			m.Fail(m.At, "invalid value (%s) at index %d in table for 'concat'", v.TypeName(), i)
		}
		m.writeValue(v)
		if i < last {
			m.Write(between)
		}
	}
	m.Give(from, m.Finish(begin))
}

func tableInsert(m *Machine, from int) {
	t, n := m.listArgument(from, true)
	n++
	at := n
	switch len(m.Stack) - from {
	case 2:
	case 3:
		at = m.IntArgument(from, 1)
		n = max(n, at)
		for i := n; i > at; i-- { // charge a step per iteration: a large negative position makes this loop long
			m.Work(1)
			m.rawSetInt(t, i, m.Item(t, i-1))
		}
	default:
		m.Fail(m.At, "wrong number of arguments to 'insert'")
	}
	m.rawSetInt(t, at, m.Stack[len(m.Stack)-1])
	m.Give(from)
}

func tableRemove(m *Machine, from int) {
	t, n := m.listArgument(from, true)
	at := m.OptionalInt(from, 1, n)
	if at < 1 || at > n {
		m.Give(from)
		return
	}
	removed := m.Item(t, at)
	for ; at < n; at++ {
		m.Work(1)
		m.rawSetInt(t, at, m.Item(t, at+1))
	}
	m.rawSetInt(t, n, Value{})
	m.Give(from, removed)
}

// sorter implements table.sort. It follows Lua's own quicksort, because scripts can observe the resulting order of
// equal items.
type sorter struct {
	m    *Machine
	list Value
	less Value // comparison function; nil means the < operator
	at   *errorSite
}

func tableSort(m *Machine, from int) {
	_, n := m.listArgument(from, true)
	s := sorter{m: m, list: m.Stack[from], at: m.At}
	if m.Result(from, 1).Kind != KindNil {
		s.less = m.functionArgument(from, 1)
	}
	s.sort(1, n)
	m.Give(from)
}

func (s *sorter) get(i int) Value    { return s.m.Item(&s.m.Tables[s.list.Bits], i) }
func (s *sorter) set(i int, v Value) { s.m.rawSetInt(&s.m.Tables[s.list.Bits], i, v) }

func (s *sorter) isLess(a, b Value) bool {
	s.m.Work(1)
	if s.less.Kind != KindNil {
		return s.m.CallBack(s.less, a, b).Truth()
	}
	return s.m.less(a, b, s.at)
}

// swapIfOutOfOrder orders the items at i and j, where i < j, and reports whether it swapped them.
func (s *sorter) swapIfOutOfOrder(i, j int) bool {
	a, b := s.get(i), s.get(j)
	if !s.isLess(b, a) {
		return false
	}
	s.set(i, b)
	s.set(j, a)
	return true
}

func (s *sorter) sort(low, high int) {
	for low < high {
		s.swapIfOutOfOrder(low, high)
		if high-low == 1 {
			return
		}
		mid := (low + high) / 2
		if !s.swapIfOutOfOrder(low, mid) {
			s.swapIfOutOfOrder(mid, high)
		}
		if high-low == 2 {
			return
		}
		pivot := s.get(mid)
		s.set(mid, s.get(high-1))
		s.set(high-1, pivot)
		i, j := low, high-1
		for {
			for i++; s.isLess(s.get(i), pivot); i++ {
				if i > high {
					s.m.Fail(s.at, "invalid order function for sorting")
				}
			}
			for j--; s.isLess(pivot, s.get(j)); j-- {
				if j < low {
					s.m.Fail(s.at, "invalid order function for sorting")
				}
			}
			if j < i {
				break
			}
			a, b := s.get(i), s.get(j)
			s.set(i, b)
			s.set(j, a)
		}
		last := s.get(high - 1)
		s.set(high-1, s.get(i))
		s.set(i, last)
		// Recurse into the smaller partition, and loop on the larger one.
		if i-low < high-i {
			s.sort(low, i-1)
			low = i + 1
		} else {
			s.sort(i+1, high)
			high = i - 1
		}
	}
}
