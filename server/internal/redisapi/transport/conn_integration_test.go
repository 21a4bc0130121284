//go:build integration

package transport

import (
	"io"
	"strings"
	"testing"
)

func TestLargestCommandsPassAndTheirMemoryGoes(t *testing.T) {
	s := newServer(t, Options{})
	c := dial(t, onLoopback(t, s))
	value := strings.Repeat("x", 1<<20)
	many := "*1048576\r\n$5\r\nCOUNT\r\n" + strings.Repeat("$0\r\n\r\n", 1<<20-1)
	for range 2 {
		c.send("*2\r\n$4\r\nECHO\r\n$1048576\r\n" + value + "\r\n")
		c.want("$1048576\r\n" + value + "\r\n")
		go func() { _, _ = io.WriteString(c.Conn, many) }()
		c.want(":1048576\r\n")
	}
	c.ping()
	if held := s.Stats().Held; held != 0 {
		t.Errorf("%d bytes are held after the commands, want 0", held)
	}
}
