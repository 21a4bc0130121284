//go:build integration && unix

package e2e

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// status is what stint status --json writes, as far as the tests look at it.
type status struct {
	Addr     string
	State    string
	Problems []struct{ Name, Text string }
	Rate     *struct{ Seconds, Allowed, Refused, Commands float64 }
	Info     map[string]string
}

// statusOf runs stint status --json and compares its exit code.
func statusOf(t *testing.T, code int, args ...string) (s status) {
	t.Helper()
	got, stdout, stderr := tool(t, slices.Concat([]string{"status", "--json"}, args)...)
	if err := json.Unmarshal([]byte(stdout), &s); err != nil || got != code || stderr != "" {
		t.Fatalf("%q: exit code %d, want %d; %v, stderr %q, stdout\n%s", args, got, code, err, stderr, stdout)
	}
	return s
}

func (s status) problem(t *testing.T, name, text string) {
	t.Helper()
	if len(s.Problems) != 1 || s.Problems[0].Name != name || !strings.Contains(s.Problems[0].Text, text) {
		t.Errorf("the problems are %v, want one of %s with %q", s.Problems, name, text)
	}
}

func TestStatusOfAHealthyServer(t *testing.T) {
	t.Parallel()
	s := start(t)
	c := s.Dial()
	for range 3 {
		c.Do("THROTTLE", "k", "2", "1/h")
	}
	expect(t, c.Do("SELECT", "3"), "OK")
	c.Do("THROTTLE", "k", "2", "1/h")
	got := statusOf(t, 0, "--addr", s.Addr)
	if got.State != "healthy" || len(got.Problems) != 0 || got.Addr != s.Addr || got.Rate != nil ||
		got.Info["connected_clients"] != "2" || got.Info["decisions_allowed"] != "3" || got.Info["decisions_refused"] != "1" || got.Info["stint_version"] == "" {
		t.Errorf("got %+v", got)
	}
	code, text, stderr := tool(t, "status", "--addr", s.Addr)
	for _, want := range []string{": healthy\n", "\nclients     2 of at most 10000\n", "\nkeys        2: db0 1, db3 1\n", "\ndurability  interval, every 1s; ", "\ndecisions   3 allowed, 1 denied since the start\n"} {
		if code != 0 || stderr != "" || !strings.Contains(text, want) {
			t.Errorf("exit code %d, stderr %q, want %q in\n%s", code, stderr, want, text)
		}
	}
	// Without flags it finds the server that the variables describe.
	env := []string{"STINT_ADDR=" + s.Addr + ",unix:/none", "STINT_MAX_CLIENTS=x", "STINT_TLS_CA=/none", "STINT_TIMEOUT=1m"}
	if code, text, stderr := harness.Run(t, harness.Command{Args: []string{"status"}, Env: env}); code != 0 || !strings.Contains(text, ": healthy\n") {
		t.Errorf("exit code %d\n%s%s", code, text, stderr)
	}
}

