package resp

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
)

func FuzzSize(f *testing.F) {
	for _, reply := range []string{"+|", "-ERR *2|", "_|", "$-1|", "*-1|", "*0|", "$0||", "$4|*1||", "=5|txt:a|", ">1|:-1|", "*2|%1|,1.5|#t|~2|(1|:2|"} {
		reply = strings.ReplaceAll(reply, "|", "\r\n")
		if got := ReplySize([]byte(reply + ":1\r\n")); got != len(reply) {
			f.Errorf("%q has %d bytes", reply, got)
		}
		f.Add([]byte(reply))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if n := ReplySize(b); n > len(b) || ReplySize(b[:n]) != n {
			t.Errorf("%q has %d bytes", b, n)
		}
	})
}

func FuzzAppend(f *testing.F) {
	const most = 64
	read := func(b []byte) ([]byte, error) {
		return AppendReply([]byte("before"), bufio.NewReader(bytes.NewReader(b)), most)
	}
	for reply, want := range map[string]error{
		"+ok|": nil, "-ERR *2|": nil, "_|": nil, "$-1|": nil, "*0|": nil, "$0||": nil, "$4|*1||": nil, "*2|%1|,1.5|#t|~1|:2|": nil,
		"*2|:1|": io.EOF, "$5|ab": io.ErrUnexpectedEOF, "HTTP/1.1 400|": ErrNoRedis, "$1|abc|": ErrNoRedis, "$-2|": ErrNoRedis,
		"$|": ErrNoRedis, "*-|": ErrNoRedis, "$18446744073709551617|a|": ErrNoRedis, "$9999999999999999999|": ErrNoRedis, ">1|:1|": ErrNoRedis,
		"$9223372036854775807|": ErrReplyTooLarge, "%4611686018427387904|": ErrReplyTooLarge, strings.Repeat("*1|", 20): ErrReplyTooLarge,
	} {
		reply = strings.ReplaceAll(reply, "|", "\r\n")
		if got, err := read([]byte(reply)); !errors.Is(err, want) || (err == nil && string(got) != "before"+reply) {
			f.Errorf("%q: %q, %v, want %v", reply, got, err, want)
		}
		f.Add([]byte(reply))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		want := "before"
		got, err := read(b)
		if err == nil {
			want += string(b[:ReplySize(b)])
		}
		if string(got) != want || len(got) > len("before")+most {
			t.Errorf("%q: %q, %v", b, got, err)
		}
	})
}

func TestFramingDoesNotAllocate(t *testing.T) {
	reply := []byte("*3\r\n:-12\r\n$3\r\napi\r\n%1\r\n+ok\r\n_\r\n")
	source := bytes.NewReader(nil)
	r, dst := bufio.NewReader(source), make([]byte, 0, len(reply))
	allocs := testing.AllocsPerRun(10, func() {
		source.Reset(reply)
		got, err := AppendReply(dst, r, len(reply))
		if err != nil || ReplySize(got) != len(reply) {
			t.Errorf("%q, %v", got, err)
		}
	})
	if allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}
