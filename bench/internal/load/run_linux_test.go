package load

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"
)

// server answers every command with answer, and remembers the keys (second
// argument) it saw.
type server struct {
	addr     string
	answer   func(key string) string
	mu       sync.Mutex
	keys     map[string]int
	requests map[net.Conn]int
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func serve(t *testing.T, answer func(key string) string) *server {
	t.Helper()
	return serveOn(t, listen(t), answer)
}

func serveOn(t *testing.T, l net.Listener, answer func(key string) string) *server {
	s := &server{addr: l.Addr().String(), answer: answer, keys: map[string]int{}, requests: map[net.Conn]int{}}
	var all sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	all.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() {
				defer conn.Close()
				defer context.AfterFunc(ctx, func() { conn.Close() })()
				s.handle(conn)
			})
		}
	})
	t.Cleanup(func() {
		l.Close()
		cancel()
		all.Wait()
	})
	return s
}

func (s *server) handle(conn net.Conn) {
	in := bufio.NewReader(conn)
	for {
		var args []string
		var n, size int
		if _, err := fmt.Fscanf(in, "*%d\r\n", &n); err != nil {
			return
		}
		for range n {
			if _, err := fmt.Fscanf(in, "$%d\r\n", &size); err != nil {
				return
			}
			arg := make([]byte, size+2)
			if _, err := io.ReadFull(in, arg); err != nil {
				return
			}
			args = append(args, string(arg[:size]))
		}
		s.mu.Lock()
		s.keys[args[1]]++
		s.requests[conn]++
		s.mu.Unlock()
		if _, err := io.WriteString(conn, s.answer(args[1])); err != nil {
			return
		}
	}
}

func config(s *server) Config {
	return Config{Addr: s.addr, Command: "HIT k:#", Conns: 5, Pipeline: 3, Keys: 1000}
}

func TestEveryKeyIsAskedForOnceAndCounted(t *testing.T) {
	for _, depth := range []int{1, 3, 400} { // the last pipelines are cut
		s := serve(t, func(key string) string {
			if strings.HasSuffix(key, "0") { // every tenth
				return "*2\r\n:0\r\n:1\r\n"
			}
			return "*2\r\n:1\r\n:0\r\n"
		})
		c := config(s)
		c.Pipeline = depth
		r, err := Run(context.Background(), c)
		if err != nil {
			t.Fatal(err)
		}
		if r.Requests != 1000 || r.Refused != 100 || len(s.keys) != 1000 {
			t.Errorf("-P %d: %d requests, %d refused, %d keys", depth, r.Requests, r.Refused, len(s.keys))
		}
		if p50, p100 := r.Latency(50), r.Latency(100); p50 <= 0 || p50 > p100 || p100 > r.Elapsed {
			t.Errorf("-P %d: latencies %v to %v in a run of %v", depth, p50, p100, r.Elapsed)
		}
		if rate := r.Rate() * r.Elapsed.Seconds(); rate < 999.9 || rate > 1000.1 {
			t.Errorf("rate times time gives %v requests", rate)
		}
	}
}

func TestRunBoundedByTimeDrawsAllKeys(t *testing.T) {
	s := serve(t, func(string) string { return ":0\r\n" })
	c := config(s)
	c.Keys, c.Duration = 4, 20*time.Millisecond
	for range 100 { // one is enough unless the machine stands still
		r, err := Run(context.Background(), c)
		if err != nil || r.Requests == 0 || r.Requests%3 != 0 || r.Elapsed < c.Duration {
			t.Fatalf("%+v, %v", r, err)
		}
		if len(s.keys) >= 4 {
			break
		}
	}
	if len(s.keys) != 4 {
		t.Errorf("keys %v", s.keys)
	}
}

func TestReplyInPiecesAndPipelineLargerThanTheSocket(t *testing.T) {
	// The server reads nothing until it is told, so that the generator's
	// socket fills up, and sends each reply byte by byte.
	s := serve(t, func(string) string { return ":1\r\n" })
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.Close()
	go func() {
		conn, err := proxy.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		back, err := net.Dial("tcp", s.addr)
		if err != nil {
			return
		}
		defer back.Close()
		go func() { _, _ = io.Copy(back, conn) }()
		b := make([]byte, 7) // ends within a reply
		for {
			n, err := back.Read(b)
			if err != nil {
				return
			}
			if _, err := conn.Write(b[:n]); err != nil {
				return
			}
		}
	}()
	c := config(s)
	c.Addr, c.Conns, c.Pipeline, c.Keys = proxy.Addr().String(), 1, 2500, 5000
	c.Command += " " + strings.Repeat("x", 4000)
	r, err := Run(context.Background(), c)
	if err != nil || r.Requests != 5000 {
		t.Fatalf("%+v, %v", r, err)
	}
}

func TestRunFailsWithTheServersWords(t *testing.T) {
	for answer, want := range map[string]string{
		"-ERR unknown command\r\n":         "ERR unknown command",
		"hello\r\n":                        errInvalidReply.Error(),
		":1\r\n:1\r\n":                     errInvalidReply.Error(),
		"$65535\r\n" + pad(65535) + "\r\n": errTooLong.Error(),
	} {
		s := serve(t, func(string) string { return answer })
		c := config(s)
		c.Pipeline = 1
		_, err := Run(context.Background(), c)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: %v, want %q", answer, err, want)
		}
	}
	var failure *ServerError
	s := serve(t, func(string) string { return "-OOM full\r\n" })
	if _, err := Run(context.Background(), config(s)); !errors.As(err, &failure) || failure.Text != "OOM full" {
		t.Errorf("%v", err)
	}
}

func pad(n int) string { return string(bytes.Repeat([]byte{'x'}, n)) }

func TestRunEndsWhenItIsCancelled(t *testing.T) {
	s := serve(t, func(string) string { return "" })
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	if _, err := Run(ctx, config(s)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("cancelled: %v", err)
	}
	c := config(s)
	c.Addr = "127.0.0.1:1"
	if _, err := Run(context.Background(), c); err == nil || !strings.Contains(err.Error(), "connect to 127.0.0.1:1") {
		t.Errorf("nobody listens: %v", err)
	}
}

func TestTrailerEndsEachPipelineAndIsAwaited(t *testing.T) {
	s := serve(t, func(key string) string {
		if key == "bad" {
			return "-ERR no replicas\r\n"
		}
		return ":1\r\n"
	})
	c := config(s)
	c.Trailer = "WAIT 1 0"
	r, err := Run(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	s.mu.Lock()
	if r.Requests != 1000 || len(s.keys) != 1001 || s.keys["1"] != 334 {
		t.Errorf("%d requests, %d keys, %d trailers", r.Requests, len(s.keys)-1, s.keys["1"])
	}
	s.mu.Unlock()
	c.Trailer, c.Keys = "WAIT bad 0", 1
	if _, err := Run(t.Context(), c); !errors.As(err, new(*ServerError)) {
		t.Errorf("a trailer that fails: %v", err)
	}
}

func TestConnectionsAreSpreadOverTheNodes(t *testing.T) {
	allow := func(string) string { return ":1\r\n" }
	nodes := []*server{serve(t, allow), serve(t, allow), serve(t, allow)}
	c := config(nodes[0])
	c.Conns = 6
	c.MoreAddrs = []string{nodes[1].addr, nodes[2].addr}
	if _, err := Run(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	for i, node := range nodes {
		node.mu.Lock()
		if len(node.requests) != 2 {
			t.Errorf("node %d served %d connections, want 2", i, len(node.requests))
		}
		node.mu.Unlock()
	}
}
