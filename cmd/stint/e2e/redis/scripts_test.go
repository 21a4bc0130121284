//go:build integration && unix && !race

package redis

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// scripter writes random scripts that have one right answer: no addresses, no clock, no chance.
type scripter struct {
	*rand.Rand
	vars  []string
	depth int
	words func() []string // of a random command
}

func (g *scripter) pick(list ...string) string { return list[g.IntN(len(list))] }

func (g *scripter) number() string {
	return g.pick("zero", "1", "2", "3", "-1", "7", "10", "0.5", "2.5", "-0.1", "1e3", "1e15", "1e-7", "255", "256", "4294967296", "2147483648",
		"9007199254740993", "0x10", "1e308", "123456789.123", "-7.75", "100", "1/3", "3.0")
}

func (g *scripter) str() string {
	return g.pick(`''`, `'a'`, `'abc'`, `'hello world'`, `'key:12:x'`, `'10'`, `'0x1F'`, `' 5 '`, `'1e2'`, `'a.b-c'`, `'%d+'`, `'\0\1\255'`, `'(x)'`,
		`'aXbXc'`, `'nil'`, `'3.7'`, `'foo=bar, baz=qux'`, `[[long
text]]`, `'\n\t"q"\\'`, `'aaa'`, `'-5'`)
}

func (g *scripter) pattern() string {
	return g.pick(`'a'`, `'%a+'`, `'%d+'`, `'(%w+)=(%w+)'`, `'.'`, `'.-'`, `'a*'`, `'^%s*(.-)%s*$'`, `'[^,]+'`, `'[%a_][%w_]*'`, `'%b()'`, `'()b()'`,
		`'x?b'`, `'%f[%w]%w+'`, `'(a)(b)%2?'`, `'[a-c]-$'`, `'%%'`, `'%.'`, `'(.)%1'`, `'[]]'`, `'[^%s]'`, `'l+'`, `'$'`, `'^h'`, `'%S+$'`)
}

func (g *scripter) table() string {
	n := g.IntN(6)
	parts := make([]string, n)
	for i := range parts {
		switch g.IntN(6) {
		case 0:
			parts[i] = g.pick("a", "b", "c", "n", "x1") + "=" + g.expr()
		case 1:
			parts[i] = "[" + g.pick("1", "2", "3", "10", "'k'", "2.5", "-1", "true") + "]=" + g.expr()
		default:
			parts[i] = g.expr()
		}
	}
	return "{" + strings.Join(parts, ",") + "}"
}

func (g *scripter) expr() string {
	if g.depth > 4 {
		return g.leaf()
	}
	g.depth++
	defer func() { g.depth-- }()
	switch g.IntN(22) {
	case 0, 1, 2, 3:
		return g.leaf()
	case 4, 5:
		return fmt.Sprintf("(%s %s %s)", g.expr(), g.pick("+", "-", "*", "/", "%", "^"), g.expr())
	case 6:
		return fmt.Sprintf("(%s %s %s)", g.expr(), g.pick("==", "~=", "<", "<=", ">", ">="), g.expr())
	case 7:
		return fmt.Sprintf("(%s %s %s)", g.expr(), g.pick("and", "or"), g.expr())
	case 8:
		return fmt.Sprintf("(%s..%s)", g.expr(), g.expr())
	case 9:
		return g.pick("-", "not ", "#") + g.leaf()
	case 10:
		return fmt.Sprintf("string.%s(%s)", g.pick("len", "upper", "lower", "reverse", "byte"), g.expr())
	case 11:
		return fmt.Sprintf("string.sub(%s,%s,%s)", g.expr(), g.pick("1", "2", "-2", "0", "5", "-100"), g.pick("1", "-1", "3", "-2", "100"))
	case 12:
		return fmt.Sprintf("string.%s(%s,%s%s)", g.pick("find", "match"), g.str(), g.pattern(), g.pick("", ",2", ",-2", ",1,true"))
	case 13:
		return fmt.Sprintf("string.gsub(%s,%s,%s%s)", g.str(), g.pattern(), g.pick(`'%0%0'`, `'-'`, `'%1'`, `{a='Z',b=false}`, `function(x) return x..'!' end`, `''`, `'%%'`), g.pick("", ",1", ",2"))
	case 14:
		return fmt.Sprintf("string.format(%s,%s,%s)", g.pick(`'%d %s'`, `'%5.2f|%-8s|'`, `'%x %q'`, `'%g %s'`, `'%05d%%%s'`, `'%+.3e %10s'`, `'%i %.2s'`, `'%c%s'`, `'%#x %s'`, `'%.14g %s'`, `'% d %s'`, `'%o %s'`, `'%u %s'`, `'%G %5s'`), g.number(), g.str())
	case 15:
		return fmt.Sprintf("text(%s)", g.expr())
	case 16:
		return fmt.Sprintf("tonumber(%s%s)", g.expr(), g.pick("", "", ",16", ",2", ",36", ",10"))
	case 17:
		return fmt.Sprintf("math.%s(%s)", g.pick("floor", "ceil", "abs", "sqrt", "max", "min"), g.expr())
	case 18:
		return g.table()
	case 19:
		return fmt.Sprintf("type(%s)", g.expr())
	case 20:
		return g.pick(
			"bit.band("+g.number()+",255)", "bit.lshift("+g.number()+",3)", "bit.tohex("+g.number()+")", "bit.bxor("+g.number()+",7)", "bit.arshift("+g.number()+",2)",
			"cjson.encode("+g.expr()+")", "cmsgpack.pack("+g.expr()+")", "cjson.decode(cjson.encode("+g.expr()+"))", "cmsgpack.unpack(cmsgpack.pack("+g.expr()+"))",
			"struct.pack('>I2',"+g.number()+")", "struct.pack('<i4 d',"+g.number()+",1.5)", "#struct.pack('!8bd',1,2)", "struct.unpack('<H',"+g.str()+")",
			"table.concat("+g.table()+","+g.str()+")", "#"+g.table(), "unpack("+g.table()+")", "select('#',"+g.expr()+",nil)", "select(2,"+g.expr()+","+g.expr()+")",
			"math.fmod("+g.number()+","+g.number()+")", "math.pow("+g.number()+",2)", "string.rep("+g.str()+",3)", "table.maxn("+g.table()+")", "redis.sha1hex("+g.str()+")", "next("+g.table()+")",
			"pcall(string.rep)", "pcall(function() return "+g.expr()+" end)", "redis.error_reply('A b')", "string.char(65,"+g.pick("66", "0", "255")+")")
	}
	return "(" + g.expr() + ")"
}

