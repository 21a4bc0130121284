package admin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/pprof/profile"
	"github.com/prometheus/client_golang/prometheus"
)

func TestNothingIsRegisteredGlobally(t *testing.T) {
	scrape(t, full())
	if _, pattern := http.DefaultServeMux.Handler(httptest.NewRequest("GET", "/debug/pprof/", nil)); pattern != "" {
		t.Errorf("the default mux has %s", pattern)
	}
	families, err := prometheus.DefaultGatherer.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if name := f.GetName(); !strings.HasPrefix(name, "go_") && !strings.HasPrefix(name, "process_") {
			t.Errorf("the default registry has %s", name)
		}
	}
}

func fetchProfile(method, target, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	profileRoutes().ServeHTTP(w, httptest.NewRequest(method, "/debug/pprof/"+target, strings.NewReader(body)))
	return w
}

func TestProfileRoutes(t *testing.T) {
	pc := fmt.Sprintf("%#x", reflect.ValueOf(strings.ToTitle).Pointer())
	for _, c := range []struct {
		method, target, body string
		status               int
		want                 string
	}{
		{"GET", "", "", 200, `href="heap?debug=1"`},
		{"GET", "cmdline", "", 200, os.Args[0]},
		{"GET", "goroutine?debug=2", "", 200, "TestProfileRoutes"},
		{"GET", "heap?gc=1", "", 200, "\x1f\x8b"},
		{"GET", "profile?seconds=0.01", "", 200, "\x1f\x8b"},
		{"GET", "trace?seconds=0.01", "", 200, " trace\x00"},
		{"GET", "symbol?" + pc, "", 200, pc + " strings.ToTitle\n"},
		{"POST", "symbol", "x+0+" + pc, 200, "num_symbols: 1\n" + pc + " strings.ToTitle\n"},
		{"GET", "heap?seconds=x", "", 400, "seconds"},
		{"GET", "heap?seconds=1&debug=1", "", 400, "debug"},
		{"GET", "other", "", 404, "no such profile"},
	} {
		if w := fetchProfile(c.method, c.target, c.body); w.Code != c.status || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s %s: %d %.200q", c.method, c.target, w.Code, w.Body)
		}
	}
}

func parked(until <-chan struct{}) { <-until }

func TestSecondsGiveADeltaProfile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, after := range []time.Duration{0, 0, time.Second} {
			time.AfterFunc(after, func() { parked(t.Context().Done()) })
		}
		synctest.Wait()
		p, err := profile.Parse(fetchProfile("GET", "goroutine?seconds=2", "").Body)
		if err != nil {
			t.Fatal(err)
		}
		p.FilterSamplesByName(regexp.MustCompile(`\.parked$`), nil, nil, nil)
		if len(p.Sample) != 1 || p.Sample[0].Value[0] != 1 || p.DurationNanos != 2e9 {
			t.Errorf("want one new goroutine in 2 s:\n%v", p)
		}
	})
}
