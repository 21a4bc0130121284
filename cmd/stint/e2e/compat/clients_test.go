//go:build compat && unix

package compat

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"github.com/gomodule/redigo/redis"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// try sends commands, separated by "; ", on one connection. It returns the last reply as strings, int64s and
// []any, or the first error.
func (n *node) try(commands string) (reply any, err error) {
	c, err := redis.Dial("tcp", n.addr, redis.DialReadTimeout(testnet.Patience))
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return n.tryOn(c, commands)
}

// tryOn is try on an open connection.
func (n *node) tryOn(c redis.Conn, commands string) (reply any, err error) {
	for line := range strings.SplitSeq(commands, "; ") {
		words := strings.Fields(line)
		if reply, err = c.Do(words[0], redis.Args{}.AddFlat(words[1:])...); err != nil {
			return nil, fmt.Errorf("%s: %s: %w", n, line, err)
		}
	}
	return withStrings(reply), nil
}

func withStrings(reply any) any {
	switch r := reply.(type) {
	case []byte:
		return string(r)
	case []any:
		for i := range r {
			r[i] = withStrings(r[i])
		}
	}
	return reply
}

// do is try for commands that must succeed.
func (n *node) do(commands string) any {
	n.t.Helper()
	reply, err := n.try(commands)
	must(n.t, err)
	return reply
}

// expect wants the last of some commands to have a reply that contains a text.
func (n *node) expect(commands, want string) {
	n.t.Helper()
	if got := fmt.Sprint(n.do(commands)); !strings.Contains(got, want) {
		n.t.Errorf("%s: %s replies %s, want %s", n, commands, got, want)
	}
}

// awaitReply waits until a command has exactly that reply.
func (n *node) awaitReply(command, want string) {
	n.t.Helper()
	testnet.Eventually(n.t, fmt.Sprintf("%s replies %s to %s", n, want, command), func() bool {
		reply, err := n.try(command)
		return err == nil && fmt.Sprint(reply) == want
	})
}

// fails wants a command to get an error that contains a text.
func (n *node) fails(command, want string) {
	n.t.Helper()
	if got, err := n.try(command); !strings.Contains(fmt.Sprint(err), want) {
		n.t.Errorf("%s: %s replies %v, %v; want an error with %q", n, command, got, err, want)
	}
}

// pipeline sends inline commands in one write and returns the bytes of their replies.
func (n *node) pipeline(proto int, commands string) string {
	n.t.Helper()
	c, err := net.Dial("tcp", n.addr)
	must(n.t, err)
	defer c.Close()
	must(n.t, c.SetDeadline(time.Now().Add(testnet.Patience)))
	_, err = fmt.Fprintf(c, "HELLO %d\r\nPING\r\n%s\r\nQUIT\r\n", proto, strings.ReplaceAll(commands, "; ", "\r\n"))
	must(n.t, err)
	all, err := io.ReadAll(c)
	if err != nil {
		n.t.Fatalf("%s: %s: %v after %.600q", n, commands, err, all)
	}
	_, replies, _ := strings.Cut(string(all), "+PONG\r\n")
	return strings.TrimSuffix(replies, "+OK\r\n")
}

// has reports whether the running build has a command, a --flag of the server or a "subcommand --flag". All have "".
func (n *node) has(name string) bool {
	if strings.HasPrefix(name, "--") {
		return n.build.hasFlag(n.t, name)
	}
	if subcommand, flag, ok := strings.Cut(name, " "); ok {
		return slices.Contains(n.build.subcommands(n.t), subcommand) && slices.Contains(strings.Fields(n.build.helpOf(n.t, subcommand)), flag)
	}
	return name == "" || n.do("COMMAND INFO " + name).([]any)[0] != nil
}

var httpClient = &http.Client{Timeout: testnet.Patience, Transport: &http.Transport{DisableKeepAlives: true}}

// request sends a GET, or a POST if there is a body. header has names and values in turn.
func (n *node) request(url, body string, header ...string) (*http.Response, string) {
	n.t.Helper()
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	req, err := http.NewRequest(method, "http://"+url, strings.NewReader(body))
	must(n.t, err)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := httpClient.Do(req)
	must(n.t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	must(n.t, err)
	return resp, string(b)
}

// check returns the status of /check for a request under testdata/rules.yaml. The caller is an address, or
// else an API key.
func (n *node) check(path, caller string) int {
	n.t.Helper()
	header := "X-Api-Key"
	if net.ParseIP(caller) != nil {
		header = "X-Forwarded-For"
	}
	return n.checkWithHeader(path, header, caller)
}

func (n *node) checkWithHeader(path, header, value string) int {
	n.t.Helper()
	resp, _ := n.request(n.http+"/check", "", "X-Forwarded-Method", "GET", "X-Forwarded-Host", "example.com", "X-Forwarded-Uri", path, header, value)
	return resp.StatusCode
}

// envoy checks a descriptor under testdata/envoy.yaml and returns the status that Envoy would send.
func (n *node) envoy(key, value string) int {
	n.t.Helper()
	conn, err := grpc.NewClient(n.http, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(n.t, err)
	defer conn.Close()
	resp, err := rls.NewRateLimitServiceClient(conn).ShouldRateLimit(n.t.Context(), &rls.RateLimitRequest{
		Domain: "shop", Descriptors: []*common.RateLimitDescriptor{{Entries: []*common.RateLimitDescriptor_Entry{{Key: key, Value: value}}}},
	})
	must(n.t, err)
	if resp.OverallCode == rls.RateLimitResponse_OVER_LIMIT {
		return http.StatusTooManyRequests
	}
	return http.StatusOK
}