func (g *scripter) leaf() string {
	switch n := g.IntN(10); {
	case n < 3 && len(g.vars) > 0:
		return g.vars[g.IntN(len(g.vars))]
	case n < 6:
		return g.number()
	case n < 9:
		return g.str()
	}
	return g.pick("nil", "true", "false", "ARGV[1]", "KEYS[1]", "ARGV[2]", "#ARGV")
}

func (g *scripter) stat() string {
	switch g.IntN(12) {
	case 0, 1, 2:
		e := g.expr()
		v := fmt.Sprint("v", len(g.vars))
		g.vars = append(g.vars, v)
		return "local " + v + " = " + e
	case 3:
		if len(g.vars) > 0 {
			return g.vars[g.IntN(len(g.vars))] + " = " + g.expr()
		}
	case 4:
		n := len(g.vars)
		s := "if " + g.expr() + " then " + g.stat() + " else " + g.stat() + " end"
		g.vars = g.vars[:n]
		return s
	case 5:
		return "for i=" + g.pick("1,3", "3,1,-1", "0,1,0.25", "1,0") + " do out[#out+1]=i end"
	case 6:
		return "for k,v in pairs(" + g.table() + ") do out[#out+1]=tostring(k) out[#out+1]=type(v) end"
	case 7:
		return "for i,v in ipairs(" + g.table() + ") do out[#out+1]=i end"
	case 8:
		return "for a,b in string.gmatch(" + g.str() + "," + g.pattern() + ") do out[#out+1]=a out[#out+1]=b end"
	case 9:
		return "do local t=" + g.table() + " table.insert(t," + g.expr() + ") table.insert(t,1," + g.expr() + ") t[" + g.pick("3", "5", "'a'", "#t", "1") + "]=" + g.pick("nil", "9") + " out[#out+1]=#t table.remove(t) out[#out+1]=#t for k in pairs(t) do out[#out+1]=tostring(k) end end"
	case 10:
		return "do local t={" + g.number() + "," + g.number() + "," + g.number() + "," + g.number() + "," + g.number() + "} table.sort(t" + g.pick("", ",function(a,b) return a>b end") + ") for i=1,#t do out[#out+1]=tostring(t[i]) end end"
	}
	return "out[#out+1] = tostring(" + g.expr() + ")"
}

// call is a command, whose reply goes to the script's.
func (g *scripter) call() string {
	words := g.words()
	for i, w := range words {
		words[i] = luaString(w)
	}
	return "out[#out+1] = redis." + g.pick("call", "pcall", "pcall") + "(" + strings.Join(words, ",") + ")"
}

func luaString(s string) string {
	out := "'"
	for _, c := range []byte(s) {
		if c < ' ' || c > '~' || c == '\\' || c == '\'' {
			out += fmt.Sprintf("\\%03d", c)
		} else {
			out += string(rune(c))
		}
	}
	return out + "'"
}

// prelude keeps two accidents of Redis out of expressions. text shows no address, which a script could slice or reverse.
// zero is a variable, because Redis's Lua has one constant for 0 and -0 in a function, with the sign of the first.
const prelude = "local out = {} local zero = #out " +
	"local function text(v) if type(v) == 'table' then return 'table' end return tostring(v) end"

func (g *scripter) script() string {
	g.vars, g.depth = nil, 0
	lines := []string{prelude}
	for range 1 + g.IntN(6) {
		if g.IntN(2) == 0 {
			lines = append(lines, g.call())
			continue
		}
		lines = append(lines, g.stat())
	}
	return strings.Join(append(lines, "out[#out+1]=("+g.expr()+") return out"), g.pick(" ", "\n", "; "))
}
