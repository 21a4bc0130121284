package lua

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/server/resp"
)

// bounded is a host that lets a script take a million steps, and knows no commands.
type bounded struct{ left int }

func (*bounded) Resolve([]byte) int32                               { return -1 }
func (*bounded) Call(int32, [][]byte, uint8, []byte) (reply []byte) { panic("there is no command") }
func (*bounded) Log(int, []byte)                                    {}
func (h *bounded) Continue() int {
	h.left--
	return min(h.left, 1) * 100_000
}

func run(t testing.TB, m *Machine, source string) (string, error) {
	h := &bounded{left: 10}
	s, err := Compile([]byte(source), h.Resolve)
	if err != nil {
		return "-" + err.Error(), nil
	}
	w := resp.Writer{Proto: resp.RESP2}
	err = m.Run(s, nil, [][]byte{[]byte("x")}, h, &w)
	return string(w.B), err
}

// TestNothingRunsForEver has scripts that would, each in another way. Afterwards the machine
// works on.
func TestNothingRunsForEver(t *testing.T) {
	m := &Machine{MaxMemory: 4 << 20}
	for source, want := range map[string]error{
		"while true do end":                ErrStopped,
		"repeat until false":               ErrStopped,
		"for i=1,1e300 do end":             ErrStopped,
		"table.insert({}, -2000000000, 1)": ErrStopped,
		"while true do pcall(function() while true do end end) end":                               ErrStopped,
		"local s = string.rep('a', 30) return string.find(s, string.rep('a*', 30) .. 'b')":        ErrStopped,
		"local s = string.rep('x', 1e6) for i=1,1e6 do string.upper(s) end":                       ErrMemory,
		"local s = string.rep('x', 1e5) for i=1,1e6 do local _ = s == s .. '' end":                ErrMemory,
		"return string.rep('x', 1e9)":                                                             ErrMemory,
		"local s = 'x' while true do s = s .. s end":                                              ErrMemory,
		"local t = {} for i=1,1e9 do t[i] = i end":                                                ErrMemory,
		"local t = {} for i=1,1e9 do t[i] = {} end":                                               ErrMemory,
		"local t = {} while true do t = {t, function() return t end} end":                         ErrMemory,
		"return table.concat({string.rep('x', 1e6), string.rep('y', 1e6)}, string.rep('z', 3e6))": ErrMemory,
		"return string.gsub(string.rep('x', 1e6), 'x', string.rep('y', 100))":                     ErrMemory,
		"return cjson.encode(string.rep('\\1', 2e6))":                                             ErrMemory,
		"local t = {1} for i=1,60 do t = {t, t} end return t":                                     ErrStopped,
	} {
		if got, err := run(t, m, source); !errors.Is(err, want) {
			t.Errorf("%s: %.100q, %v, want %v", source, got, err, want)
		}
		if got, err := run(t, m, "return ARGV[1] .. #ARGV"); got != "$2\r\nx1\r\n" || err != nil {
			t.Fatalf("after %s: %q, %v", source, got, err)
		}
	}
}

// TestModuloIsTheSameOnEveryProcessor fails on arm64 if the compiler fuses the multiplication and the subtraction.
func TestModuloIsTheSameOnEveryProcessor(t *testing.T) {
	got, err := run(t, &Machine{MaxMemory: 4 << 20}, "return tostring(#ARGV % 0.1)")
	if want := "$1\r\n0\r\n"; got != want || err != nil {
		t.Errorf("1 %% 0.1 is %q, %v, want %q", got, err, want)
	}
}

