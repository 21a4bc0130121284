// Package served tests httplimit through its exported API, with a real server. In that package's folder, these tests
// would put the server's dependencies into the go.sum of every user.
package served

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"go.uber.org/goleak"

	"github.com/stint-dev/stint/client"
	. "github.com/stint-dev/stint/client/httplimit"
	"github.com/stint-dev/stint/server/embedded"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// policies are those of all tests. None refills while a test runs.
var policies = map[string]string{
	"one": "1 1/h", "ten": "10 1/h", "trial": "1 1/h SHADOW", "log": "sliding-log 1 1h", "running": "concurrency 1 30s",
	"plans": "sliding-log 1 1h TIER pro 3", "credits": "calendar-window 0 lifetime", "exact": "fixed-window 10 365d",
	"prepaid": "calendar-window 0 month",
	"metered": "calendar-window 1 month HISTORY 1 TIER pro 2 SOFT TIER all UNLIMITED",
}

// alone is a client without a server.
func alone(t *testing.T) *client.Client {
	return newClient(t, client.Options{Mode: client.Local, Policies: policies})
}

func newClient(t *testing.T, o client.Options) *client.Client {
	c, err := client.New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// serve runs a server until the test ends, and returns its address.
func serve(t *testing.T) string {
	s, err := embedded.Start(t.Context(), embedded.Config{
		Addrs: []string{"127.0.0.1:0"}, Durability: embedded.DurabilityNone, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
	})
	admin := redis.NewClient(&redis.Options{Addr: "127.0.0.1:0", Dialer: s.Dial})
	defer admin.Close()
	for name, text := range policies {
		args := []any{"POLICY", "SET", name}
		for word := range strings.FieldsSeq(text) {
			args = append(args, word)
		}
		if err := admin.Do(t.Context(), args...).Err(); err != nil {
			t.Fatal(err)
		}
	}
	return s.Addrs().Redis[0].String()
}

// everywhere runs a test with both clients.
func everywhere(t *testing.T, test func(*testing.T, *client.Client)) {
	t.Run("served", func(t *testing.T) {
		test(t, newClient(t, client.Options{Addrs: []string{serve(t)}, Timeout: 30 * time.Second}))
	})
	t.Run("alone", func(t *testing.T) { test(t, alone(t)) })
}

func sameKey(*http.Request) string { return "k" }

// respond is a handler that responds with a status.
func respond(status int) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })
}

