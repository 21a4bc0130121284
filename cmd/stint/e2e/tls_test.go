//go:build unix

package e2e

import (
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gomodule/redigo/redis"
	goredis "github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

var listeningTLS = regexp.MustCompile(`msg=listening addr=tls:(\S+)`)

// startTLS runs a server with a TLS listener beside the plain one, and returns
// the former's address too.
func startTLS(t *testing.T, a *authority, args ...string) (*Server, string) {
	t.Helper()
	s := start(t, slices.Concat([]string{"--addr", "127.0.0.1:0", "--addr", "tls:127.0.0.1:0"}, a.serverFlags(), args)...)
	return s, s.TLSAddr()
}

// TLSAddr waits for the address of the first TLS listener.
func (s *Server) TLSAddr() (addr string) {
	s.t.Helper()
	testnet.Eventually(s.t, "the server listens with TLS", func() bool {
		if m := listeningTLS.FindStringSubmatch(s.Log()); m != nil {
			addr = m[1]
		}
		return addr != ""
	})
	return addr
}

func TestTLSAndPlainSideBySide(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	s, addr := startTLS(t, a)
	plain := s.Dial()
	for _, proto := range []int{2, 3} {
		c := goredis.NewClient(&goredis.Options{Addr: addr, Protocol: proto, TLSConfig: a.Client(nil), MaxRetries: -1})
		defer c.Close()
		if err := c.FlushAll(t.Context()).Err(); err != nil {
			t.Fatal(err)
		}
		scenario(t, func(args ...any) (any, error) { return c.Do(t.Context(), args...).Result() })
		key := fmt.Sprint("k", proto)
		reply, err := c.Do(t.Context(), "THROTTLE", key, 10, "1/h").Int64Slice()
		if err != nil || reply[2] != 9 {
			t.Fatalf("RESP%d over TLS: %v, %v", proto, reply, err)
		}
		if got := plain.Do("THROTTLE", key, "10", "1/h").([]any); got[2] != int64(8) {
			t.Errorf("the same key without TLS: %v, want 8 left", got)
		}
		pipe := c.Pipeline()
		for range 2000 {
			pipe.Do(t.Context(), "ECHO", strings.Repeat("x", 1000))
		}
		if _, err := pipe.Exec(t.Context()); err != nil {
			t.Errorf("RESP%d: a pipeline: %v", proto, err)
		}
	}
	rc, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}, TLSConfig: a.Client(nil), ForceSingleClient: true})
	if err != nil {
		t.Fatal(err)
	}
	defer rc.Close()
	expect(t, plain.Do("FLUSHALL"), "OK")
	scenario(t, func(args ...any) (any, error) {
		words := make([]string, len(args))
		for i, arg := range args {
			words[i] = fmt.Sprint(arg)
		}
		return rc.Do(t.Context(), rc.B().Arbitrary(words...).Build()).ToAny()
	})
	rg, err := redis.DialContext(t.Context(), "tcp", addr, redis.DialUseTLS(true), redis.DialTLSConfig(a.Client(nil)), redis.DialReadTimeout(ioTimeout))
	if err != nil {
		t.Fatal(err)
	}
	defer rg.Close()
	expect(t, plain.Do("FLUSHALL"), "OK")
	scenario(t, func(args ...any) (any, error) { return rg.Do(fmt.Sprint(args[0]), args[1:]...) })
	info := plain.Do("INFO", "tls")
	if infoField(info, "tls_enabled") != "1" || infoField(info, "tls_client_certificates") != "0" || infoField(info, "tls_handshakes_failed") != "0" {
		t.Errorf("INFO tls is %q", info)
	}
	config := fmt.Sprint(plain.Do("CONFIG", "GET", "tls-*"))
	_, port, _ := net.SplitHostPort(addr)
	for _, want := range []string{"tls-port " + port, "tls-cert-file /", "tls-key-file /", "tls-auth-clients no"} {
		if !strings.Contains(config, want) {
			t.Errorf("CONFIG GET tls-* gives %s, want %q in it", config, want)
		}
	}
	s.Stop()
}
