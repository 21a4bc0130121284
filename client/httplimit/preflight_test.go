package httplimit

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func preflight(h http.Handler, path string) *httptest.ResponseRecorder {
	return preflightIn(context.Background(), h, path)
}

func preflightIn(ctx context.Context, h http.Handler, path string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "OPTIONS", path, nil)
	r.Header = http.Header{"Origin": {"https://page.example"}, "Access-Control-Request-Method": {"POST"}}
	h.ServeHTTP(w, r)
	return w
}

// setting is a layer that sets a header field and passes the request on.
func setting(name, value string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(name, value)
		next.ServeHTTP(w, r)
	})
}

func allowing(next http.Handler) http.Handler {
	return setting("Access-Control-Allow-Methods", "POST", next)
}

func writing(body string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) })
}

func routing(pattern string, h http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle(pattern, h)
	return mux
}

// cors has the name and the field by which the layer of gorilla/handlers is known.
type cors struct {
	http.Handler
	ignoreOptions bool
}

func TestWhichPreflightsAreFree(t *testing.T) {
	empty := respond(http.StatusNoContent)
	other := func(next http.Handler) http.Handler { return setting("X-Trace", "1", next) }
	const free, byCORS, charged = "free", "free with a warning", "charged"
	for name, c := range map[string]struct {
		inside http.Handler
		want   string
	}{
		"no route":                       {routing("/b", empty), free},
		"no route behind a layer":        {other(routing("/b", empty)), free},
		"no route in an inner mux":       {routing("/", routing("/b", empty)), free},
		"another method":                 {other(routing("POST /a", empty)), free},
		"a route's 404":                  {routing("/a", http.NotFoundHandler()), charged},
		"a 404 without a mux":            {http.NotFoundHandler(), charged},
		"Allow":                          {setting("Allow", "GET, POST", empty), free},
		"Allow in the body too":          {setting("Allow", "GET, POST", writing("GET, POST\n")), free},
		"Allow and another body":         {setting("Allow", "GET, POST", writing("42")), charged},
		"Allow and an error":             {setting("Allow", "GET", respond(http.StatusForbidden)), charged},
		"a CORS layer for one route":     {routing("/a", allowing(empty)), byCORS},
		"a CORS layer that rejects":      {setting("Vary", "Origin, access-control-request-method", empty), byCORS},
		"a CORS layer without methods":   {routing("/a", setting("Access-Control-Allow-Headers", "X-Api-Key", empty)), byCORS},
		"a layer that passes it on":      {allowing(routing("/a", empty)), charged},
		"on to a route for preflights":   {allowing(routing("OPTIONS /", empty)), byCORS},
		"a handler with CORS and a body": {allowing(writing("42")), charged},
		"a handler that allows origins":  {setting("Access-Control-Allow-Origin", "*", empty), charged},
		"gorilla":                        {&cors{Handler: respond(http.StatusOK)}, byCORS},
		"gorilla with IgnoreOptions":     {&cors{Handler: respond(http.StatusOK), ignoreOptions: true}, charged},
	} {
		t.Run(name, func(t *testing.T) {
			limits := alone(t)
			preflight(New(limits, "exact", sameKey)(c.inside), "/a")
			wantCharged(t, limits, map[string]int64{charged: 1}[c.want])
			if warned := sharedBy(limits).warnings[corsInside].Load(); warned != (c.want == byCORS) {
				t.Errorf("warned: %v", warned)
			}
		})
	}
}

func TestTheFieldsOfAnOuterLayerMakeNoPreflightFree(t *testing.T) {
	c := alone(t)
	preflight(allowing(New(c, "exact", sameKey)(respond(http.StatusNoContent))), "/")
	wantCharged(t, c, 1)
}

func TestHangingUpMakesNoPreflightFree(t *testing.T) {
	c := alone(t)
	ctx, hangUp := context.WithCancel(t.Context())
	preflightIn(ctx, New(c, "exact", sameKey)(allowing(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { hangUp() }))), "/")
	wantCharged(t, c, 1)
}

