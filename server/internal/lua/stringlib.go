package lua

import (
	"bytes"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/server/internal/lua/internal/interp"
	"github.com/stint-dev/stint/server/internal/lua/internal/syntax"
)

func stringLibrary() interp.Library {
	// convert returns a builtin that copies its string argument and applies change to the copy.
	convert := func(name string, change func(s []byte)) interp.Builtin {
		return interp.Builtin{Name: name, Run: func(m *interp.Machine, from int) {
			s := m.NewString(m.StringArgument(from, 0))
			change(m.Bytes(s)) // safe to modify, because the copy is not shared yet
			m.Give(from, s)
		}}
	}
	return interp.Library{
		Name: "string",
		Functions: []interp.Builtin{
			{Name: "byte", Run: func(m *interp.Machine, from int) {
				s := m.StringArgument(from, 0)
				first := absoluteIndex(m.OptionalInt(from, 1, 1), len(s))
				last := min(absoluteIndex(m.OptionalInt(from, 2, first), len(s)), len(s))
				first = max(first, 1)
				if last-first+1 >= interp.MaxStack {
					m.Fail(m.At, "string slice too long")
				}
				m.Stack = m.Stack[:from]
				for i := first; i <= last; i++ {
					m.Stack = append(m.Stack, interp.Number(float64(s[i-1])))
				}
			}},
			{Name: "char", Run: func(m *interp.Machine, from int) {
				n, begin := len(m.Stack)-from, len(m.Text)
				for i := range n {
					c := m.IntArgument(from, i)
					if c < 0 || c > 255 {
						m.FailArg(i, "invalid value")
					}
					m.AppendByte(byte(c))
				}
				m.Give(from, m.Finish(begin))
			}},
			{Name: "dump", Run: func(m *interp.Machine, from int) { m.Fail(m.At, "unable to dump given function") }},
			{Name: "find", Run: func(m *interp.Machine, from int) { stringFindOrMatch(m, from, true) }},
			{Name: "format", Run: stringFormat},
			{Name: "gfind", Run: func(m *interp.Machine, from int) { m.Fail(m.At, "'string.gfind' was renamed to 'string.gmatch'") }},
			{Name: "gmatch", Run: stringGmatch},
			{Name: "gsub", Run: stringGsub},
			{Name: "len", Run: func(m *interp.Machine, from int) {
				m.Give(from, interp.Number(float64(len(m.StringArgument(from, 0)))))
			}},
			convert("lower", func(s []byte) {
				for i, c := range s {
					if c-'A' < 26 {
						s[i] = c + 'a' - 'A'
					}
				}
			}),
			{Name: "match", Run: func(m *interp.Machine, from int) { stringFindOrMatch(m, from, false) }},
			{Name: "rep", Run: func(m *interp.Machine, from int) {
				s, n := m.StringArgument(from, 0), m.IntArgument(from, 1)
				begin := len(m.Text)
				if n > 0 && len(s) > 0 {
					m.Take(len(s) * min(n, m.Room/len(s)+1))
					m.Text = slices.Grow(m.Text, n*len(s))
					for range n {
						m.Text = append(m.Text, s...)
					}
					m.Work(n * len(s) >> 6)
				}
				m.Give(from, m.Finish(begin))
			}},
			convert("reverse", func(s []byte) {
				for i, j := 0, len(s)-1; i < j; i, j = i+1, j-1 {
					s[i], s[j] = s[j], s[i]
				}
			}),
			{Name: "sub", Run: func(m *interp.Machine, from int) {
				s := m.StringArgument(from, 0)
				first := max(absoluteIndex(m.IntArgument(from, 1), len(s)), 1)
				last := min(absoluteIndex(m.OptionalInt(from, 2, -1), len(s)), len(s))
				if first > last {
					m.Give(from, interp.StringAt(0, 0))
					return
				}
				m.Give(from, m.NewString(s[first-1:last]))
			}},
			convert("upper", func(s []byte) {
				for i, c := range s {
					if c-'a' < 26 {
						s[i] = c - 'a' + 'A'
					}
				}
			}),
		},
	}
}

// absoluteIndex resolves a Lua string index. A negative index counts from the end of the string.
func absoluteIndex(i, size int) int {
	if i < 0 {
		return max(i+size+1, 0)
	}
	return i
}

// specials lists the metacharacters of Lua patterns.
const specials = "^$*+?.([%-"

