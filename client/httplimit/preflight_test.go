package httplimit

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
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

// answering is a handler that sets a header field and replies itself.
func answering(name, value string, status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(name, value)
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}
}

// preflightFrom returns a preflight from the nth of many networks.
func preflightFrom(n int, fields ...string) *http.Request {
	r := from(fmt.Sprintf("[2001:db8:0:%x::1]:80", n), append(fields, "Origin", "https://page.example", "Access-Control-Request-Method", "POST")...)
	r.Method = http.MethodOptions
	return r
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
	copying := func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { next.ServeHTTP(w, r.WithContext(r.Context())) })
	}
	overriding := func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.Method = http.MethodPost
			next.ServeHTTP(w, r)
		})
	}
	silent := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	corsLayer := answering("Access-Control-Allow-Methods", "POST", 204, "")
	type result struct {
		charged                int64
		corsInside, forHandler bool // the warnings
	}
	free, byCORS, charged, chargedCORS := result{}, result{0, true, false}, result{1, false, false}, result{1, false, true}
	for name, c := range map[string]struct {
		inside http.Handler
		want   result
	}{
		"no route":                       {routing("/b", empty), free},
		"no route behind a layer":        {other(routing("/b", empty)), free},
		"no route in an inner mux":       {routing("/", routing("/b", empty)), free},
		"another method":                 {other(routing("POST /a", empty)), free},
		"another router's 405":           {respond(http.StatusMethodNotAllowed), free},
		"a mux's redirect":               {other(routing("/a/", empty)), free},
		"a route's redirect":             {routing("/a", other(http.RedirectHandler("/b", http.StatusFound))), charged},
		"a route's 404":                  {routing("/a", respond(http.StatusNotFound)), charged},
		"no route, in a copy":            {routing("/", copying(routing("/b", empty))), free},
		"another method, in a copy":      {routing("/", copying(routing("POST /a", empty))), free},
		"a route's 405":                  {routing("/a", respond(http.StatusMethodNotAllowed)), charged},
		"a 404 without a mux":            {http.NotFoundHandler(), charged},
		"Allow":                          {other(answering("Allow", "GET, POST", 204, "")), free},
		"Allow in the body too":          {answering("Allow", "GET, POST", 200, "GET, POST\n"), free},
		"Allow and another body":         {answering("Allow", "GET, POST", 200, "42"), charged},
		"Allow and an error":             {answering("Allow", "GET", 403, ""), charged},
		"Allow of a layer":               {setting("Allow", "GET", empty), charged},
		"an overridden method":           {overriding(answering("Allow", "GET", 204, "")), charged},
		"a CORS layer for one route":     {routing("/a", other(corsLayer)), byCORS},
		"a CORS layer that rejects":      {answering("Vary", "Origin, access-control-request-method", 204, ""), byCORS},
		"a CORS layer without methods":   {routing("/a", answering("Access-Control-Allow-Headers", "X-Api-Key", 204, "")), byCORS},
		"a layer that passes it on":      {allowing(empty), chargedCORS},
		"on within a route":              {routing("/a", allowing(empty)), chargedCORS},
		"on to a mux":                    {allowing(routing("/a", silent)), chargedCORS},
		"on to a mux, in a copy":         {allowing(copying(routing("/a", empty))), chargedCORS},
		"on without a trace":             {allowing(silent), byCORS},
		"on to a route for preflights":   {allowing(routing("OPTIONS /", empty)), byCORS},
		"a handler with CORS and a body": {allowing(writing("42")), charged},
		"a handler that allows origins":  {answering("Access-Control-Allow-Origin", "*", 204, ""), chargedCORS},
		"gorilla":                        {&cors{Handler: respond(http.StatusOK)}, byCORS},
		"gorilla with IgnoreOptions":     {&cors{Handler: respond(http.StatusOK), ignoreOptions: true}, charged},
	} {
		for layers := 1; layers <= 3; layers += 2 {
			if name == "gorilla" && layers > 1 { // only the layer next to it knows it
				continue
			}
			t.Run(fmt.Sprint(name, "/", layers), func(t *testing.T) {
				limits, h := alone(t), c.inside
				for range layers {
					h = New(limits, "exact", sameKey)(h)
				}
				preflight(h, "/a")
				wantCharged(t, limits, c.want.charged)
				warned := &sharedStateFor(limits).warnings
				if got := (result{c.want.charged, warned[corsInside].Load(), warned[preflightsCharged].Load()}); got != c.want {
					t.Errorf("got %+v, want %+v", got, c.want)
				}
			})
		}
	}
}

