package scripts_test

import (
	"fmt"
	"testing"
)

// TestIntrinsicsAgreeWithTheLibrary hides the library's name behind a local variable, which turns them off.
func TestIntrinsicsAgreeWithTheLibrary(t *testing.T) {
	n := newNode(t)
	values := []string{"0", "0*-1", "-0.5", "2.5", "1/0", "0/0", "-(0/0)", "'7.5'", "'x'", "nil", "{}", "unpack({})", "unpack({11,16})", "tonumber('x')"}
	for _, f := range []string{"tonumber", "math.floor", "math.ceil", "math.min", "math.max"} {
		for _, first := range []string{"", "0,", "0/0,", "'3',", "nil,"} {
			for _, last := range values {
				text := fmt.Sprintf("return tostring(select(2, pcall(function() return %s(%s%s) end)))", f, first, last)
				got, want := n.do(2, "EVAL", text, "0"), n.do(2, "EVAL", "local math, tonumber = math, tonumber "+text, "0")
				if got != want || got[0] != '$' {
					t.Errorf("%s: %q, want %q", text, got, want)
				}
			}
		}
	}
}
