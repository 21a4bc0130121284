//go:build integration && !race

package lua

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
)

func TestBytesBoundsTheCompiledForm(t *testing.T) {
	var names []string
	for i := range 60 {
		names = append(names, fmt.Sprint("v", i))
	}
	all := strings.Join(names, ",")
	for _, code := range []string{
		"a()", "a=b", "v1=a+b+c+d+e+f", "a=a..b..c..d..e", "a=- - - - -a", "a.b.c.d.e=1", "a:b'x'", "a''''''''''", "a{}{}{}", "a={a,b,c=d}",
		"if a<b then end", "for i=a,b do end", "for k in a do end", "a,b,c=d", "redis.call('GET',a)", "a=a['" + strings.Repeat("x", 900) + "']",
		strings.Repeat("a=function() ", 20) + "return " + all + strings.Repeat(" end", 20),
	} {
		source := []byte("local " + all + ";" + strings.Repeat(code+";", 30_000/len(code)))
		before, _ := heap()
		s, err := Compile(source, new(bounded).Resolve)
		if err != nil {
			t.Fatal(code, err)
		}
		if after, _ := heap(); after-before > s.Bytes {
			t.Errorf("%.40s takes %d bytes, %d are counted", code, after-before, s.Bytes)
		}
		runtime.KeepAlive(source)
	}
}

func TestLibrariesCheckBeforeAllocating(t *testing.T) {
	const most = 1 << 20
	const repeated = "local s, t = string.rep('x', 1e5), {} for i = 1, 200 do t[i] = s end "
	for _, source := range []string{
		"string.rep('x', 1e9)",
		"cjson.encode(string.rep('\\1', 8e5))",
		"cjson.encode({[string.rep('\\1', 8e5)] = 1})",
		"cjson.encode_sparse_array(false, 0) cjson.encode({[1e300] = 1})",
		"string.format('%q', string.rep('\\0', 8e5))",
		"table.concat(t)", "cjson.encode(t)", "cmsgpack.pack(t)",
		"struct.pack(string.rep('s', 200), unpack(t))", "struct.pack('c2000000000', s)",
		"string.format(string.rep('%s', 200), unpack(t))",
		"redis.log(redis.LOG_DEBUG, unpack(t))",
		"s = '=' .. s for i = 1, 200 do t[i] = loadstring('a()', s) end",
		"local function f(c) return c == 'a' and s or string.gsub('ab', '.', f) end f()",
		"local function f() return " + strings.Repeat("1, ", 100) + "f() end f()",
	} {
		_, before := heap()
		got, err := run(t, &Machine{MaxMemory: most}, repeated+source)
		// append allocates five times the final size in all.
		if _, after := heap(); err != ErrMemory || after-before > 7*most {
			t.Errorf("%.80s: %.80q, %v, allocated %d bytes", source, got, err, after-before)
		}
	}
}