// stringFindOrMatch implements string.find if positions is set, and string.match otherwise.
func stringFindOrMatch(m *interp.Machine, from int, positions bool) {
	s, pattern := m.StringArgument(from, 0), m.StringArgument(from, 1)
	init := min(max(absoluteIndex(m.OptionalInt(from, 2, 1), len(s))-1, 0), len(s))
	if positions && (m.Result(from, 3).Truth() || !bytes.ContainsAny(pattern, specials)) {
		m.Work((len(s) - init) >> 4)
		i := bytes.Index(s[init:], pattern)
		if i < 0 {
			m.Give(from, interp.Value{})
			return
		}
		m.Give(from, interp.Number(float64(init+i+1)), interp.Number(float64(init+i+len(pattern))))
		return
	}
	p := matcher{m: m, text: s, pattern: pattern}
	start := 0
	if len(pattern) > 0 && pattern[0] == '^' {
		start = 1
	}
	for ; init <= len(s); init++ {
		p.level = 0
		if end := p.match(init, start); end >= 0 {
			m.Stack = m.Stack[:from]
			if positions {
				m.Stack = append(m.Stack, interp.Number(float64(init+1)), interp.Number(float64(end)))
			}
			p.pushCaptures(init, end, !positions)
			return
		}
		if start == 1 {
			break
		}
	}
	m.Give(from, interp.Value{})
}

// stringGmatch implements string.gmatch. It returns a Lua closure whose three upvalues are the next offset, the
// string and the pattern.
func stringGmatch(m *interp.Machine, from int) {
	s, pattern := m.NewString(m.StringArgument(from, 0)), m.NewString(m.StringArgument(from, 1))
	state := m.NewCell(interp.Number(0))
	m.Take(interp.ClosureBytes)
	m.Closures = append(m.Closures, interp.Closure{Function: gmatchIterator, Up: []uint32{
		uint32(state.Bits), uint32(m.NewCell(s).Bits), uint32(m.NewCell(pattern).Bits),
	}})
	m.Give(from, interp.Value{Kind: interp.KindFunction, Bits: uint64(len(interp.Libraries.Functions) + len(m.Closures) - 1)})
}

var gmatchIterator = &interp.Function{Body: []interp.Statement{func(m *interp.Machine) interp.Signal {
	state := m.Up[0]
	text, pattern := m.Bytes(m.Cells[m.Up[1]]), m.Bytes(m.Cells[m.Up[2]])
	p := matcher{m: m, text: text, pattern: pattern}
	for s := int(m.Cells[state].Float()); s <= len(text); s++ {
		p.level = 0
		if end := p.match(s, 0); end >= 0 {
			next := end
			if end == s {
				next++ // advance past an empty match
			}
			m.Cells[state] = interp.Number(float64(next))
			p.pushCaptures(s, end, true)
			return interp.Returns
		}
	}
	m.Cells[state] = interp.Number(float64(len(text) + 1))
	return interp.GoOn
}}}

// stringGsub implements string.gsub.
func stringGsub(m *interp.Machine, from int) {
	s, pattern := m.StringArgument(from, 0), m.StringArgument(from, 1)
	by := m.Result(from, 2)
	switch by.Kind {
	case interp.KindNumber:
		by = m.ToText(by)
	case interp.KindString, interp.KindTable, interp.KindFunction:
	default:
		m.FailArg(2, "string/function/table expected")
	}
	maxReplacements := m.OptionalInt(from, 3, len(s)+1)
	p := matcher{m: m, text: s, pattern: pattern}
	anchor := len(pattern) > 0 && pattern[0] == '^'
	if anchor {
		p.pattern = pattern[1:]
	}
	out := m.Borrow()
	at, n := 0, 0
	for n < maxReplacements {
		p.level = 0
		end := p.match(at, 0)
		if end >= 0 {
			n++
			out = p.appendReplacement(out, by, at, end)
		}
		switch {
		case end > at:
			at = end
		case at < len(s):
			out = append(out, s[at])
			at++
		default:
			at++
		}
		if at > len(s) || anchor {
			break
		}
		if len(out) > m.Room {
			interp.OutOfMemory()
		}
	}
	if at < len(s) {
		out = append(out, s[at:]...)
	}
	result := m.NewString(out)
	m.GiveBack(out)
	m.Give(from, result, interp.Number(float64(n)))
}