// send sends a request to a handler, with header fields as names and values in turn.
func send(h http.Handler, target string, fields ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest("GET", target, nil)
	for i := 0; i < len(fields); i += 2 {
		r.Header.Add(fields[i], fields[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

var almostAnHour = regexp.MustCompile(`35\d\d`)

// field is a header field as it would be on a machine that never pauses.
func field(w *httptest.ResponseRecorder, name string) string {
	return almostAnHour.ReplaceAllString(w.Header().Get(name), "3600")
}

var window = regexp.MustCompile(`;w=\d+`)

// quotas is the field RateLimit-Policy without the windows, which only a server gives for a named policy.
func quotas(w *httptest.ResponseRecorder) string {
	return window.ReplaceAllString(w.Header().Get("RateLimit-Policy"), "")
}

func wantStatus(t *testing.T, w *httptest.ResponseRecorder, want int) {
	t.Helper()
	if w.Code != want {
		t.Errorf("the status is %d, want %d; %v %s", w.Code, want, w.Header(), w.Body)
	}
}

func TestRefusal(t *testing.T) {
	everywhere(t, func(t *testing.T, c *client.Client) {
		h := New(c, "one", PlainHeader("X-Api-Key"))(respond(http.StatusNoContent))
		w := send(h, "/", "X-Api-Key", "alice")
		wantStatus(t, w, http.StatusNoContent)
		if got := field(w, "RateLimit"); got != `"one";r=0;t=3600` {
			t.Errorf("RateLimit is %s", got)
		}
		if len(w.Header()) != 2 {
			t.Errorf("an allowed request has the header %v, want RateLimit and RateLimit-Policy", w.Header())
		}
		w = send(h, "/", "X-Api-Key", "alice")
		wantStatus(t, w, http.StatusTooManyRequests)
		for name, want := range map[string]string{
			"Retry-After": "3600", "Cache-Control": "no-store", "Content-Type": "application/problem+json",
		} {
			if got := field(w, name); got != want {
				t.Errorf("%s is %q, want %q", name, got, want)
			}
		}
		if got := quotas(w); got != `"one";q=1` {
			t.Errorf("RateLimit-Policy is %s", got)
		}
		var problem struct{ Detail string }
		if err := json.Unmarshal(w.Body.Bytes(), &problem); err != nil || problem.Detail != "You have reached your limit. Try again in 60 minutes." {
			t.Errorf("the problem is %s, %v", w.Body, err)
		}
		wantStatus(t, send(h, "/", "X-Api-Key", "bob"), http.StatusNoContent)
	})
}

func TestSeveralPolicies(t *testing.T) {
	everywhere(t, func(t *testing.T, c *client.Client) {
		whole := func(*http.Request) string { return "everybody" }
		h := New(c, "ten", whole, And("one", PlainHeader("X-Api-Key")), And("trial", whole))(respond(http.StatusNoContent))
		wantStatus(t, send(h, "/", "X-Api-Key", "alice"), http.StatusNoContent)
		for range 3 {
			w := send(h, "/", "X-Api-Key", "alice")
			wantStatus(t, w, http.StatusTooManyRequests)
			// What one limit refuses is not taken from the others, and the one that refuses comes first.
			if got := field(w, "RateLimit"); !strings.HasPrefix(got, `"one";r=0;t=3600, `) || !strings.Contains(got, `"ten";r=9;`) {
				t.Errorf("RateLimit is %s", got)
			}
		}
		wantStatus(t, send(h, "/", "X-Api-Key", "bob"), http.StatusNoContent)
	})
}

func TestCostAndSkip(t *testing.T) {
	everywhere(t, func(t *testing.T, c *client.Client) {
		cost := func(r *http.Request) int64 { return int64(len(r.URL.Path)) }
		skip := func(r *http.Request) bool { return r.URL.Path == "/healthz" }
		h := New(c, "ten", Address(), Cost(cost), Skip(skip), Fields(XRateLimit))(respond(http.StatusNoContent))
		for _, test := range []struct{ path, left string }{{"/12345678", "1"}, {"/healthz", ""}, {"/", "0"}} {
			w := send(h, test.path)
			wantStatus(t, w, http.StatusNoContent)
			if got := w.Header().Get("X-RateLimit-Remaining"); got != test.left {
				t.Errorf("%s: %q are left, want %q", test.path, got, test.left)
			}
		}
		w := send(h, "/1234567890")
		wantStatus(t, w, http.StatusTooManyRequests)
		if after, ok := w.Header()["Retry-After"]; ok {
			t.Errorf("the request can never pass, but Retry-After is %v", after)
		}
		wantStatus(t, send(h, "/healthz"), http.StatusNoContent)
	})
}

func TestRefund(t *testing.T) {
	everywhere(t, func(t *testing.T, c *client.Client) {
		status := http.StatusNotFound
		limited := New(c, "ten", Address(), And("log", Address()), Refund(func(status int) bool { return status == http.StatusNotFound }))
		s := httptest.NewServer(limited(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusEarlyHints) // is not the response yet
			w.WriteHeader(status)
		})))
		defer s.Close()
		get := func(want int) {
			t.Helper()
			response, err := s.Client().Get(s.URL)
			if err != nil {
				t.Fatal(err)
			}
			_ = response.Body.Close()
			if response.StatusCode != want {
				t.Fatalf("the status is %d, want %d; %v", response.StatusCode, want, response.Header)
			}
		}
		for range 20 {
			get(http.StatusNotFound)
		}
		status = http.StatusOK
		get(http.StatusOK)
		get(http.StatusTooManyRequests)
	})
}

// Units that have refilled while the handler ran are not given back a second time.
func TestLateRefund(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := alone(t)
		other := New(c, "token-bucket:1:1/m", Address())(respond(http.StatusOK))
		slow := New(c, "token-bucket:1:1/m", Address(), Refund(func(int) bool { return true }))(
			http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
				time.Sleep(time.Minute)
				wantStatus(t, send(other, "/"), http.StatusOK)
			}))
		wantStatus(t, send(slow, "/"), http.StatusOK)
		wantStatus(t, send(other, "/"), http.StatusTooManyRequests)
	})
}

