package script

import (
	"bytes"
	"math"
	"unicode/utf8"

	"github.com/stint-dev/stint/server/script/internal/lua"
	"github.com/stint-dev/stint/server/script/internal/syntax"
)

// maxJSONDepth bounds the recursion, whatever a script sets.
const maxJSONDepth = lua.MaxStack

// jsonLibrary is JSON as lua-cjson has it.
func jsonLibrary() lua.Library {
	return lua.Library{
		Name: "cjson",
		Functions: []lua.Builtin{
			{Name: "encode", Run: func(m *lua.Machine, from int) {
				s := jsonSettingsOf(m)
				if len(m.Stack)-from != 1 {
					m.FailArg(0, "expected 1 argument")
				}
				out := s.encode(m, m.Borrow(), m.Stack[from], 0)
				result := m.NewString(out)
				m.GiveBack(out)
				m.Give(from, result)
			}},
			{Name: "decode", Run: func(m *lua.Machine, from int) {
				s := jsonSettingsOf(m)
				if len(m.Stack)-from != 1 {
					m.FailArg(0, "expected 1 argument")
				}
				text := m.StringArgument(from, 0)
				if len(text) >= 2 && (text[0] == 0 || text[1] == 0) {
					m.Fail(m.At, "JSON parser does not support UTF-16 or UTF-32")
				}
				d := decoder{m: m, settings: s, text: text}
				d.next()
				v := d.value()
				d.next()
				if d.token != jsonEnd {
					d.expected("the end")
				}
				m.Give(from, v)
			}},
			jsonSetter("encode_sparse_array", sparseConvert, sparseRatio, sparseSafe),
			jsonSetter("encode_max_depth", encodeDepth), jsonSetter("decode_max_depth", decodeDepth),
			jsonSetter("encode_number_precision", numberPrecision), jsonSetter("encode_keep_buffer", keepBuffer),
			jsonSetter("encode_invalid_numbers", encodeInvalid), jsonSetter("decode_invalid_numbers", decodeInvalid),
			{Name: "new", Run: func(m *lua.Machine, from int) {
				lua.Settings(m) // a new instance does not inherit them
				m.Give(from, lua.NewInstance(m, "cjson"))
			}},
		},
		Constants: []lua.Constant{{Name: "null", Is: lua.Value{Kind: lua.KindPointer}}, {Name: "_NAME", Is: "cjson"}, {Name: "_VERSION", Is: "2.1.0"}},
	}
}

func cannotEncode(m *lua.Machine, v lua.Value, why string) {
	m.Fail(m.At, "Cannot serialise %s: %s", v.TypeName(), why)
}

// encode appends a value.
func (s *jsonSettings) encode(m *lua.Machine, out []byte, v lua.Value, depth int) []byte {
	m.Work(1)
	if len(out) > m.Room {
		lua.OutOfMemory()
	}
	switch v.Kind {
	case lua.KindNil, lua.KindPointer:
		return append(out, "null"...)
	case lua.KindFalse:
		return append(out, "false"...)
	case lua.KindTrue:
		return append(out, "true"...)
	case lua.KindNumber:
		return s.encodeNumber(m, out, v)
	case lua.KindString:
		return appendJSONString(m, out, m.Bytes(v))
	case lua.KindTable:
		depth++
		if depth > min(s[encodeDepth], maxJSONDepth) {
			m.Fail(m.At, "Cannot serialise, excessive nesting (%d)", depth)
		}
		return s.encodeTable(m, out, v, depth)
	}
	cannotEncode(m, v, "type not supported")
	return nil
}

func (s *jsonSettings) encodeNumber(m *lua.Machine, out []byte, v lua.Value) []byte {
	f := v.Float()
	switch invalid := math.IsInf(f, 0) || math.IsNaN(f); {
	case invalid && s[encodeInvalid] == jsonOff:
		cannotEncode(m, v, "must not be NaN or Inf")
	case invalid && s[encodeInvalid] == jsonAsNull:
		return append(out, "null"...)
	case math.IsNaN(f):
		return append(out, "nan"...)
	case s[numberPrecision] != jsonDefaults[numberPrecision]:
		return syntax.AppendFloat(out, f, 'g', s[numberPrecision])
	}
	return syntax.AppendNumber(out, v.Float())
}