// appendReplacement appends gsub's replacement for the match p.text[s:end].
func (p *matcher) appendReplacement(out []byte, by interp.Value, s, end int) []byte {
	m := p.m
	var v interp.Value
	switch by.Kind {
	case interp.KindString:
		text := m.Bytes(by)
		m.Work(len(text) >> 3)
		for i := 0; i < len(text); i++ {
			switch {
			case text[i] != '%':
				out = append(out, text[i])
				continue
			case i+1 == len(text):
				out = append(out, 0) // as in reference Lua, a trailing % yields a NUL byte
				continue
			}
			i++
			switch c := text[i]; {
			case !syntax.IsDigit(c):
				out = append(out, c)
			case c == '0':
				out = append(out, p.text[s:end]...)
			default:
				if v := p.captureValue(int(c-'1'), s, end); v.Kind == interp.KindNumber {
					out = syntax.AppendNumber(out, v.Float())
				} else {
					out = append(out, m.Bytes(v)...)
				}
			}
			if len(out) > m.Room {
				interp.OutOfMemory()
			}
		}
		return out
	case interp.KindTable:
		m.Take(len(out)) // count out against the memory limit, because __index may call gsub recursively
		v = m.Index(by, p.captureValue(0, s, end), m.At)
	default:
		from := len(m.Stack)
		p.pushCaptures(s, end, true)
		args := append([]interp.Value(nil), m.Stack[from:]...)
		m.Stack = m.Stack[:from]
		m.Take(len(out))
		v = m.CallBack(by, args...)
	}
	m.Take(-len(out))
	switch {
	case !v.Truth():
		return append(out, p.text[s:end]...)
	case v.Kind == interp.KindNumber:
		return syntax.AppendNumber(out, v.Float())
	case v.Kind != interp.KindString:
		m.Fail(m.At, "invalid replacement value (a %s)", v.TypeName())
	}
	return append(out, m.Bytes(v)...)
}

// formatSpec holds the flags, width and precision of a conversion such as %-5.2f.
type formatSpec struct {
	flags            string // some of "-+ #0"
	width, precision int    // precision is negative if absent
}

// stringFormat implements string.format, which follows C's printf.
func stringFormat(m *interp.Machine, from int) {
	text := m.StringArgument(from, 0)
	out := m.Borrow()
	arg := 0
	for i := 0; i < len(text); i++ {
		if text[i] != '%' {
			out = append(out, text[i])
			continue
		}
		i++
		if i < len(text) && text[i] == '%' {
			out = append(out, '%')
			continue
		}
		var l formatSpec
		l, i = parseFormatSpec(m, text, i)
		c := byte(0)
		if i < len(text) {
			c = text[i]
		}
		arg++
		switch c {
		case 'c':
			text := l.appendPadded(nil, []byte{byte(m.IntArgument(from, arg))}, false)
			if end := bytes.IndexByte(text, 0); end >= 0 {
				text = text[:end] // as in C, where a NUL byte ends a string
			}
			out = append(out, text...)
		case 'd', 'i':
			out = l.appendInt(out, interp.ToInt64(m.FloatArgument(from, arg)))
		case 'o', 'u', 'x', 'X':
			out = l.appendUnsigned(out, m.FloatArgument(from, arg), c)
		case 'e', 'E', 'f', 'g', 'G':
			out = l.appendFloat(out, m.FloatArgument(from, arg), c)
		case 'q':
			out = appendQuoted(m, out, m.StringArgument(from, arg))
		case 's':
			s := m.StringArgument(from, arg)
			if l.precision >= 0 || len(s) < 100 {
				if end := bytes.IndexByte(s, 0); end >= 0 {
					s = s[:end]
				}
			}
			if l.precision >= 0 && l.precision < len(s) {
				s = s[:l.precision]
			}
			out = l.appendPadded(out, s, false)
		default:
			m.Fail(m.At, "invalid option '%%%s' to 'format'", strings.TrimRight(string(c), "\x00"))
		}
		m.Work(1)
		if len(out) > m.Room {
			interp.OutOfMemory()
		}
	}
	result := m.NewString(out)
	m.GiveBack(out)
	m.Give(from, result)
}

// parseFormatSpec parses the flags, width and precision that start at text[i].
func parseFormatSpec(m *interp.Machine, text []byte, i int) (l formatSpec, next int) {
	begin := i
	for i < len(text) && strings.IndexByte("-+ #0", text[i]) >= 0 {
		i++
	}
	if i-begin > 5 {
		m.Fail(m.At, "invalid format (repeated flags)")
	}
	l.flags = string(text[begin:i])
	digits := func() (n int) {
		for range 2 {
			if i < len(text) && syntax.IsDigit(text[i]) {
				n = n*10 + int(text[i]-'0')
				i++
			}
		}
		return n
	}
	l.width, l.precision = digits(), -1
	if i < len(text) && text[i] == '.' {
		i++
		l.precision = digits()
	}
	if i < len(text) && syntax.IsDigit(text[i]) {
		m.Fail(m.At, "invalid format (width or precision too long)")
	}
	return l, i
}

func (l *formatSpec) hasFlag(flag byte) bool { return strings.IndexByte(l.flags, flag) >= 0 }