// What a handler can do with its ResponseWriter it can do under the middleware too, also where that looks at the status.
func TestResponseWriter(t *testing.T) {
	for name, options := range map[string][]Option{"plain": nil, "with Refund": {Refund(func(int) bool { return true })}} {
		t.Run(name, func(t *testing.T) {
			var h http.Handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				if _, ok := w.(http.Flusher); !ok {
					t.Error("it is no http.Flusher")
				}
				if _, ok := w.(io.ReaderFrom); !ok {
					t.Error("it is no io.ReaderFrom")
				}
				control := http.NewResponseController(w)
				if err := errors.Join(control.SetReadDeadline(time.Time{}), control.SetWriteDeadline(time.Time{}), control.EnableFullDuplex(), control.Flush()); err != nil {
					t.Error(err)
				}
				hijacker, ok := w.(http.Hijacker)
				if !ok {
					t.Error("it is no http.Hijacker")
					return
				}
				conn, _, err := hijacker.Hijack()
				if err != nil {
					t.Error(err)
					return
				}
				_ = conn.Close()
			})
			s := httptest.NewServer(New(alone(t), "ten", Address(), options...)(h))
			defer s.Close()
			if response, err := s.Client().Get(s.URL); err == nil {
				_ = response.Body.Close()
			}
		})
	}
}

// A place is free as soon as the handler ends, also if it panics.
func TestRunning(t *testing.T) {
	everywhere(t, func(t *testing.T, c *client.Client) {
		for name, limited := range map[string]func(http.Handler) http.Handler{
			"by itself": New(c, "running", Address()),
			"beside":    New(c, "ten", Address(), AndRunning("running", PlainCookie("sid"))),
		} {
			inner := http.StatusOK
			var h http.Handler
			h = limited(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/outer" {
					inner = send(h, "/inner").Code
				}
				if r.URL.Path != "/inner" {
					panic(http.ErrAbortHandler)
				}
			}))
			for range 2 {
				func() {
					defer func() {
						if got := recover(); got != http.ErrAbortHandler {
							t.Errorf("%s: the panic of the handler became %v", name, got)
						}
					}()
					send(h, "/outer")
				}()
				if inner != http.StatusTooManyRequests {
					t.Errorf("%s: a second request at a time gets status %d", name, inner)
				}
			}
			wantStatus(t, send(h, "/inner"), http.StatusOK)
		}
		w := send(New(c, "one", Address(), AndRunning("running", Address()))(respond(http.StatusOK)), "/")
		if got := quotas(w); got != `"one";q=1, "running";q=1;qu="concurrent-requests"` {
			t.Errorf("RateLimit-Policy is %s", got)
		}
	})
}

// A request that runs for longer than the policy's time to live keeps its place.
func TestRunningForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limited := New(alone(t), "running", Address())
		h := limited(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(5 * time.Minute)
			wantStatus(t, send(limited(respond(http.StatusOK)), "/"), http.StatusTooManyRequests)
		}))
		// The context is that of a caller who has gone.
		ctx, leave := context.WithCancel(t.Context())
		go h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "/", nil))
		synctest.Wait()
		leave()
		time.Sleep(6 * time.Minute)
		wantStatus(t, send(h, "/"), http.StatusOK)
	})
}

// An older lease outlasts the policy's TTL, as after the TTL was lowered.
func TestRunningBesideALongerLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, client.Options{Mode: client.Local, Policies: map[string]string{"pair": "concurrency 2 30s"}})
		older, err := c.Limit(t.Context(), "pair", "k")
		if err != nil {
			t.Fatal(err)
		}
		renewed, err := c.Renew(t.Context(), "pair:k", older.Lease, 10*time.Minute)
		if err != nil || !renewed {
			t.Fatalf("Renew = %v, %v", renewed, err)
		}
		limited := New(c, "pair", sameKey)
		h := limited(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			time.Sleep(time.Minute)
			wantStatus(t, send(limited(respond(http.StatusOK)), "/"), http.StatusTooManyRequests)
		}))
		wantStatus(t, send(h, "/"), http.StatusOK)
	})
}

