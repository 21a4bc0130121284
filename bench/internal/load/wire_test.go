package load

import (
	"errors"
	"testing"
)

func TestReplyIsMeasuredExactly(t *testing.T) {
	for in, refused := range map[string]bool{
		"+OK\r\n":                                false,
		":7\r\n":                                 false,
		":0\r\n":                                 true,
		"$5\r\na\r\nbc\r\n":                      false,
		"$0\r\n\r\n":                             false,
		"$-1\r\n":                                false,
		"*-1\r\n":                                false,
		"*0\r\n":                                 false,
		"*5\r\n:0\r\n:20\r\n:3\r\n:-1\r\n:0\r\n": true,
		"*2\r\n:1\r\n*2\r\n:0\r\n+x\r\n":         false,
		"*2\r\n+x\r\n:0\r\n":                     true,
	} {
		if n, got, err := scanReply([]byte(in+":99\r\n"), 1, "0"); n != len(in) || got != refused || err != nil {
			t.Errorf("%q: %d bytes, refused %v, %v", in, n, got, err)
		}
		for cut := range len(in) {
			if n, _, err := scanReply([]byte(in[:cut]), 1, "0"); n != 0 || err != nil {
				t.Errorf("%q cut to %q: %d bytes, %v, want incomplete", in, in[:cut], n, err)
			}
		}
	}
	if n, refused, err := scanReply([]byte("+OK\r\n*2\r\n:0\r\n:1\r\n:2\r\n"), 2, "0"); n != 17 || !refused || err != nil {
		t.Errorf("the reply to two commands: %d bytes, refused %v, %v", n, refused, err)
	}
	for _, in := range []string{"\r\n", "OK\r\n", "$x\r\n", "$\r\n", "$-2\r\n", "$99999999\r\n", "*-2\r\n", "*1234567890123456789\r\n", "?\r\n"} {
		if _, _, err := scanReply([]byte(in), 1, "0"); !errors.Is(err, errInvalidReply) {
			t.Errorf("%q: %v, want it refused", in, err)
		}
	}
	for in, denied := range map[string]bool{"*2\r\n:429\r\n:1\r\n": true, "*2\r\n:200\r\n:429\r\n": false, ":0\r\n": false} {
		if _, got, err := scanReply([]byte(in), 1, "429"); got != denied || err != nil {
			t.Errorf("%q with the denial 429: denied %v, %v", in, got, err)
		}
	}
	var failure *ServerError
	if _, _, err := scanReply([]byte("*2\r\n:1\r\n-OOM full\r\n"), 1, "0"); !errors.As(err, &failure) || failure.Text != "OOM full" {
		t.Errorf("an error within a reply: %v", err)
	}
	in := []byte("*5\r\n:1\r\n:20\r\n:19\r\n:0\r\n:50\r\n")
	if allocs := testing.AllocsPerRun(100, func() { _, _, _ = scanReply(in, 1, "0") }); allocs != 0 {
		t.Errorf("%v allocations a reply", allocs)
	}
}

func TestCommandIsEncodedWithItsKeyInPlace(t *testing.T) {
	p := encodePipeline("SET k:# <#>#", 2)
	p.setKey(0, 7)
	p.setKey(1, 123456789012)
	want := "*3\r\n$3\r\nSET\r\n$14\r\nk:000000000007\r\n$26\r\n<000000000007>000000000007\r\n" +
		"*3\r\n$3\r\nSET\r\n$14\r\nk:123456789012\r\n$26\r\n<123456789012>123456789012\r\n"
	if string(p.bytes) != want || p.size*2 != len(want) {
		t.Fatalf("%q", p.bytes)
	}
	p = encodePipeline("MULTI ; INCR #", 1)
	p.setKey(0, 3)
	if want := "*1\r\n$5\r\nMULTI\r\n*2\r\n$4\r\nINCR\r\n$12\r\n000000000003\r\n"; string(p.bytes) != want || p.commands != 2 {
		t.Fatalf("%q, %d commands", p.bytes, p.commands)
	}
}
