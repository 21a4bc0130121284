package resp

import (
	"slices"
	"strconv"
	"testing"
)

// Input that arrives byte by byte never takes the guard's fast path, so it is the reference.
func TestGuardFastPathAgreesWithSlowPath(t *testing.T) {
	const command = "*3\r\n$1\r\na\r\n$12\r\n0123456789\r\n\r\n$2\r\nbc\r\n"
	compare := func(in []byte, l *Limits) {
		t.Helper()
		if fast, slow := walk(in, l, true, len(in)), walk(in, l, true, 1); !slices.Equal(fast, slow) {
			t.Fatalf("%q under %+v: %v, byte by byte %v", in, *l, fast, slow)
		}
	}
	for at := range len(command) {
		in := []byte(command + command)
		compare(in[:at], small())
		byCommand, byArgument := small(), small()
		byCommand.MaxCommand, byArgument.MaxArgument = at+1, at+1
		compare(in, byCommand)
		compare(in, byArgument)
		for b := range 256 {
			in[at] = byte(b)
			compare(in, small())
		}
	}
}

// The two groups of four digits are converted independently, so every value of each covers all numbers.
func TestInts5AgreesWithStrconv(t *testing.T) {
	for i := range int64(10_001) {
		n := [5]int64{i, i * 1e4, i*1e4 + i, i*1e4 + 9999, 9999e4 + i}
		want := "*5\r\n"
		for _, x := range n {
			want += ":" + strconv.FormatInt(x, 10) + "\r\n"
		}
		var w Writer
		if w.Ints5(n[0], n[1], n[2], n[3], n[4]); string(w.B) != want {
			t.Fatalf("got %q, want %q", w.B, want)
		}
	}
}

func BenchmarkInts5(b *testing.B) {
	var w Writer
	for i := int64(0); b.Loop(); i++ {
		w.B = w.B[:0]
		w.Ints5(1, 1000, 999-i%512, 0, 60_000*(1+i%32))
	}
}