func (s *jsonSettings) encodeTable(m *lua.Machine, out []byte, v lua.Value, depth int) []byte {
	t := &m.Tables[v.Bits]
	if n := s.jsonLength(m, t, v); n > 0 {
		out = append(out, '[')
		for i := 1; i <= n; i++ {
			if i > 1 {
				out = append(out, ',')
			}
			out = s.encode(m, out, m.Item(t, i), depth)
		}
		return append(out, ']')
	}
	out = append(out, '{')
	for place, first := 0, true; ; first = false {
		var k, val lua.Value
		k, val, place = t.From(place)
		if k.Kind == lua.KindNil {
			return append(out, '}')
		}
		if !first {
			out = append(out, ',')
		}
		switch k.Kind {
		case lua.KindNumber:
			out = append(s.encodeNumber(m, append(out, '"'), k), '"')
		case lua.KindString:
			out = appendJSONString(m, out, m.Bytes(k))
		default:
			cannotEncode(m, k, "table key must be a number or string")
		}
		out = s.encode(m, append(out, ':'), val, depth)
	}
}

// jsonLength is how long a list a table is; 0 for what is none.
func (s *jsonSettings) jsonLength(m *lua.Machine, t *lua.Table, v lua.Value) int {
	most, n := 0.0, 0
	for place := 0; ; n++ {
		var k lua.Value
		k, _, place = t.From(place)
		if k.Kind == lua.KindNil {
			break
		}
		f := k.Float()
		if k.Kind != lua.KindNumber || f < 1 || f != math.Floor(f) {
			return 0
		}
		most = max(most, f)
	}
	if s[sparseRatio] > 0 && most > float64(s[sparseSafe]) && most > float64(s[sparseRatio])*float64(n) {
		if s[sparseConvert] == jsonOn {
			return 0
		}
		cannotEncode(m, v, "excessively sparse array")
	}
	if most > float64(m.Room) {
		lua.OutOfMemory()
	}
	return int(most)
}

