package transport

import (
	"strings"
	"syscall"
	"testing"
)

func TestAConnectionOutlastsALackOfFileDescriptors(t *testing.T) {
	s := newServer(t, Options{})
	s.o.Loops, s.minBackoff = 1, 1
	c := onLoop(t, s, onLoopback(t, s))
	var usual syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &usual); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 3, Max: usual.Max}); err != nil {
		t.Fatal(err)
	}
	defer syscall.Setrlimit(syscall.RLIMIT_NOFILE, &usual)

	c.send("ECHO a\r\nBIG 3\r\n") // which needs a goroutine
	c.want(bulk("a") + bulk(strings.Repeat("\x00", 3)))
	for range 10 { // it tries to return to the loop
		c.ping()
	}
	c.send("QUIT\r\n")
	if got := c.end(); got != "+OK\r\n" {
		t.Errorf("QUIT gets %q", got)
	}
}