func TestTheFieldsOfAnOuterLayerMakeNoPreflightFree(t *testing.T) {
	for _, h := range []http.Handler{respond(http.StatusNoContent), routing("OPTIONS /", respond(http.StatusNoContent))} {
		c := alone(t)
		preflight(allowing(New(c, "exact", sameKey)(h)), "/")
		wantCharged(t, c, 1)
	}
}

func TestHangingUpMakesNoPreflightFree(t *testing.T) {
	c := alone(t)
	ctx, hangUp := context.WithCancel(t.Context())
	preflightIn(ctx, New(c, "exact", sameKey)(allowing(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { hangUp() }))), "/")
	wantCharged(t, c, 1)
}

func TestAKeyThatBrowsersSendLeavesPreflightsFree(t *testing.T) {
	for name, charged := range map[string]bool{"Origin": false, "user-agent": false, "X-Api-Key": true} {
		checked := false
		observe := Observe(func(*http.Request, *Decision, error) { checked = true })
		h := New(alone(t), "exact", Header(name), observe)(http.NewServeMux())
		h.ServeHTTP(httptest.NewRecorder(), preflightFrom(1, name, "value"))
		if checked != charged {
			t.Errorf("keyed by %s, a preflight is checked: %v", name, checked)
		}
	}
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
			time.Sleep(maxPermitWait)
		}
		wantCharged(t, c, 2)
		all.Wait()
		wantCharged(t, c, 0)

		began := time.Now()
		preflight(limited(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { inner.ServeHTTP(w, r.Clone(r.Context())) })), "/")
		if took, turns := time.Since(began), len(sharedStateFor(c).preflights.locks); took != time.Minute || turns != 0 {
			t.Errorf("a cloned request takes %v, and %d turns are left", took, turns)
		}
	})
}

func TestManyAddressesGetFewPreflightsPastASpentLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := alone(t)
		var runs atomic.Int32
		h := New(c, "credits", Header("x-api-key").Or(Address()))(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			runs.Add(1)
			time.Sleep(time.Millisecond)
		}))
		flood := func(when string, want int32, fields ...string) {
			began := time.Now()
			var all sync.WaitGroup
			for i := range 2 * maxMarks {
				all.Go(func() { h.ServeHTTP(httptest.NewRecorder(), preflightFrom(i, fields...)) })
			}
			all.Wait()
			if got := runs.Swap(0); got != want || time.Since(began) >= maxPermitWait {
				t.Errorf("%s: %d have run in %v, want %d", when, got, time.Since(began), want)
			}
		}
		flood("with a key", 0, "X-Api-Key", "mallory")
		flood("without a key", maxMarks, "Cookie", "")
		time.Sleep(allMarkedFor - time.Second)
		flood("within the hour", 0)
		time.Sleep(time.Second)
		flood("after the hour", maxMarks)
		if !sharedStateFor(c).warnings[allMarked].Load() {
			t.Error("there is no warning")
		}
	})
}

func TestFreePreflightsOfManyAddressesWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := alone(t)
		h := New(c, "exact", sameKey, Observe(func(*http.Request, *Decision, error) { t.Error("one is checked") }))(
			http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				time.Sleep(time.Millisecond)
				w.WriteHeader(http.StatusMethodNotAllowed)
			}))
		began := time.Now()
		var all sync.WaitGroup
		for i := range 3 * maxMarks {
			all.Go(func() { h.ServeHTTP(httptest.NewRecorder(), preflightFrom(i)) })
		}
		all.Wait()
		if m := sharedStateFor(c).preflights; time.Since(began) != 3*time.Millisecond || len(m.slots)+len(m.locks) != 0 {
			t.Errorf("they take %v, and leave %d slots and %d turns", time.Since(began), len(m.slots), len(m.locks))
		}
	})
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