// The expected text is that of C's printf.
func TestTheAlternateFloatFormKeepsTheSign(t *testing.T) {
	got, err := run(t, &Machine{MaxMemory: 4 << 20}, "return string.format('%#.0f %#g %#.0e', -1, -1.5, -2)")
	if want := "$20\r\n-1. -1.50000 -2.e+00\r\n"; got != want || err != nil {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}

// Formatting an uncaught error must not exceed the memory limit, however little memory the script has left.
func TestAnUncaughtErrorAtTheMemoryLimit(t *testing.T) {
	replies := 0
	for limit := 1; limit < 600; limit++ {
		got, err := run(t, &Machine{MaxMemory: limit}, "error({err=123})")
		if err == nil && strings.HasPrefix(got, "-123 ") {
			replies++
		} else if !errors.Is(err, ErrMemory) {
			t.Fatalf("with %d bytes: %q, %v", limit, got, err)
		}
	}
	if replies == 0 {
		t.Error("no limit was high enough for the script")
	}
}

// The expected text is that of Redis with glibc.
func TestAnOddPowerDropsTheSignOfNaN(t *testing.T) {
	got, err := run(t, &Machine{MaxMemory: 4 << 20}, "local x = tonumber('-nan') return table.concat({x^9, x^-1, x^2, x^0.5, math.pow(x, 3)}, ' ')")
	if want := "$21\r\nnan nan -nan -nan nan\r\n"; got != want || err != nil {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}

// slow is a host whose commands take a second, and that stops scripts after a minute.
type slow struct {
	bounded
	begun time.Time
}

func (*slow) Resolve([]byte) int32 { return 0 }
func (*slow) Call(_ int32, _ [][]byte, _ uint8, out []byte) []byte {
	time.Sleep(time.Second)
	return append(out, "+OK\r\n"...)
}

func (h *slow) Continue() int {
	if time.Since(h.begun) > time.Minute {
		return 0
	}
	return 50_000
}

// TestSlowCommandsEndInTime: a script of few steps may take long by its commands.
func TestSlowCommandsEndInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &slow{begun: time.Now()}
		s, err := Compile([]byte("for i=1,1000 do redis.call('LREM') end"), h.Resolve)
		if err != nil {
			t.Fatal(err)
		}
		err = new(Machine).Run(s, nil, nil, h, &resp.Writer{})
		if took := time.Since(h.begun); err != ErrStopped || took > 70*time.Second {
			t.Errorf("%v after %v", err, took)
		}
	})
}

// TestErrorsOfDeepThings has scripts whose depth is an error that they could catch.
func TestErrorsOfDeepThings(t *testing.T) {
	var m Machine
	for source, want := range map[string]string{
		"local function f() return f() end return f()":                                      "stack overflow",
		"local function f() return 1 + f() end return f()":                                  "stack overflow",
		"local t = {} t[1] = t return t":                                                    "reached lua stack limit",
		"local t = {} t[1] = t return cjson.encode(t)":                                      "excessive nesting",
		"return " + strings.Repeat("(", 300) + "1" + strings.Repeat(")", 300):               "too many",
		strings.Repeat("do ", 300) + strings.Repeat("end ", 300):                            "too many",
		"return " + strings.Repeat("1+", 20_000) + "1":                                      "too many",
		"local a = {} return a" + strings.Repeat(".a", 20_000):                              "too many",
		"local a = {} return a" + strings.Repeat("()", 20_000):                              "too many",
		"return 1" + strings.Repeat("<1", 20_000):                                           "too many",
		"return " + strings.Repeat("1 and ", 20_000) + "1":                                  "too many",
		"local function f() return f()" + strings.Repeat("+1", 5000) + " end return f()":    "stack overflow",
		"local function f() return " + strings.Repeat("- ", 190) + "f() end return f()":     "stack overflow",
		"return loadstring('return ' .. string.rep('{', 1000))":                             "nil",
		"local t = setmetatable({}, {__index = function(t, k) return t[k] end}) return t.x": "stack overflow",
	} {
		got, err := run(t, &m, source)
		if err != nil || (want != "nil" && (got[0] != '-' || !strings.Contains(got, want))) {
			t.Errorf("%.60s: %.200q, %v, want %s", source, got, err, want)
		}
	}
}

func TestRunsAllocateNothing(t *testing.T) {
	for name, source := range limiters {
		s, err := Compile([]byte(source), answers{}.Resolve)
		if err != nil {
			t.Fatal(err)
		}
		var m Machine
		var host Host = answers{}
		w := resp.Writer{B: make([]byte, 0, 1000)}
		keys, args := [][]byte{[]byte("limit:42")}, [][]byte{[]byte("10"), []byte("5"), []byte("60"), []byte("1")}
		if n := testing.AllocsPerRun(100, func() {
			w.B = w.B[:0]
			_ = m.Run(s, keys, args, host, &w)
		}); n != 0 || w.B[0] == '-' {
			t.Errorf("%s: %v allocations, reply %q", name, n, w.B)
		}
	}
}

// FuzzRun fails when a script can make the machine panic, or keep it from the next run.
func FuzzRun(f *testing.F) {
	for _, source := range limiters {
		f.Add(source)
	}
	f.Add("for k, v in pairs({a=1, 2, [3.5]='x'}) do return string.format('%5.2f %q', #ARGV, k) end")
	f.Add("return cmsgpack.unpack(cmsgpack.pack({1, {a='b'}})), cjson.decode('[1,{\"a\":null}]'), struct.unpack('>I2', 'ab'), bit.tohex(7)")
	f.Add("local s = ('a,b'):gsub('(%w)(,?)', '%2%1') goto = 1 return s")
	f.Fuzz(func(t *testing.T, source string) {
		m := &Machine{MaxMemory: 1 << 20}
		run(t, m, source)
		if got, err := run(t, m, "return 1"); got != ":1\r\n" || err != nil {
			t.Fatalf("%q, %v", got, err)
		}
	})
}