// A leaky bucket has requests wait for their turn.
func TestDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := New(alone(t), "leaky-bucket:3:1/s", Address())(respond(http.StatusNoContent))
		began := time.Now()
		results := make(chan int, 4)
		for range 4 {
			go func() { results <- send(h, "/").Code }()
			synctest.Wait()
		}
		for i, want := range []int{http.StatusNoContent, http.StatusTooManyRequests, http.StatusNoContent, http.StatusNoContent} {
			got, at := <-results, time.Since(began)
			if wantAt := time.Duration(max(0, i-1)) * time.Second; got != want || at != wantAt {
				t.Errorf("response %d has status %d after %v, want %d after %v", i, got, at, want, wantAt)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second/2)
		defer cancel()
		began = time.Now()
		h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "/", nil))
		if took := time.Since(began); took != time.Second/2 {
			t.Errorf("a caller who gives up after half a second is held for %v", took)
		}
	})
}

// Without a decision nobody gets 429.
func TestFailureModes(t *testing.T) {
	for mode, want := range map[client.Mode]int{client.Error: 503, client.Open: 204, client.Closed: 503} {
		t.Run(mode.String(), func(t *testing.T) {
			c := newClient(t, client.Options{Addrs: []string{"unix:/nowhere"}, Mode: mode, Retry: -1})
			var seen *Decision
			var why error
			observe := func(_ *http.Request, d *Decision, err error) { seen, why = d, err }
			for _, limited := range []func(http.Handler) http.Handler{
				New(c, "one", Address(), Observe(observe), Refund(func(int) bool { return true })),
				New(c, "one", Address(), Observe(observe), AndRunning("running", Address())),
			} {
				w := send(limited(respond(http.StatusNoContent)), "/")
				wantStatus(t, w, want)
				if (w.Header().Get("Retry-After") == "1") != (want == 503) || w.Header().Get("RateLimit") != "" {
					t.Errorf("the header is %v", w.Header())
				}
				if mode == client.Error {
					if !errors.Is(why, client.ErrUnavailable) {
						t.Errorf("observed: %v", why)
					}
				} else if why != nil || seen.Mode() != mode.String() {
					t.Errorf("observed: %+v, %v", seen, why)
				}
			}
		})
	}
}

// A policy that is deleted by mistake is a failure like others, and a request that is wrong does not profit from it.
func TestErrors(t *testing.T) {
	addr := serve(t)
	for mode, want := range map[client.Mode]int{client.Error: 503, client.Open: 204, client.Closed: 503, client.Local: 204} {
		c := newClient(t, client.Options{Addrs: []string{addr}, Timeout: 30 * time.Second, Mode: mode})
		var why error
		observe := Observe(func(_ *http.Request, _ *Decision, err error) { why = err })
		wantStatus(t, send(New(c, "nobody", Address(), observe)(respond(http.StatusNoContent)), "/"), want)
		if !errors.Is(why, client.ErrUnknownPolicy) {
			t.Errorf("observed: %v", why)
		}
		cost := Cost(func(*http.Request) int64 { return -1 })
		wantStatus(t, send(New(c, "ten", Address(), observe, cost)(respond(http.StatusNoContent)), "/"), http.StatusServiceUnavailable)
		if why == nil {
			t.Error("a negative cost is no error")
		}
	}
}

func TestRefuse(t *testing.T) {
	h := New(alone(t), "one", Address(), Refuse(func(w http.ResponseWriter, _ *http.Request, d *Decision) {
		w.Header().Set("Content-Type", "text/plain")
		w.WriteHeader(d.Status())
		_, _ = io.WriteString(w, "slow down")
	}))(respond(http.StatusNoContent))
	send(h, "/")
	w := send(h, "/")
	wantStatus(t, w, http.StatusTooManyRequests)
	if w.Body.String() != "slow down" || field(w, "Retry-After") != "3600" {
		t.Errorf("%v %s", w.Header(), w.Body)
	}
}