func TestAPreflightReleasesItsLease(t *testing.T) {
	c := alone(t)
	h := New(c, "running", sameKey)(respond(http.StatusOK))
	for range 3 {
		wantStatus(t, preflight(h, "/"), http.StatusOK)
	}
}

func TestAPreflightWaitsForASecondAtMostAndNeverForItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := alone(t)
		limited := New(c, "exact", sameKey)
		var runs atomic.Int32
		inner := limited(allowing(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			runs.Add(1)
			time.Sleep(time.Minute)
		})))
		h := limited(inner)
		var all sync.WaitGroup
		for range 3 {
			all.Go(func() {
				if w := preflight(h, "/"); w.Header().Get("RateLimit") != "" {
					t.Errorf("a free preflight has the header %v", w.Header())
				}
			})
		}
		for _, want := range []int32{1, 3} {
			synctest.Wait()
			if got := runs.Load(); got != want {
				t.Errorf("%d run, want %d", got, want)
			}
			time.Sleep(maxTurnWait)
		}
		wantCharged(t, c, 2)
		all.Wait()
		wantCharged(t, c, 0)

		began := time.Now()
		preflight(limited(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { inner.ServeHTTP(w, r.Clone(r.Context())) })), "/")
		if took, turns := time.Since(began), len(sharedBy(c).marks.turns); took != time.Minute || turns != 0 {
			t.Errorf("a cloned request takes %v, and %d turns are left", took, turns)
		}
	})
}

func TestTheLeastRecentlyUsedMarkGoes(t *testing.T) {
	var m marks
	address := func(i int) netip.Prefix {
		return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}), 32)
	}
	for i := range maxMarks + 1 {
		m.mark(address(i))
		m.touch(address(0))
	}
	if len(m.marked) != maxMarks || !m.touch(address(0)) || m.touch(address(1)) {
		t.Errorf("%d marks; the first: %v, the second: %v", len(m.marked), m.touch(address(0)), m.touch(address(1)))
	}
}

func TestAPreflightKeepsTheInterfacesOfItsResponseWriter(t *testing.T) {
	for name, use := range map[string]func(http.ResponseWriter){
		"ReadFrom": func(w http.ResponseWriter) { _, _ = w.(io.ReaderFrom).ReadFrom(strings.NewReader("42")) },
		"Flush": func(w http.ResponseWriter) {
			w.Header().Del("Access-Control-Allow-Methods")
			w.(http.Flusher).Flush()
			w.Header().Set("Access-Control-Allow-Methods", "too late")
		},
		"Hijack": func(w http.ResponseWriter) {
			conn, _, _ := w.(http.Hijacker).Hijack()
			_ = conn.Close()
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := alone(t)
			used := make(chan bool, 1)
			s := httptest.NewServer(New(c, "exact", sameKey)(allowing(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				defer close(used)
				use(w)
				wantCharged(t, c, 1)
				used <- true
			}))))
			r, _ := http.NewRequestWithContext(t.Context(), "OPTIONS", s.URL, nil)
			r.Header = http.Header{"Origin": {"https://page.example"}, "Access-Control-Request-Method": {"POST"}}
			if response, err := s.Client().Do(r); err == nil {
				_ = response.Body.Close()
			}
			if !<-used {
				t.Error("the handler has panicked")
			}
			s.Close()
		})
	}
}

func TestADenialLeavesTheSliceOfACORSLayerAlone(t *testing.T) {
	exposed := []string{"X-Trace, retry-after", "spare"}
	h := New(alone(t), "ten", sameKey, costing(10), Fields(XRateLimit))(respond(http.StatusOK))
	send(h, "/")
	w := httptest.NewRecorder()
	w.Header()["Access-Control-Expose-Headers"] = exposed[:1]
	h.ServeHTTP(w, from("192.0.2.1:80", "Origin", "https://page.example"))
	const want = "X-Trace, retry-after, X-RateLimit-Limit, X-RateLimit-Remaining, X-RateLimit-Reset"
	if got := w.Header().Get("Access-Control-Expose-Headers"); got != want || exposed[1] != "spare" {
		t.Errorf("%q are exposed, and the layer has %q", got, exposed)
	}
}
