package lua

import (
	"bytes"
	"math"
	"unicode/utf8"

	"github.com/stint-dev/stint/server/internal/lua/internal/interp"
	"github.com/stint-dev/stint/server/internal/lua/internal/syntax"
)

// maxJSONDepth limits the nesting of JSON, even if a script configures a higher maximum depth.
const maxJSONDepth = interp.MaxStack

// jsonLibrary returns the cjson library, which behaves like lua-cjson.
func jsonLibrary() interp.Library {
	return interp.Library{
		Name: "cjson",
		Functions: []interp.Builtin{
			{Name: "encode", Run: func(m *interp.Machine, from int) {
				s := jsonSettingsOf(m)
				if len(m.Stack)-from != 1 {
					m.FailArg(0, "expected 1 argument")
				}
				out := s.encode(m, m.Borrow(), m.Stack[from], 0)
				result := m.NewString(out)
				m.GiveBack(out)
				m.Give(from, result)
			}},
			{Name: "decode", Run: func(m *interp.Machine, from int) {
				s := jsonSettingsOf(m)
				if len(m.Stack)-from != 1 {
					m.FailArg(0, "expected 1 argument")
				}
				text := m.StringArgument(from, 0)
				if len(text) >= 2 && (text[0] == 0 || text[1] == 0) {
					m.Fail(m.At, "JSON parser does not support UTF-16 or UTF-32")
				}
				d := jsonDecoder{m: m, settings: s, text: text}
				d.nextToken()
				v := d.parseValue()
				d.nextToken()
				if d.token != jsonEnd {
					d.failExpected("the end")
				}
				m.Give(from, v)
			}},
			newJSONOptionSetter("encode_sparse_array", sparseConvert, sparseRatio, sparseSafe),
			newJSONOptionSetter("encode_max_depth", encodeDepth), newJSONOptionSetter("decode_max_depth", decodeDepth),
			newJSONOptionSetter("encode_number_precision", numberPrecision), newJSONOptionSetter("encode_keep_buffer", keepBuffer),
			newJSONOptionSetter("encode_invalid_numbers", encodeInvalid), newJSONOptionSetter("decode_invalid_numbers", decodeInvalid),
			{Name: "new", Run: func(m *interp.Machine, from int) {
				interp.Settings(m) // every cjson function must call Settings; the result is unused, as a new instance has the defaults
				m.Give(from, interp.NewInstance(m, "cjson"))
			}},
		},
		Constants: []interp.Constant{{Name: "null", Is: interp.Value{Kind: interp.KindPointer}}, {Name: "_NAME", Is: "cjson"}, {Name: "_VERSION", Is: "2.1.0"}},
	}
}

func failJSONEncode(m *interp.Machine, v interp.Value, reason string) {
	m.Fail(m.At, "Cannot serialise %s: %s", v.TypeName(), reason)
}

// encode appends the JSON encoding of v to out.
func (s *jsonSettings) encode(m *interp.Machine, out []byte, v interp.Value, depth int) []byte {
	m.Work(1)
	if len(out) > m.Room {
		interp.OutOfMemory()
	}
	switch v.Kind {
	case interp.KindNil, interp.KindPointer:
		return append(out, "null"...)
	case interp.KindFalse:
		return append(out, "false"...)
	case interp.KindTrue:
		return append(out, "true"...)
	case interp.KindNumber:
		return s.encodeNumber(m, out, v)
	case interp.KindString:
		return appendJSONString(m, out, m.Bytes(v))
	case interp.KindTable:
		depth++
		if depth > min(s[encodeDepth], maxJSONDepth) {
			m.Fail(m.At, "Cannot serialise, excessive nesting (%d)", depth)
		}
		return s.encodeTable(m, out, v, depth)
	}
	failJSONEncode(m, v, "type not supported")
	return nil
}

func (s *jsonSettings) encodeNumber(m *interp.Machine, out []byte, v interp.Value) []byte {
	f := v.Float()
	switch invalid := math.IsInf(f, 0) || math.IsNaN(f); {
	case invalid && s[encodeInvalid] == jsonOff:
		failJSONEncode(m, v, "must not be NaN or Inf")
	case invalid && s[encodeInvalid] == jsonAsNull:
		return append(out, "null"...)
	case math.IsNaN(f):
		return append(out, "nan"...)
	case s[numberPrecision] != jsonDefaults[numberPrecision]:
		return syntax.AppendFloat(out, f, 'g', s[numberPrecision])
	}
	return syntax.AppendNumber(out, v.Float())
}

