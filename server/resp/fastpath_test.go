package resp

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tidwall/redcon"
)

// agreesWithNext checks that a command which Short accepts is what Next and redcon make of b.
func agreesWithNext(t *testing.T, b []byte, l *Limits) (accepted bool) {
	t.Helper()
	args, n := new(Guard).Short(make([][]byte, 0, maxShort), b, l)
	if n == 0 {
		return false
	}
	if size, v, _ := new(Guard).Next(b, l, true); v != Complete || size != n {
		t.Fatalf("%q under %+v: Short reads %d bytes as %q, Next has verdict %d on %d", b, *l, n, args, v, size)
	}
	if _, want, _, _, _ := redcon.ReadNextCommand(b[:n], nil); !slices.EqualFunc(args, want, bytes.Equal) {
		t.Fatalf("Short reads %q as %q, want %q", b[:n], args, want)
	}
	return true
}

func TestShortTakesEveryShortCommandThatFits(t *testing.T) {
	l := DefaultLimits()
	for n := 1; n <= maxShort+1; n++ {
		in := []byte(fmt.Sprintf("*%d\r\n", n) + strings.Repeat(fmt.Sprintf("$%d\r\n%s\r\n", n, strings.Repeat("1", n)), n))
		if agreesWithNext(t, in, &l) != (n <= maxShort) {
			t.Errorf("%d arguments of that length: want the fast path up to %d", n, maxShort)
		}
		var g Guard
		if _, size := g.Short(make([][]byte, 0, n-1), in, &l); size != 0 {
			t.Errorf("%d arguments fit into room for one less", n)
		}
		if _, v, _ := g.Next(in[:len(in)-1], &l, true); v != More {
			t.Fatalf("verdict %d on a part", v)
		}
		if _, size := g.Short(make([][]byte, 0, n), in, &l); size != 0 {
			t.Errorf("%d arguments: Short takes a command that Next has begun", n)
		}
	}
}

func TestGuardFastPathAgreesWithSlowPath(t *testing.T) {
	const command = "*3\r\n$1\r\na\r\n$12\r\n0123456789\r\n\r\n$2\r\nbc\r\n"
	compare := func(in []byte, l *Limits) {
		t.Helper()
		agreesWithNext(t, in, l)
		if whole, bytewise := walk(in, l, true, len(in)), walk(in, l, true, 1); !slices.Equal(whole, bytewise) {
			t.Fatalf("%q under %+v: %v, byte by byte %v", in, *l, whole, bytewise)
		}
	}
	for at := range len(command) {
		in := []byte(command + command)
		compare(in[:at], small())
		byCommand, byArgument, byCount := small(), small(), small()
		byCommand.MaxCommand, byArgument.MaxArgument, byCount.MaxArguments = at+1, at+1, at+1
		compare(in, byCount)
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
		w.Ints5(n[0], n[1], n[2], n[3], n[4])
		if string(w.B) != want {
			t.Fatalf("got %q, want %q", w.B, want)
		}
	}
}

func TestLargeIntegersAgreeWithStrconv(t *testing.T) {
	for power := int64(1); power > 0 && power <= 1e18; power *= 10 {
		for _, n := range []int64{power - 1, power, power + 1, power + 1e8, 1234567890123456789 / power, -power} {
			var w Writer
			w.Ints5(n, n, n, n, n)
			w.Int(n)
			if want := "*5\r\n" + strings.Repeat(":"+strconv.FormatInt(n, 10)+"\r\n", 6); string(w.B) != want {
				t.Fatalf("got %q, want %q", w.B, want)
			}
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
