package transport

import (
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestAClientThatNeverReadsIsClosed(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, s *Server, l *pipes) {
		c, other := l.dial(t), l.dial(t)
		c.send("BIG 1000000\r\n")
		pass(9 * time.Second)
		if got := s.Stats().Current; got != 2 {
			t.Fatalf("%d connections after 9 s, want 2", got)
		}
		pass(3 * time.Second)
		if got := s.Stats(); got.Current != 1 || got.SlowClosed != 1 {
			t.Errorf("%d connections, %d closed as slow; want 1 and 1", got.Current, got.SlowClosed)
		}
		other.ping()
	})
}

func TestAClientThatReadsSlowlyIsServed(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, s *Server, l *pipes) {
		c := l.dial(t)
		c.send("BIG 1000000\r\n")
		left := 1_000_000 + len("$1000000\r\n\r\n")
		for range 60 {
			n, err := io.ReadFull(c.Conn, make([]byte, 7000))
			if err != nil {
				t.Fatalf("closed although the client takes 70 kB in 10 s: %v", err)
			}
			left -= n
			pass(time.Second)
		}
		if _, err := io.ReadFull(c.Conn, make([]byte, left)); err != nil {
			t.Fatal(err)
		}
		c.ping()
		// A client that stops for longer than the limit between two replies
		// has not been slow with either.
		pass(time.Hour)
		c.ping()
	})
}

// A byte now and then is no reading: the reply would be held for ever.
func TestAClientThatReadsAByteNowAndThenIsClosed(t *testing.T) {
	for _, size := range []string{"60", "1000000"} {
		bubble(t, Options{}, func(t *testing.T, s *Server, l *pipes) {
			c := l.dial(t)
			c.send("BIG " + size + "\r\n")
			start := time.Now()
			for {
				if _, err := c.Conn.Read(make([]byte, 1)); err != nil {
					break
				}
				pass(time.Second)
				if time.Since(start) > time.Minute {
					t.Fatal("still held after a minute")
				}
			}
			if took := time.Since(start); took < 9*time.Second || took > 13*time.Second {
				t.Errorf("%s bytes: closed after %v, want 10 s", size, took)
			}
			if got := s.Stats(); got.SlowClosed != 1 || got.HeldReplies != 0 {
				t.Errorf("%d closed as slow, %d bytes held; want 1 and 0", got.SlowClosed, got.HeldReplies)
			}
		})
	}
}

// A socket takes nothing more until a third of its buffer is free. A client
// that has read less of it reads all the same.
func TestWhatASocketHasRoomForCountsAsTaken(t *testing.T) {
	for _, x := range []struct {
		first, last int
		ok          bool
	}{
		{0, writeChunkSize, true}, {writeChunkSize, 0, true}, {writeChunkSize / 2, writeChunkSize / 2, true},
		{0, writeChunkSize - 1, false}, {1, writeChunkSize - 2, false}, {0, 3 * writeChunkSize, true},
	} {
		s := newServer(t, Options{})
		c := &conn{s: s, out: make([]byte, 3*writeChunkSize), nc: &socket{Conn: &lazy{takes: []int{x.first, x.last}}, writeTimeout: writeTimeout}}
		if got := c.flush(); got != x.ok {
			t.Errorf("%d bytes in time and %d at the end: %v, want %v", x.first, x.last, got, x.ok)
		}
		if want := map[bool]uint64{false: 1}[x.ok]; s.Stats().SlowClosed != want {
			t.Errorf("%d closed as slow, want %d", s.Stats().SlowClosed, want)
		}
	}
}

// lazy is a connection whose first writes take so many bytes up to their deadline, and the
// others everything.
type lazy struct {
	memory
	takes []int
}

func (l *lazy) Write(b []byte) (int, error) {
	if len(l.takes) == 0 {
		return l.memory.Write(b)
	}
	n := min(l.takes[0], len(b))
	l.takes = l.takes[1:]
	if n == len(b) {
		return n, nil
	}
	return n, os.ErrDeadlineExceeded
}

func TestAReplyThatIsTooLargeClosesAfterTheOnesBefore(t *testing.T) {
	s := newServer(t, Options{})
	c := dial(t, onLoopback(t, s))
	c.send("PING\r\nOVER\r\nPING\r\n")
	if got := c.end(); got != "+PONG\r\n" {
		t.Errorf("before a reply that the session finds too large: %q, want the one before", got)
	}
	testnet.Eventually(t, "it is counted", func() bool { return s.Stats().SlowClosed == 1 })
}

func TestRepliesHeldTogetherAreBounded(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, s *Server, l *pipes) {
		s.maxReplies = 5_000_000
		var clients []*client
		for i := range 10 {
			c := l.dial(t)
			if i < 8 {
				c.send("BIG 1000000\r\n")
			} else {
				c.send("BIG 500000\r\n")
			}
			clients = append(clients, c)
			synctest.Wait()
		}
		st := s.Stats()
		if st.Current < 3 || st.Current > 5 || st.SlowClosed != uint64(10-st.Current) || st.HeldReplies > 5_000_000 || st.HeldReplies < 3_000_000 {
			t.Errorf("%d clients are left, %d closed, %d bytes held", st.Current, st.SlowClosed, st.HeldReplies)
		}
		if gone(clients[8]) {
			t.Error("want those closed that hold the most, not who comes last")
		}
		small := l.dial(t)
		small.send("BIG 1000\r\n")
		small.want("$1000\r\n" + strings.Repeat("\x00", 1000) + "\r\n")
		// One that reads gets its reply, though others hold all there is.
		reader := l.dial(t)
		reader.send("BIG 900000\r\n")
		reader.want("$900000\r\n" + strings.Repeat("\x00", 900_000) + "\r\n")
		_ = clients[8].Close()
		clients[9].want("$500000\r\n" + strings.Repeat("\x00", 500_000) + "\r\n")
		synctest.Wait()
		late := l.dial(t)
		late.send("BIG 1000000\r\n")
		late.want("$1000000\r\n" + strings.Repeat("\x00", 1_000_000) + "\r\n")
		pass(time.Minute)
		if st := s.Stats(); st.HeldReplies != 0 {
			t.Errorf("%d bytes are held after all have read or gone, want 0", st.HeldReplies)
		}
	})
}

// The same over a real socket, whose buffers take a part of the reply first.
func TestASocketNobodyReadsIsClosedAndOthersAreServed(t *testing.T) {
	s := newServer(t, Options{})
	s.writeTimeout = 50 * time.Millisecond
	addr := onLoopback(t, s)
	c, other := dial(t, addr), dial(t, addr)
	c.send(strings.Repeat("BIG 5000000\r\n", 4))
	testnet.Eventually(t, "the client that does not read is closed", func() bool {
		other.ping()
		return s.Stats().SlowClosed == 1
	})
	other.ping()
}
