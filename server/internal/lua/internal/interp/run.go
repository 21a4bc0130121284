package interp

import (
	"strings"

	"github.com/stint-dev/stint/server/internal/lua/internal/syntax"
	"github.com/stint-dev/stint/server/resp"
)

// Run runs a script, and writes the script's return value or uncaught Lua error to w as a reply. Run itself fails
// only with ErrStopped or ErrMemory. In that case it writes no reply, and the caller should roll back the script's
// writes.
func (m *Machine) Run(s *Script, keys, args [][]byte, host Host, w *resp.Writer) (err error) {
	m.reset(s, host)
	before := len(w.B)
	defer func() {
		switch r := recover().(type) {
		case nil:
		case scriptError:
			w.B = w.B[:before]
			w.Error(m.formatUncaughtError(s, r.Value))
		case fatalError:
			w.B = w.B[:before]
			err = r.error
		default:
			panic(r)
		}
		if max(m.usedMemory(), m.tableCapacityBytes, cap(m.Stack)*valueBytes, cap(m.buffer), cap(m.output)) > maxRetainedBytes {
			*m = Machine{MaxMemory: m.MaxMemory}
		}
		m.host = nil
	}()
	m.addStringTable(keys)
	m.addStringTable(args)
	main := Closure{Function: s.main}
	m.callClosure(&main, 0)
	m.writeReply(w, m.popFirstResult(0), 0)
	return nil
}

// reset clears the state of the previous run, and prepares the machine to run s.
func (m *Machine) reset(s *Script, host Host) {
	if m.MaxMemory <= 0 {
		m.MaxMemory = DefaultMemory
	}
	if len(m.Tables) == 0 {
		m.Text = append(m.Text, Libraries.text...)
		m.Tables = append(m.Tables, Libraries.tables...)
		m.chunks = [][]Value{make([]Value, 256)}
	}
	m.host, m.steps, m.calls, m.Room = host, 0, 0, m.MaxMemory
	m.Text, m.usedTables = append(m.Text[:len(Libraries.text)], s.consts...), len(Libraries.tables)
	clear(m.Closures) // stale closures would keep the code of earlier scripts alive
	m.Closures, m.Cells, m.Stack = m.Closures[:0], m.Cells[:0], m.Stack[:0]
	m.frame, m.Up, m.varargs, m.locals, m.chunk = nil, nil, nil, m.chunks[0], 0
	m.depth, m.nested, m.At, m.proto, m.random = 0, 0, nil, resp.RESP2, nil
	m.settings, m.instance = nil, nil
	m.addressBase = 0
}

// usedMemory returns the bytes charged to the current run.
func (m *Machine) usedMemory() int { return m.MaxMemory - m.Room }

// addStringTable creates a table of the given strings. Run must create KEYS first and ARGV second, because SetUp
// assigned them the two table indexes after the libraries' tables.
func (m *Machine) addStringTable(list [][]byte) {
	t := m.NewTable(len(list), 0)
	for i, s := range list {
		m.Tables[t.Bits].list[i] = m.NewString(s)
	}
}

// formatUncaughtError returns the text of the error reply for an error that the script did not catch. Run has
// already recovered, so this function must not charge memory or steps: exceeding a limit would panic.
func (m *Machine) formatUncaughtError(s *Script, err Value) string {
	line := ""
	switch err.Kind {
	case KindTable:
		switch text := m.rawField(&m.Tables[err.Bits], "err"); text.Kind {
		case KindString:
			line = string(m.Bytes(text))
		case KindNumber:
			line = string(syntax.AppendNumber(nil, text.Float()))
		default:
			line = "ERR the script raised an error table with no message in its 'err' field"
		}
	case KindString:
		line = "ERR " + string(m.Bytes(err))
	default:
		line = "ERR " + err.TypeName()
	}
	line = strings.TrimRight(line, "\r\n")
	if m.At != nil {
		line += " script: " + s.sha + ", on @" + m.At.position() + "."
	}
	return line
}

// maxReplyDepth limits the nesting of a reply, because a table may contain itself.
const maxReplyDepth = 1000

// writeReply writes a value as a reply.
func (m *Machine) writeReply(w *resp.Writer, v Value, depth int) {
	m.Work(1)
	switch v.Kind {
	case KindString:
		w.Bulk(m.Bytes(v))
	case KindNumber:
		w.Int(ToInt64(v.Float()))
	case KindTrue, KindFalse:
		switch {
		case m.proto == resp.RESP3:
			w.Bool(v.Truth())
		case v.Truth():
			w.Int(1)
		default:
			w.Null()
		}
	case KindTable:
		if depth > maxReplyDepth {
			m.Fail(nil, "reached lua stack limit")
		}
		m.writeTableReply(w, v, depth+1)
	default:
		w.Null()
	}
	if len(w.B) > m.MaxMemory {
		OutOfMemory()
	}
}

// writeTableReply writes a table as an array, unless a field such as err, ok or map selects another reply type.
func (m *Machine) writeTableReply(w *resp.Writer, o Value, depth int) {
	t := &m.Tables[o.Bits]
	if len(t.nodes) > 0 && m.tryWriteTypedReply(w, t, depth) {
		return
	}
	n := 0
	for m.Item(t, n+1).Kind != KindNil {
		n++
	}
	w.Array(n)
	for i := 1; i <= n; i++ {
		m.writeReply(w, m.Item(t, i), depth)
	}
}

func (m *Machine) tryWriteTypedReply(w *resp.Writer, t *Table, depth int) bool {
	if v := m.rawField(t, "err"); v.Kind == KindString {
		w.Error(strings.TrimRight(string(m.Bytes(v)), "\r\n"))
		return true
	}
	if v := m.rawField(t, "ok"); v.Kind == KindString {
		w.Simple(string(m.Bytes(v)))
		return true
	}
	if v := m.rawField(t, "double"); v.Kind == KindNumber {
		w.Double(v.Float())
		return true
	}
	if v := m.rawField(t, "big_number"); v.Kind == KindString {
		w.BigNumber(strings.NewReplacer("\r", " ", "\n", " ").Replace(string(m.Bytes(v))))
		return true
	}
	if v := m.rawField(t, "verbatim_string"); v.Kind == KindTable {
		inner := &m.Tables[v.Bits]
		if form, text := m.rawField(inner, "format"), m.rawField(inner, "string"); form.Kind == KindString && text.Kind == KindString {
			w.Verbatim(string(m.Bytes(form)), string(m.Bytes(text)))
			return true
		}
	}
	if v := m.rawField(t, "map"); v.Kind == KindTable {
		w.Map(m.countPairs(v))
		m.forEachPair(v, func(k, v Value) {
			m.writeReply(w, k, depth)
			m.writeReply(w, v, depth)
		})
		return true
	}
	if v := m.rawField(t, "set"); v.Kind == KindTable {
		w.Set(m.countPairs(v))
		m.forEachPair(v, func(k, _ Value) { m.writeReply(w, k, depth) })
		return true
	}
	return false
}

// forEachPair calls f with each key and value of a table.
func (m *Machine) forEachPair(o Value, f func(k, v Value)) {
	for cursor := 0; ; {
		var k, v Value
		k, v, cursor = m.Tables[o.Bits].From(cursor)
		if k.Kind == KindNil {
			return
		}
		f(k, v)
	}
}

func (m *Machine) countPairs(o Value) (n int) {
	m.forEachPair(o, func(_, _ Value) { n++ })
	return n
}
