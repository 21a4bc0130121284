package check

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/resp"
)

func FuzzSize(f *testing.F) {
	for _, reply := range []string{"+|", "-ERR *2|", "_|", "$-1|", "*-1|", "*0|", "$0||", "$4|*1||", "=5|txt:a|", "*2|%1|,1.5|#t|~2|(1|:2|"} {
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
		return ReadReply([]byte("before"), bufio.NewReader(bytes.NewReader(b)), most)
	}
	for reply, want := range map[string]error{
		"+ok|": nil, "-ERR *2|": nil, "_|": nil, "$-1|": nil, "*0|": nil, "$0||": nil, "$4|*1||": nil, "*2|%1|,1.5|#t|~1|:2|": nil,
		"*2|:1|": io.EOF, "$5|ab": io.ErrUnexpectedEOF, "HTTP/1.1 400|": resp.ErrNoRedis, "$1|abc|": resp.ErrNoRedis, "$-2|": resp.ErrNoRedis,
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
