//go:build !race

package transport

import (
	"bytes"
	"io"
	"runtime"
	"testing"
)

// counter replies a byte for each command and allocates nothing.
type counter struct{ n int }

func (s *counter) Command([][]byte, bool) bool        { s.n++; return true }
func (s *counter) Authenticated() bool                { return true }
func (s *counter) Messages(out []byte) ([]byte, bool) { return out, false }
func (s *counter) Closed()                            {}

func (s *counter) Flush(out []byte, _ bool) ([]byte, bool, error) {
	for ; s.n > 0; s.n-- {
		out = append(out, '.')
	}
	return out, false, nil
}

// TestLargePipelinesLeaveNoGarbage sends pipelines of more commands than one batch has.
// With garbage from each of them the heap would grow to twice what is live.
// With the race detector, sync.Pool drops the buffers of crypto/tls at random.
func TestLargePipelinesLeaveNoGarbage(t *testing.T) {
	s := newServer(t, Options{NewSession: func(ConnInfo) Session { return new(counter) }})
	c := dial(t, onLoopback(t, s))
	const commands = 2000
	pipeline := bytes.Repeat([]byte("*5\r\n$8\r\nTHROTTLE\r\n$8\r\nkey:1234\r\n$3\r\n100\r\n$4\r\n10/s\r\n$1\r\n1\r\n"), commands)
	replies := make([]byte, commands)
	send := func(times int) {
		for range times {
			if _, err := c.Write(pipeline); err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(c, replies); err != nil {
				t.Fatal(err)
			}
		}
	}
	send(50) // the buffers grow, and the connection finds its place
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	const times = 200
	send(times)
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / times; each > 8<<10 {
		t.Errorf("a pipeline of %d commands leaves %d bytes of garbage", commands, each)
	}
}