func TestStatusOfAServerWithAProblem(t *testing.T) {
	t.Parallel()
	s := start(t, "--max-clients", "10")
	var all []*Conn
	for range 9 {
		c := s.Dial()
		expect(t, c.Do("PING"), "PONG")
		all = append(all, c)
	}
	// A tool has exited before the server has seen its connection close.
	left := func() {
		testnet.Eventually(t, "the tool's place is free", func() bool { return infoField(all[0].Do("INFO", "clients"), "connected_clients") == "9" })
	}
	statusOf(t, 1, "--addr", s.Addr).problem(t, "clients", "10 of 10 clients")
	left()
	code, text, _ := tool(t, "status", "--addr", s.Addr)
	if lines := strings.Split(text, "\n"); code != 1 || !strings.HasSuffix(lines[0], ": problem") || !strings.HasPrefix(lines[1], "PROBLEM     Nearly all connections are in use: 10 of 10 clients") {
		t.Errorf("exit code %d,\n%s", code, text)
	}
	left()
	statusOf(t, 0, "--addr", s.Addr, "--alive").problem(t, "clients", "10 of 10 clients")
	left()
	one := s.Dial()
	testnet.Eventually(t, "all places are taken", func() bool { return infoField(all[0].Do("INFO", "clients"), "connected_clients") == "10" })
	statusOf(t, 1, "--addr", s.Addr).problem(t, "refused", "ERR max number of clients reached")
	one.Close()

	s = start(t, "--requirepass", "secret")
	statusOf(t, 1, "--addr", s.Addr).problem(t, "refused", "NOAUTH")
	statusOf(t, 1, "--addr", s.Addr, "--requirepass", "wrong").problem(t, "refused", "the server does not accept the password")
	path := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(path, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	statusOf(t, 0, "--addr", s.Addr, "--password-file", path)
	statusOf(t, 0, "--addr", s.Addr, "--requirepass-file", path)
	config := filepath.Join(t.TempDir(), "s.yaml")
	if err := os.WriteFile(config, fmt.Appendf(nil, "addr: [%q, 'unix:/x']\nrequirepass-file: %q\nmax-clients: 7\n", s.Addr, path), 0o600); err != nil {
		t.Fatal(err)
	}
	statusOf(t, 0, "--config", config)
	if code, stdout, stderr := tool(t, "status", "--addr", s.Addr, "--password-file", "/none"); code != 2 || stdout != "" || !strings.Contains(stderr, "--password-file: the password cannot be read") {
		t.Errorf("exit code %d, %q", code, stderr)
	}

	s = start(t, "--max-memory", "4MiB", "--durability", "none")
	c := s.Dial()
	for i := 0; ; i++ {
		reply := c.Do("THROTTLE", fmt.Sprintf("%0200d", i), "10", "1/h")
		if e, ok := reply.(Error); ok {
			if !strings.HasPrefix(string(e), "OOM") {
				t.Fatal(e)
			}
			break
		}
	}
	statusOf(t, 1, "--addr", s.Addr).problem(t, "memory", "of 4.0 MiB are used")

	a := newAuthority(t)
	cert, key := a.Issue("server", time.Now().Add(5*24*time.Hour), "stint.test")
	s = start(t, "--addr", "127.0.0.1:0", "--addr", "tls:127.0.0.1:0", "--tls-cert", cert, "--tls-key", key)
	statusOf(t, 1, "--addr", s.Addr).problem(t, "certificate", "The TLS certificate expires soon: it expires on ")
}

// TestStatusSaysThatFlushesFail lets a limit on the size of files stand in for a
// full disk.
func TestStatusSaysThatFlushesFail(t *testing.T) {
	t.Parallel()
	s := launchBy(t, []string{"sh", "-c", `ulimit -f 300 && exec "$0" "$@"`}, "--interval", "50ms")
	s.awaitListening()
	c := s.Dial()
	n := 0
	testnet.Eventually(t, "a flush fails", func() bool {
		for range 1000 {
			c.Do("THROTTLE", fmt.Sprintf("%0100d", n), "10", "1/h")
			n++
		}
		return infoField(c.Do("INFO", "persistence"), "flush_failing") != "0"
	})
	statusOf(t, 1, "--addr", s.Addr).problem(t, "flush", "The state cannot be written")
}

func TestStatusOverTLSAndSockets(t *testing.T) {
	t.Parallel()
	a, clients := newAuthority(t), newAuthority(t)
	socket := testnet.SocketPath(t)
	s, addr := startTLS(t, a, "--tls-ca", clients.File, "--addr", "unix:"+socket)
	cert, key := clients.Issue("status", time.Now().Add(time.Hour), "status")
	shown := []string{"--cert", cert, "--key", key}
	statusOf(t, 0, "--addr", "unix:"+socket)
	statusOf(t, 0, slices.Concat([]string{"--addr", "tls:" + addr, "--cacert", a.File}, shown)...)
	statusOf(t, 0, slices.Concat([]string{"--addr", "tls:" + addr, "--cacert", a.File, "--sni", "stint.test"}, shown)...)
	statusOf(t, 0, slices.Concat([]string{"--addr", "tls:" + addr, "--insecure"}, shown)...)
	_, port, _ := net.SplitHostPort(s.Addr)
	statusOf(t, 0, "--addr", "0.0.0.0:"+port)
	for _, x := range []struct {
		args []string
		want string
	}{
		{slices.Concat([]string{"--addr", "tls:" + addr, "--cacert", clients.File}, shown), "certificate signed by unknown authority"},
		{slices.Concat([]string{"--addr", "tls:" + addr, "--cacert", a.File, "--sni", "other.test"}, shown), "other.test"},
		{[]string{"--addr", "tls:" + addr, "--cacert", a.File}, "certificate required"},
		{[]string{"--addr", "tls:" + s.Addr}, "the server does not speak TLS"},
	} {
		statusOf(t, 2, x.args...).problem(t, "unreachable", x.want)
	}
	statusOf(t, 1, "--addr", addr).problem(t, "refused", "this port speaks TLS")
}

func TestStatusOfNobody(t *testing.T) {
	t.Parallel()
	addr := testnet.Addr(t)
	statusOf(t, 2, "--addr", addr, "--alive")
	got := statusOf(t, 2, "--addr", addr)
	got.problem(t, "unreachable", "connection refused")
	if got.State != "unreachable" {
		t.Errorf("the state is %s", got.State)
	}
	if code, text, _ := tool(t, "status", "--addr", addr); code != 2 || !strings.HasPrefix(text, "stint at "+addr+": unreachable\nPROBLEM     ") {
		t.Errorf("exit code %d,\n%s", code, text)
	}

	// One that takes connections and says nothing; one that speaks HTTP; one
	// that resets the connection; one that never ends.
	for _, x := range []struct {
		answer, want string
		hold         bool
	}{
		{"", "no reply in time", true},
		{"HTTP/1.1 400 Bad Request\r\n\r\n", "does not speak the Redis protocol: this may be --http-addr or --admin-addr; clients use --addr", false},
		{"", "the connection was closed without a reply", false},
		{"$99999999999\r\n", "does not speak the Redis protocol", false},
		{"$100\r\nshort", "the connection was closed without a reply", false},
		{strings.Repeat("x", 100_000), "does not speak the Redis protocol", false},
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		go func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				_ = c.SetDeadline(time.Now().Add(ioTimeout))
				_, _ = c.Read(make([]byte, 64))
				_, _ = c.Write([]byte(x.answer))
				if x.hold {
					_, _ = c.Read(make([]byte, 64))
				} else if x.answer == "" {
					_ = c.(*net.TCPConn).SetLinger(0)
				}
				_ = c.Close()
			}
		}()
		addr, timeout := l.Addr().String(), "1m"
		if x.hold {
			timeout = "300ms"
		}
		statusOf(t, 2, "--addr", addr, "--timeout", timeout).problem(t, "unreachable", x.want)
		if code, _, stderr := tool(t, "call", "--addr", addr, "--timeout", timeout, "PING"); code != 1 || !strings.HasPrefix(stderr, "stint: "+addr+": ") || !strings.Contains(stderr, x.want) {
			t.Errorf("call: exit code %d, %s; want %q", code, stderr, x.want)
		}
	}
	for args, want := range map[string]string{
		"--addr x": `--addr: "x" is not an address`, "--addr 127.0.0.1:0": "port 0", "--timeout 0": "--timeout: ", "--for 2h": "--for: ",
		"--cert x": "--cert and --key must be given together", "--cacert /none": "--cacert: the file cannot be read", "--requirepass a --requirepass-file b": "give one of them",
	} {
		if code, stdout, stderr := tool(t, slices.Concat([]string{"status"}, strings.Fields(args))...); code != 2 || stdout != "" || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d, %q, want %q", args, code, stderr, want)
		}
	}
}
