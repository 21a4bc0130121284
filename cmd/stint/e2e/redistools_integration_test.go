//go:build integration && unix

package e2e

import (
	"context"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// TestRedisTools runs redis-cli and redis-benchmark.
func TestRedisTools(t *testing.T) {
	t.Parallel()
	harness.NeedProgram(t, "redis-cli")
	harness.NeedProgram(t, "redis-benchmark")
	s := start(t)
	host, port, _ := strings.Cut(s.Addr, ":")
	for _, x := range []struct {
		args []string
		want string
	}{
		{[]string{"redis-cli", "-h", host, "-p", port, "--no-raw", "THROTTLE", "user:42", "10", "100/h"}, "1) (integer) 1\n2) (integer) 10\n3) (integer) 9\n4) (integer) 0\n5) (integer) 36000\n"},
		{[]string{"redis-cli", "-3", "-h", host, "-p", port, "PING"}, "PONG\n"},
		{[]string{"redis-cli", "-h", host, "-p", port, "--scan"}, "user:42\n"},
		{[]string{"redis-benchmark", "-h", host, "-p", port, "-n", "20000", "-P", "16", "-r", "1000", "-q", "THROTTLE", "k:__rand_int__", "10", "20", "1"}, "requests per second"},
		{[]string{"redis-benchmark", "-3", "-h", host, "-p", port, "-n", "2000", "-q", "-t", "ping"}, "requests per second"},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		out, err := exec.CommandContext(ctx, x.args[0], x.args[1:]...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), x.want) || strings.Contains(string(out), "ERR ") {
			t.Errorf("%q: %v\n%s\nwant %q", x.args, err, out, x.want)
		}
	}
}

// TestOperatorUsesRedisCLI runs the commands as a person types them.
func TestOperatorUsesRedisCLI(t *testing.T) {
	t.Parallel()
	harness.NeedProgram(t, "redis-cli")
	s := start(t, "--slowlog-slower-than", "0")
	host, port, _ := strings.Cut(s.Addr, ":")
	for _, x := range []struct{ args, want string }{
		{"CLIENT LIST", " cmd=client|list "},
		{"-3 CLIENT INFO", " resp=3 "},
		{"CLIENT KILL TYPE normal", "0\n"},
		{"CLIENT KILL ID x", "ERR client-id should be greater than 0"},
		{"CLIENT HELP", "KILL <ip:port | filter value"},
		{"SLOWLOG GET 3", "CLIENT\nHELP\n"},
		{"-3 SLOWLOG LEN", "\n"},
		{"SLOWLOG RESET", "OK\n"},
		{"SLOWLOG HELP", "GET [count]"},
		{"LATENCY HELP", "LATEST"},
		{"INFO commandstats", "cmdstat_slowlog|reset:calls=1,"},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		out, err := exec.CommandContext(ctx, "redis-cli", append([]string{"-h", host, "-p", port}, strings.Fields(x.args)...)...).CombinedOutput()
		cancel()
		if err != nil || !strings.Contains(string(out), x.want) {
			t.Errorf("redis-cli %s: %v\n%s\nwant %q", x.args, err, out, x.want)
		}
	}
}

func TestRedisCliOverTLS(t *testing.T) {
	t.Parallel()
	harness.NeedProgram(t, "redis-cli")
	a, clients := newAuthority(t), newAuthority(t)
	_, addr := startTLS(t, a, "--tls-ca", clients.File)
	host, port, _ := net.SplitHostPort(addr)
	cert, key := clients.Issue("cli", time.Now().Add(time.Hour), "cli")
	out, err := exec.CommandContext(t.Context(), "redis-cli", "-h", host, "-p", port, "--tls", "--sni", "stint.test", "--cacert", a.File, "--cert", cert, "--key", key,
		"THROTTLE", "k", "10", "1/h").CombinedOutput()
	if err != nil && strings.Contains(string(out), "Unrecognized option") {
		t.Skip("needs a redis-cli that is built with TLS")
	}
	if err != nil || !strings.HasPrefix(string(out), "1\n10\n9\n0\n") {
		t.Errorf("redis-cli --tls: %v\n%s", err, out)
	}
}

// TestStatusOfARedis is not taken for a stint that is well.
func TestStatusOfARedis(t *testing.T) {
	harness.NeedProgram(t, "redis-server")
	socket := testnet.SocketPath(t)
	harness.Launch(t, harness.Command{Program: "redis-server", Args: []string{"--port", "0", "--unixsocket", socket, "--save", "", "--dir", t.TempDir()}})
	testnet.Eventually(t, "Redis listens", func() bool {
		c, err := net.Dial("unix", socket)
		if err == nil {
			c.Close()
		}
		return err == nil
	})
	statusOf(t, 1, "--addr", "unix:"+socket).problem(t, "other", "is not stint")
}