// appendPadded appends text, padded with spaces to the field width. If zeros is true and the spec has the 0 flag
// but not the - flag, it pads with zeros instead, after any sign or 0x prefix.
func (l *formatSpec) appendPadded(out, text []byte, zeros bool) []byte {
	missing := l.width - len(text)
	if missing <= 0 {
		return append(out, text...)
	}
	switch {
	case l.hasFlag('-'):
		return append(append(out, text...), strings.Repeat(" ", missing)...)
	case zeros && l.hasFlag('0'):
		n := 0
		if len(text) > 0 && strings.IndexByte("+- ", text[0]) >= 0 {
			n = 1
		}
		if len(text) > n+1 && text[n] == '0' && text[n+1]|0x20 == 'x' {
			n += 2
		}
		out = append(append(out, text[:n]...), strings.Repeat("0", missing)...)
		return append(out, text[n:]...)
	}
	return append(append(out, strings.Repeat(" ", missing)...), text...)
}

// formatDigits formats n in the given base, with leading zeros up to the precision.
func (l *formatSpec) formatDigits(n uint64, base int) string {
	if l.precision == 0 && n == 0 {
		return ""
	}
	s := strconv.FormatUint(n, base)
	return strings.Repeat("0", max(0, l.precision-len(s))) + s
}

func (l *formatSpec) signPrefix(negative bool) string {
	switch {
	case negative:
		return "-"
	case l.hasFlag('+'):
		return "+"
	case l.hasFlag(' '):
		return " "
	}
	return ""
}

func (l *formatSpec) appendInt(out []byte, n int64) []byte {
	size := uint64(n)
	if n < 0 {
		size = -size
	}
	return l.appendPadded(out, []byte(l.signPrefix(n < 0)+l.formatDigits(size, 10)), l.precision < 0)
}

func (l *formatSpec) appendUnsigned(out []byte, f float64, form byte) []byte {
	n := uint64(interp.ToInt64(f))
	if f >= 1<<63 { // a value too large for uint64 becomes 0
		n = uint64(interp.ToInt64(f-1<<63)) ^ 1<<63
	}
	s, prefix := "", ""
	switch form {
	case 'o':
		s = l.formatDigits(n, 8)
		if l.hasFlag('#') && (s == "" || s[0] != '0') {
			s = "0" + s
		}
	case 'u':
		s = l.formatDigits(n, 10)
	default:
		s = l.formatDigits(n, 16)
		if l.hasFlag('#') && n != 0 {
			prefix = "0x"
		}
	}
	s = prefix + s
	if form == 'X' {
		s = strings.ToUpper(s)
	}
	return l.appendPadded(out, []byte(s), l.precision < 0)
}

func (l *formatSpec) appendFloat(out []byte, f float64, form byte) []byte {
	precision := l.precision
	if precision < 0 {
		precision = 6
	}
	if form|0x20 == 'g' {
		precision = max(precision, 1)
	}
	s := string(syntax.AppendFloat(nil, f, form|0x20, precision))
	size := strings.TrimPrefix(s, "-")
	finite := syntax.IsDigit(size[0])
	if finite && l.hasFlag('#') {
		size = alternateFloatForm(size, form|0x20, precision)
	}
	s = l.signPrefix(s[0] == '-') + size
	if form < 'a' {
		s = strings.ToUpper(s)
	}
	return l.appendPadded(out, []byte(s), finite)
}

// alternateFloatForm applies printf's # flag to a formatted number: the result always has a decimal point, and %g
// keeps its trailing zeros.
func alternateFloatForm(s string, form byte, precision int) string {
	digits, exponent := s, ""
	if i := strings.IndexByte(s, 'e'); i >= 0 {
		digits, exponent = s[:i], s[i:]
	}
	if !strings.Contains(digits, ".") {
		digits += "."
	}
	if form == 'g' {
		count := len(strings.TrimLeft(strings.Replace(digits, ".", "", 1), "0"))
		if strings.Trim(digits, "0.") == "" {
			count = 1
		}
		digits += strings.Repeat("0", max(0, precision-count))
	}
	return digits + exponent
}

// appendQuoted appends a string so that Lua can read it back.
func appendQuoted(m *interp.Machine, out, s []byte) []byte {
	out = append(out, '"')
	for _, c := range s {
		if len(out) > m.Room {
			interp.OutOfMemory()
		}
		switch c {
		case '"', '\\', '\n':
			out = append(out, '\\', c)
		case '\r':
			out = append(out, "\\r"...)
		case 0:
			out = append(out, "\\000"...)
		default:
			out = append(out, c)
		}
	}
	return append(out, '"')
}