func appendJSONString(m *lua.Machine, out, s []byte) []byte {
	const hex = "0123456789abcdef"
	out = append(out, '"')
	for _, c := range s {
		if len(out) > m.Room {
			lua.OutOfMemory()
		}
		i := bytes.IndexByte([]byte("\b\t\n\f\r\"\\/"), c)
		switch {
		case i >= 0:
			out = append(out, '\\', `btnfr"\/`[i])
		case c < ' ' || c == 127:
			out = append(out, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		default:
			out = append(out, c)
		}
	}
	return append(out, '"')
}

// jsonToken is a token of JSON; errors show the names.
type jsonToken string

const (
	jsonObject     jsonToken = "T_OBJ_BEGIN"
	jsonObjectEnd  jsonToken = "T_OBJ_END"
	jsonArray      jsonToken = "T_ARR_BEGIN"
	jsonArrayEnd   jsonToken = "T_ARR_END"
	jsonString     jsonToken = "T_STRING"
	jsonNumber     jsonToken = "T_NUMBER"
	jsonBoolean    jsonToken = "T_BOOLEAN"
	jsonNull       jsonToken = "T_NULL"
	jsonColon      jsonToken = "T_COLON"
	jsonComma      jsonToken = "T_COMMA"
	jsonEnd        jsonToken = "T_END"
	jsonInvalid    jsonToken = "invalid token"
	jsonBadNumber  jsonToken = "invalid number"
	jsonOpenString jsonToken = "unexpected end of string"
	jsonBadEscape  jsonToken = "invalid escape code"
	jsonBadUnicode jsonToken = "invalid unicode escape code"
)

// decoder reads JSON.
type decoder struct {
	m        *lua.Machine
	settings *jsonSettings
	text     []byte
	at       int // what comes next
	depth    int

	token jsonToken
	from  int       // where the token begins
	is    lua.Value // of a string, a number or a boolean
}

func (d *decoder) expected(what string) {
	d.m.Fail(d.m.At, "Expected %s but found %s at character %d", what, string(d.token), d.from+1)
}

// next reads a token.
func (d *decoder) next() {
	d.m.Work(1)
	for d.at < len(d.text) && bytes.IndexByte([]byte(" \t\n\r"), d.text[d.at]) >= 0 {
		d.at++
	}
	d.from = d.at
	if d.at == len(d.text) || d.text[d.at] == 0 {
		d.token = jsonEnd
		return
	}
	switch c := d.text[d.at]; c {
	case '{', '}', '[', ']', ',', ':':
		d.at++
		d.token = map[byte]jsonToken{'{': jsonObject, '}': jsonObjectEnd, '[': jsonArray, ']': jsonArrayEnd, ',': jsonComma, ':': jsonColon}[c]
	case '"':
		d.string()
	default:
		d.word(c)
	}
}

// word reads a number, true, false or null.
func (d *decoder) word(c byte) {
	rest := d.text[d.at:]
	for _, w := range []struct {
		text  string
		token jsonToken
		is    lua.Value
	}{{"true", jsonBoolean, lua.Value{Kind: lua.KindTrue}}, {"false", jsonBoolean, lua.Value{Kind: lua.KindFalse}}, {"null", jsonNull, lua.Value{Kind: lua.KindPointer}}} {
		if bytes.HasPrefix(rest, []byte(w.text)) {
			d.token, d.is = w.token, w.is
			d.at += len(w.text)
			return
		}
	}
	d.token = jsonInvalid
	if d.settings[decodeInvalid] == jsonOff && !beginsStrictNumber(rest) {
		if c == '-' || syntax.IsDigit(c) {
			d.token = jsonBadNumber
		}
		return
	}
	if syntax.IsDigit(c) || c == '-' || c == '+' || c|0x20 == 'i' || c|0x20 == 'n' {
		n := syntax.NumberLength(string(rest[:min(len(rest), 400)]))
		if n == 0 {
			if c == '-' || c == '+' {
				d.token = jsonBadNumber
			}
			return
		}
		f, _, _ := syntax.ScanNumber(string(rest[:n]))
		d.token, d.is = jsonNumber, lua.Number(f)
		d.at += n
	}
}

// beginsStrictNumber rules out what C reads as a number and JSON does not: +1, 01, 0x1, inf and nan.
func beginsStrictNumber(b []byte) bool {
	b = bytes.TrimPrefix(b, []byte("-"))
	if len(b) > 1 && b[0] == '0' {
		return !syntax.IsDigit(b[1]) && b[1]|0x20 != 'x'
	}
	return len(b) > 0 && (syntax.IsDigit(b[0]) || b[0] == '.')
}

// string reads a string.
func (d *decoder) string() {
	d.at++
	begin := len(d.m.Text)
	for {
		c := byte(0)
		if d.at < len(d.text) {
			c = d.text[d.at]
		}
		switch c {
		case 0:
			d.token, d.from = jsonOpenString, d.at
			return
		case '"':
			d.at++
			d.token, d.is = jsonString, d.m.Finish(begin)
			return
		case '\\':
			if !d.escape() {
				d.from = d.at
				return
			}
		default:
			d.m.AppendByte(c)
			d.at++
		}
	}
}

// escape reads what a backslash begins.
func (d *decoder) escape() bool {
	c := byte(0)
	if d.at+1 < len(d.text) {
		c = d.text[d.at+1]
	}
	if c != 'u' {
		i := bytes.IndexByte([]byte(`btnfr"\/`), c)
		if i < 0 || c == 0 {
			d.token = jsonBadEscape
			return false
		}
		d.m.AppendByte("\b\t\n\f\r\"\\/"[i])
		d.at += 2
		return true
	}
	d.token = jsonBadUnicode
	r, ok := d.hex(d.at + 2)
	size := 6
	if ok && r&0xf800 == 0xd800 {
		// Half of a character; the other half must follow.
		low, more := rune(0), false
		if d.at+8 <= len(d.text) && string(d.text[d.at+6:d.at+8]) == `\u` {
			low, more = d.hex(d.at + 8)
		}
		ok = more && r&0x400 == 0 && low&0xfc00 == 0xdc00
		r, size = (r&0x3ff)<<10+low&0x3ff+0x10000, 12
	}
	if !ok {
		return false
	}
	d.m.Write(utf8.AppendRune(nil, r))
	d.at += size
	return true
}

// hex reads four digits.
func (d *decoder) hex(at int) (r rune, ok bool) {
	if at+4 > len(d.text) {
		return 0, false
	}
	for _, c := range d.text[at : at+4] {
		switch {
		case syntax.IsDigit(c):
			r = r<<4 | rune(c-'0')
		case syntax.IsHex(c):
			r = r<<4 | rune(c|0x20-'a'+10)
		default:
			return 0, false
		}
	}
	return r, true
}

// value is the value that the token at hand begins.
func (d *decoder) value() lua.Value {
	switch d.token {
	case jsonString, jsonNumber, jsonBoolean, jsonNull:
		return d.is
	case jsonObject, jsonArray:
	default:
		d.expected("value")
	}
	list := d.token == jsonArray
	d.depth++
	if d.depth > min(d.settings[decodeDepth], maxJSONDepth) {
		d.m.Fail(d.m.At, "Found too many nested data structures (%d) at character %d", d.depth, d.at)
	}
	o := d.m.NewTable(0, 0)
	end, name := jsonObjectEnd, "comma or object end"
	if list {
		end, name = jsonArrayEnd, "comma or array end"
	}
	d.next()
	if d.token == end {
		d.depth--
		return o
	}
	for i := 1; ; i++ {
		key := lua.Number(float64(i))
		if !list {
			if d.token != jsonString {
				d.expected("object key string")
			}
			key = d.is
			d.next()
			if d.token != jsonColon {
				d.expected("colon")
			}
			d.next()
		}
		v := d.value() // may make tables, which moves those there are
		d.m.Set(&d.m.Tables[o.Bits], key, v)
		d.next()
		if d.token == end {
			d.depth--
			return o
		}
		if d.token != jsonComma {
			d.expected(name)
		}
		d.next()
	}
}
