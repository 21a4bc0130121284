//go:build integration && !race

package e2e

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// startCapped starts a server with 32 MiB for keys, which dies if it takes more than 512 MiB.
func startCapped(t *testing.T) *Server {
	t.Helper()
	by := []string{"sh", "-c", `ulimit -d 524288 && GOMAXPROCS=2 exec "$0" "$@"`}
	if harness.Race() {
		by = nil // the race detector's shadow memory would count
	}
	s := launchBy(t, by, "--max-memory", "32MiB", "--max-output", "4MiB", "--durability", "none")
	s.awaitListening()
	return s
}

func TestOversizedRequestsStayUnderAMemoryCap(t *testing.T) {
	t.Parallel()
	megabyte := strings.Repeat("x", 1e6)
	stopped := func(source string) func(*testing.T, *Conn) {
		return func(t *testing.T, c *Conn) {
			const repeated = "local s, t = string.rep('x', 1e6), {} for i = 1, 2000 do t[i] = s end "
			expectError(t, c.Do("EVAL", repeated+source, "0"), "ERR the script was stopped")
		}
	}
	queue := func(c *Conn, n int, args ...string) {
		c.Do("MULTI")
		for range n {
			c.Do(args...)
		}
	}
	for name, ask := range map[string]func(*testing.T, *Conn){
		"setrange": func(t *testing.T, c *Conn) {
			expectError(t, c.Do("SETRANGE", "a", "536000000", "x"), "OOM ")
			expect(t, c.Do("SETRANGE", "a", "999999", "x"), int64(1e6))
			expectError(t, c.Do("EVAL", "return redis.call('SETRANGE', 'a', 536000000, 'x')", "0"), "OOM ")
		},
		"script load": func(t *testing.T, c *Conn) {
			for i := range int64(250) {
				sha := c.Do("SCRIPT", "LOAD", fmt.Sprintf("return tonumber(%d) --%s", i, megabyte))
				expect(t, c.Do("EVALSHA", fmt.Sprintf("%s", sha), "0"), i)
			}
			if n, _ := strconv.Atoi(infoField(c.Do("INFO", "memory"), "used_memory_scripts")); n < 30<<20 || n > 48<<20 {
				t.Errorf("INFO counts %d bytes of scripts", n)
			}
		},
		"compiling": func(t *testing.T, c *Conn) {
			expectError(t, c.Do("SCRIPT", "LOAD", strings.Repeat("a()", 340_000)), "ERR Error compiling script")
		},
		"concat":    stopped("while true do s = s .. s end"),
		"tables":    stopped("while true do t = {t} end"),
		"arguments": stopped("redis.call('RPUSH', 'l', unpack(t))"),
		"publish":   stopped("for i = 1, 2000 do redis.call('PUBLISH', 'c', s) end"),
		"multi": func(t *testing.T, c *Conn) {
			queue(c, 200, "SET", "k", megabyte)
			expectError(t, c.Do("EXEC"), "EXECABORT ")
		},
		"connection replies in multi": func(t *testing.T, c *Conn) {
			expect(t, c.Do("HELLO", "3") != nil, true)
			c.Do("SUBSCRIBE", megabyte)
			queue(c, 1000, "PUBSUB", "CHANNELS")
			expectError(t, c.Do("EXEC"), "EXECABORT ")
		},
		"store replies in multi": func(t *testing.T, c *Conn) {
			for i := range 250 {
				c.Do("SET", fmt.Sprintf("%04000d", i), "1")
			}
			megabytes := 300
			if harness.Race() {
				megabytes = 30 // there is no cap to reach, and copying is ten times as slow
			}
			queue(c, megabytes, "KEYS", "*")
			c.Raw(command("EXEC"))
			c.Closed()
		},
		"savepoints": func(t *testing.T, c *Conn) {
			c.Do("SET", "k", megabyte)
			queue(c, 600, "EVAL", "return redis.call('EXPIRE', 'k', 1000)", "0")
			expect(t, c.Do("EXEC"), slices.Repeat(ints(1), 600))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := startCapped(t)
			ask(t, s.Dial())
			expect(t, s.Dial().Do("INCR", "alive"), int64(1))
		})
	}
}
