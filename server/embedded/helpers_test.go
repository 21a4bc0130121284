package embedded

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"
	"go.uber.org/goleak"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/internal/logqueue"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// patience is longer than anything takes on a busy machine.
const patience = testnet.Patience

type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder

	queued sync.Once
	log    *slog.Logger
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

// String includes the lines that are still queued.
func (l *logBuffer) String() string {
	logqueue.Of(l.logger()).Flush(patience)
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func (l *logBuffer) logger() *slog.Logger {
	l.queued.Do(func() { l.log, _ = QueueLog(slog.NewTextHandler(l, nil)) })
	return l.log
}

func waitReady(t testing.TB, s *Server) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := s.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
}

func redisOf(t testing.TB, s *Server) *redis.Client {
	// Dial ignores the address, but go-redis would look its default one up in DNS.
	r := redis.NewClient(&redis.Options{Addr: "127.0.0.1:0", Dialer: s.Dial, ReadTimeout: patience, MaxRetries: -1})
	t.Cleanup(func() { r.Close() })
	return r
}

func do(t testing.TB, r *redis.Client, args ...any) string {
	t.Helper()
	reply, err := r.Do(t.Context(), args...).Result()
	if err != nil {
		t.Fatalf("%v: %v", args, err)
	}
	return fmt.Sprint(reply)
}

func start(t testing.TB, cfg Config) *Server {
	t.Helper()
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	cfg.DecisionTimeout = cmp.Or(cfg.DecisionTimeout, patience)
	if cfg.Dir == "" {
		cfg.Durability = cmp.Or(cfg.Durability, DurabilityNone)
	}
	s, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Shutdown(context.Background()) })
	return s
}

func clientOf(t testing.TB, o client.Options) *client.Client {
	t.Helper()
	if o.Direct == nil {
		o.Timeout = patience
	}
	c, err := client.New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// capacity is that of the buckets of take, which do not refill within a test.
const capacity, refill = 30_000, "1/d"

// take takes a token, and returns how many have been taken.
func take(t testing.TB, c *client.Client, key string) int64 {
	t.Helper()
	r, err := c.Throttle(t.Context(), key, capacity, refill)
	if err != nil || r.Reason != "ok" {
		t.Fatalf("%+v, %v", r, err)
	}
	return capacity - r.Remaining
}

func policiesWith(burst int) string {
	return fmt.Sprintf("policies:\n  api: {token-bucket: {capacity: %d, rate: 1/d}}\n", burst)
}

func get(h http.Handler, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost"+path, nil))
	return w
}

// httpClient makes each request on a new connection of that network.
func httpClient(n Network, secure *tls.Config) *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: n.Dial, TLSClientConfig: secure, DisableKeepAlives: true}}
}
