//go:build integration && unix

package e2e

import (
	"fmt"
	"strings"
	"testing"
)

// TestGarbageHarmsNobody sends bytes of every value in many orders.
func TestGarbageHarmsNobody(t *testing.T) {
	t.Parallel()
	s := start(t)
	other := s.Dial()
	x := uint32(1)
	for range 200 {
		garbage := make([]byte, 2000)
		for i := range garbage {
			x ^= x << 13 // xorshift: the same bytes in every run
			x ^= x >> 17
			x ^= x << 5
			garbage[i] = byte(x)
		}
		c := s.Dial()
		_, _ = c.Write(garbage)
		c.Close()
		expect(t, other.Do("PING"), "PONG")
	}
	for i, text := range []string{"GET / HTTP/1.1\r\nHost: x\r\n\r\n", "\x16\x03\x01\x02\x00\x01\x00", "\r\n\r\n\r\n", "*0\r\n*-1\r\n"} {
		c := s.Dial()
		_, _ = c.Write([]byte(text))
		c.Close()
		expect(t, other.Do("ECHO", fmt.Sprint(i)), fmt.Sprint(i))
	}
	if strings.Contains(s.Log(), "panic") {
		t.Errorf("a connection panicked:\n%s", s.Log())
	}
}
