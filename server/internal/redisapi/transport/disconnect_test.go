package transport

import (
	"io"
	"log/slog"
	"maps"
	"runtime/debug"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/server/resp"
)

// disconnects returns the causes that have been counted.
func disconnects(s *Server) map[string]uint64 {
	all := maps.Collect(s.Stats().Disconnects.All())
	maps.DeleteFunc(all, func(_ string, n uint64) bool { return n == 0 })
	return all
}

func TestEveryDisconnectIsCountedAndLoggedWithItsBound(t *testing.T) {
	half := "*2\r\n$4\r\nECHO\r\n$100000\r\n" + strings.Repeat("x", 50_000)
	anonymous := func(ConnInfo) Session { return new(toy) }
	small := resp.DefaultLimits()
	small.MaxCommand = 100
	for _, c := range []struct {
		cause, input, logged string
		options              Options
	}{
		{"argument", "*2\r\n$4\r\nECHO\r\n$4194305\r\n", "--max-argument.*max_bytes=4194304", Options{}},
		{"command", "*2\r\n$4\r\nECHO\r\n$200\r\n", "--max-argument.*max_bytes=100", Options{Limits: small}},
		{"argument_count", "*1048577\r\n", "too many arguments.*max_arguments=1048576", Options{}},
		{"inline", strings.Repeat("s3cret", 1000), "inline.*max_bytes=4096", Options{}},
		{"unauthenticated", "*2\r\n$4\r\nECHO\r\n$4194304\r\n", "--requirepass.*max_bytes=16384", Options{NewSession: anonymous}},
		{"protocol", "*1\r\ns3cret\r\n", "does not speak.*client=", Options{}},
		{"stalled", half, "not arrived.*timeout=30s", Options{}},
		{"slow_reader", "BIG 100000\r\n", "does not read.*timeout=10s", Options{}},
	} {
		t.Run(c.cause, func(t *testing.T) {
			logged := new(syncBuilder)
			c.options.Log = slog.New(slog.NewTextHandler(logged, nil))
			bubble(t, c.options, func(t *testing.T, s *Server, l *pipes) {
				for range 3 {
					client := l.dial(t)
					go func() { _, _ = io.WriteString(client.Conn, c.input) }()
					if c.cause != "slow_reader" {
						go func() { _, _ = io.Copy(io.Discard, client.Conn) }()
					}
				}
				pass(time.Minute)
				if got := disconnects(s); !maps.Equal(got, map[string]uint64{c.cause: 3}) {
					t.Errorf("counted: %v", got)
				}
				log := logged.String()
				advice, bound, _ := strings.Cut(c.logged, ".*")
				for _, want := range []string{"level=WARN", "disconnect=" + c.cause + " ", advice, bound} {
					if !strings.Contains(log, want) || strings.Count(log, "\n") != 1 || strings.Contains(log, "s3cret") {
						t.Errorf("want one line with %q and nothing of the input:\n%s", want, log)
					}
				}
			})
		})
	}
}

func TestRejectedAndKilledClientsAreCounted(t *testing.T) {
	logged := new(syncBuilder)
	bubble(t, Options{MaxClients: 1, Log: slog.New(slog.NewTextHandler(logged, nil))}, func(t *testing.T, s *Server, l *pipes) {
		first := l.dial(t)
		first.ping()
		l.dial(t).end()
		s.Disconnect(1, resp.CauseSubscriber)
		pass(time.Second)
		if got := disconnects(s); !gone(first) || !maps.Equal(got, map[string]uint64{"max_clients": 1, "subscriber": 1}) {
			t.Errorf("counted: %v", got)
		}
		if log := logged.String(); !strings.Contains(log, "--max-clients") || !strings.Contains(log, "undelivered messages") {
			t.Errorf("the log says:\n%s", log)
		}
	})
}

func TestBuffersFollowTheMemoryLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(256 << 20))
	if s := New(Options{}); s.maxInput != 64<<20 || s.maxReplies != 64<<20 {
		t.Errorf("%d bytes for input and %d for replies, want a quarter of the limit for each", s.maxInput, s.maxReplies)
	}
}

func TestAnnouncedLengthsHoldNoMemory(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, s *Server, l *pipes) {
		for range 10 {
			l.dial(t).send("*2\r\n$4\r\nECHO\r\n$4194304\r\nx")
		}
		synctest.Wait()
		if st := s.Stats(); st.Held != 0 || st.Current != 10 {
			t.Errorf("%d connections hold %d bytes, want 10 and 0", st.Current, st.Held)
		}
	})
}

func TestClientsWithoutLoginCannotUseUpTheBuffers(t *testing.T) {
	const anonymous = 8
	session := func(c ConnInfo) Session { return &toy{open: c.ID > anonymous} }
	bubble(t, Options{NewSession: session}, func(t *testing.T, s *Server, l *pipes) {
		s.maxInput = 1 << 20
		largest := "*10\r\n" + strings.Repeat("$16384\r\n"+strings.Repeat("x", 16384)+"\r\n", 9)
		for range anonymous {
			c := l.dial(t)
			go func() { _, _ = io.WriteString(c.Conn, largest) }()
			go func() { _, _ = io.Copy(io.Discard, c.Conn) }()
			pass(time.Second)
		}
		if held, got := s.Stats().Held, disconnects(s); held != 256<<10 || got["input_memory"] != anonymous-1 {
			t.Errorf("%d bytes are held after %v", held, got)
		}
		value, c := strings.Repeat("x", 400_000), l.dial(t)
		c.send("*2\r\n$4\r\nECHO\r\n$400000\r\n" + value + "\r\n")
		c.want("$400000\r\n" + value + "\r\n")
	})
}

func TestOneLargeCommandOrReplyFitsAnyMemoryLimit(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, s *Server, l *pipes) {
		s.maxInput, s.maxReplies = 100_000, 100_000
		value, c := strings.Repeat("x", 400_000), l.dial(t)
		c.send("*2\r\n$4\r\nECHO\r\n$400000\r\n" + value + "\r\n")
		c.want("$400000\r\n" + value + "\r\n")
	})
}

func TestLongCommandMustFitIntoFreeMemory(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, s *Server, l *pipes) {
		argument := "$3000000\r\n" + strings.Repeat("x", 3_000_000) + "\r\n"
		command, c := "*4\r\n$4\r\nECHO\r\n"+strings.Repeat(argument, 3), l.dial(t)
		defer debug.SetMemoryLimit(debug.SetMemoryLimit(24 << 20))
		go func() { _, _ = io.WriteString(c.Conn, command) }()
		c.want("-ERR the command is too large for the free memory: raise the memory cap of the server (or GOMEMLIMIT), or send less\r\n")
		if got := disconnects(s); got["input_memory"] != 1 {
			t.Errorf("disconnects: %v", got)
		}
	})
}