func (s *jsonSettings) encodeTable(m *interp.Machine, out []byte, v interp.Value, depth int) []byte {
	t := &m.Tables[v.Bits]
	if n := s.arrayLength(m, t, v); n > 0 {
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
	for cursor, first := 0, true; ; first = false {
		var k, val interp.Value
		k, val, cursor = t.From(cursor)
		if k.Kind == interp.KindNil {
			return append(out, '}')
		}
		if !first {
			out = append(out, ',')
		}
		switch k.Kind {
		case interp.KindNumber:
			out = append(s.encodeNumber(m, append(out, '"'), k), '"')
		case interp.KindString:
			out = appendJSONString(m, out, m.Bytes(k))
		default:
			failJSONEncode(m, k, "table key must be a number or string")
		}
		out = s.encode(m, append(out, ':'), val, depth)
	}
}

// arrayLength returns the length of t as a JSON array, or 0 if t must be encoded as an object.
func (s *jsonSettings) arrayLength(m *interp.Machine, t *interp.Table, v interp.Value) int {
	maxKey, n := 0.0, 0
	for cursor := 0; ; n++ {
		var k interp.Value
		k, _, cursor = t.From(cursor)
		if k.Kind == interp.KindNil {
			break
		}
		f := k.Float()
		if k.Kind != interp.KindNumber || f < 1 || f != math.Floor(f) {
			return 0
		}
		maxKey = max(maxKey, f)
	}
	if s[sparseRatio] > 0 && maxKey > float64(s[sparseSafe]) && maxKey > float64(s[sparseRatio])*float64(n) {
		if s[sparseConvert] == jsonOn {
			return 0
		}
		failJSONEncode(m, v, "excessively sparse array")
	}
	if maxKey > float64(m.Room) {
		interp.OutOfMemory()
	}
	return int(maxKey)
}

func appendJSONString(m *interp.Machine, out, s []byte) []byte {
	const hex = "0123456789abcdef"
	out = append(out, '"')
	for _, c := range s {
		if len(out) > m.Room {
			interp.OutOfMemory()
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

// jsonToken is the type of a JSON token. Its text appears in error messages.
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

// jsonDecoder reads JSON.
type jsonDecoder struct {
	m        *interp.Machine
	settings *jsonSettings
	text     []byte
	pos      int // offset of the next unread byte
	depth    int

	token      jsonToken
	tokenStart int          // offset of the current token
	tokenValue interp.Value // value of a string, number, boolean or null token
}

func (d *jsonDecoder) failExpected(what string) {
	d.m.Fail(d.m.At, "Expected %s but found %s at character %d", what, string(d.token), d.tokenStart+1)
}

func (d *jsonDecoder) nextToken() {
	d.m.Work(1)
	for d.pos < len(d.text) && bytes.IndexByte([]byte(" \t\n\r"), d.text[d.pos]) >= 0 {
		d.pos++
	}
	d.tokenStart = d.pos
	if d.pos == len(d.text) || d.text[d.pos] == 0 {
		d.token = jsonEnd
		return
	}
	switch c := d.text[d.pos]; c {
	case '{', '}', '[', ']', ',', ':':
		d.pos++
		d.token = map[byte]jsonToken{'{': jsonObject, '}': jsonObjectEnd, '[': jsonArray, ']': jsonArrayEnd, ',': jsonComma, ':': jsonColon}[c]
	case '"':
		d.scanString()
	default:
		d.scanLiteral(c)
	}
}

// scanLiteral reads a number, true, false or null.
func (d *jsonDecoder) scanLiteral(c byte) {
	rest := d.text[d.pos:]
	for _, w := range []struct {
		text  string
		token jsonToken
		is    interp.Value
	}{{"true", jsonBoolean, interp.Value{Kind: interp.KindTrue}}, {"false", jsonBoolean, interp.Value{Kind: interp.KindFalse}}, {"null", jsonNull, interp.Value{Kind: interp.KindPointer}}} {
		if bytes.HasPrefix(rest, []byte(w.text)) {
			d.token, d.tokenValue = w.token, w.is
			d.pos += len(w.text)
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
		d.token, d.tokenValue = jsonNumber, interp.Number(f)
		d.pos += n
	}
}

// beginsStrictNumber reports whether b starts like a JSON number. It rejects these forms, which C accepts: +1, 01,
// 0x1, inf and nan.
func beginsStrictNumber(b []byte) bool {
	b = bytes.TrimPrefix(b, []byte("-"))
	if len(b) > 1 && b[0] == '0' {
		return !syntax.IsDigit(b[1]) && b[1]|0x20 != 'x'
	}
	return len(b) > 0 && (syntax.IsDigit(b[0]) || b[0] == '.')
}

func (d *jsonDecoder) scanString() {
	d.pos++
	begin := len(d.m.Text)
	for {
		c := byte(0)
		if d.pos < len(d.text) {
			c = d.text[d.pos]
		}
		switch c {
		case 0:
			d.token, d.tokenStart = jsonOpenString, d.pos
			return
		case '"':
			d.pos++
			d.token, d.tokenValue = jsonString, d.m.Finish(begin)
			return
		case '\\':
			if !d.scanEscape() {
				d.tokenStart = d.pos
				return
			}
		default:
			d.m.AppendByte(c)
			d.pos++
		}
	}
}

// scanEscape decodes a backslash escape, and reports whether it is valid.
func (d *jsonDecoder) scanEscape() bool {
	c := byte(0)
	if d.pos+1 < len(d.text) {
		c = d.text[d.pos+1]
	}
	if c != 'u' {
		i := bytes.IndexByte([]byte(`btnfr"\/`), c)
		if i < 0 || c == 0 {
			d.token = jsonBadEscape
			return false
		}
		d.m.AppendByte("\b\t\n\f\r\"\\/"[i])
		d.pos += 2
		return true
	}
	d.token = jsonBadUnicode
	r, ok := d.parseHex4(d.pos + 2)
	size := 6
	if ok && r&0xf800 == 0xd800 {
		// r is a UTF-16 surrogate. It must be a high surrogate, followed by a low one.
		low, more := rune(0), false
		if d.pos+8 <= len(d.text) && string(d.text[d.pos+6:d.pos+8]) == `\u` {
			low, more = d.parseHex4(d.pos + 8)
		}
		ok = more && r&0x400 == 0 && low&0xfc00 == 0xdc00
		r, size = (r&0x3ff)<<10+low&0x3ff+0x10000, 12
	}
	if !ok {
		return false
	}
	d.m.Write(utf8.AppendRune(nil, r))
	d.pos += size
	return true
}

// parseHex4 parses four hexadecimal digits at the given offset.
func (d *jsonDecoder) parseHex4(at int) (r rune, ok bool) {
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

// parseValue parses the JSON value that starts with the current token.
func (d *jsonDecoder) parseValue() interp.Value {
	switch d.token {
	case jsonString, jsonNumber, jsonBoolean, jsonNull:
		return d.tokenValue
	case jsonObject, jsonArray:
	default:
		d.failExpected("value")
	}
	list := d.token == jsonArray
	d.depth++
	if d.depth > min(d.settings[decodeDepth], maxJSONDepth) {
		d.m.Fail(d.m.At, "Found too many nested data structures (%d) at character %d", d.depth, d.pos)
	}
	o := d.m.NewTable(0, 0)
	end, name := jsonObjectEnd, "comma or object end"
	if list {
		end, name = jsonArrayEnd, "comma or array end"
	}
	d.nextToken()
	if d.token == end {
		d.depth--
		return o
	}
	for i := 1; ; i++ {
		key := interp.Number(float64(i))
		if !list {
			if d.token != jsonString {
				d.failExpected("object key string")
			}
			key = d.tokenValue
			d.nextToken()
			if d.token != jsonColon {
				d.failExpected("colon")
			}
			d.nextToken()
		}
		v := d.parseValue() // may reallocate Tables, so take the table's address afterwards
		d.m.Set(&d.m.Tables[o.Bits], key, v)
		d.nextToken()
		if d.token == end {
			d.depth--
			return o
		}
		if d.token != jsonComma {
			d.failExpected(name)
		}
		d.nextToken()
	}
}
