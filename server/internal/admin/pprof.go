package admin

import (
	"bytes"
	"cmp"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"os"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"strings"
	"time"

	"github.com/google/pprof/profile"
)

// maxSymbols is the maximum body size of a request to /debug/pprof/symbol, in bytes.
const maxSymbols = 8 << 20

// profileRoutes reimplements the routes and parameters of net/http/pprof. Importing that package would publish them
// on the http.DefaultServeMux of every program that embeds stint.
func profileRoutes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/{name...}", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Content-Type", "application/octet-stream")
		switch name := r.PathValue("name"); name {
		case "":
			listProfiles(w)
		case "cmdline":
			writePlainText(w, http.StatusOK, strings.Join(os.Args, "\x00"))
		case "symbol":
			serveSymbols(w, r)
		case "profile":
			serveTimedProfile(w, r, 30*time.Second, pprof.StartCPUProfile, pprof.StopCPUProfile)
		case "trace":
			serveTimedProfile(w, r, time.Second, trace.Start, trace.Stop)
		default:
			serveNamedProfile(w, r, name)
		}
	})
	return mux
}

func listProfiles(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	fmt.Fprintln(w, `<!doctype html><title>Profiles</title><ul>`)
	for _, p := range pprof.Profiles() {
		fmt.Fprintf(w, "<li><a href=\"%s?debug=1\">%s</a> (%d)\n", url.PathEscape(p.Name()), html.EscapeString(p.Name()), p.Count())
	}
	fmt.Fprintln(w, `<li><a href="profile">profile</a> (CPU, 30 s)<li><a href="trace">trace</a> (1 s)<li><a href="cmdline">cmdline</a></ul>`)
}

// serveSymbols resolves a "+"-separated list of program counters to function names.
func serveSymbols(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxSymbols))
	if err != nil {
		writeProfileError(w, http.StatusBadRequest, err.Error())
		return
	}
	writePlainText(w, http.StatusOK, "num_symbols: 1\n") // any number but 0 says that there is a symbol table
	for address := range strings.SplitSeq(cmp.Or(string(body), r.URL.RawQuery), "+") {
		pc, err := strconv.ParseUint(address, 0, 64)
		if f := runtime.FuncForPC(uintptr(pc)); err == nil && f != nil {
			fmt.Fprintf(w, "%#x %s\n", pc, f.Name())
		}
	}
}

// serveTimedProfile streams a CPU profile or an execution trace.
func serveTimedProfile(w http.ResponseWriter, r *http.Request, byDefault time.Duration, start func(io.Writer) error, stop func()) {
	length := cmp.Or(secondsParam(r), byDefault)
	if err := start(w); err != nil {
		writeProfileError(w, http.StatusInternalServerError, err.Error())
		return
	}
	defer stop()
	sleepUnlessCanceled(r, length)
}

func serveNamedProfile(w http.ResponseWriter, r *http.Request, name string) {
	debug, _ := strconv.Atoi(r.FormValue("debug"))
	switch p := pprof.Lookup(name); {
	case p == nil:
		writeProfileError(w, http.StatusNotFound, "there is no such profile: /debug/pprof/ lists them")
	case r.FormValue("seconds") == "":
		if gc, _ := strconv.Atoi(r.FormValue("gc")); gc > 0 && name == "heap" {
			runtime.GC()
		}
		if debug != 0 {
			w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		}
		_ = p.WriteTo(w, debug) // fails only if the client is gone
	case secondsParam(r) == 0 || debug != 0:
		writeProfileError(w, http.StatusBadRequest, "a delta profile needs a positive number of seconds, and cannot be combined with the debug parameter")
	default:
		if err := writeDeltaProfile(w, r, p); err != nil {
			writeProfileError(w, http.StatusInternalServerError, err.Error())
		}
	}
}

// writeDeltaProfile writes the change in p over the duration given by the request's "seconds" parameter.
func writeDeltaProfile(w io.Writer, r *http.Request, p *pprof.Profile) error {
	read := func() (*profile.Profile, error) {
		var b bytes.Buffer
		_ = p.WriteTo(&b, 0) // a Buffer does not fail
		return profile.Parse(&b)
	}
	begun := time.Now()
	before, err := read()
	if err != nil {
		return err
	}
	sleepUnlessCanceled(r, secondsParam(r))
	after, err := read()
	if err != nil {
		return err
	}
	before.Scale(-1)
	delta, err := profile.Merge([]*profile.Profile{after, before})
	if err != nil {
		return err
	}
	delta.DurationNanos = int64(time.Since(begun))
	return delta.Write(w)
}

// secondsParam returns the request's "seconds" parameter, or 0 if it is not a positive number.
func secondsParam(r *http.Request) time.Duration {
	s, _ := strconv.ParseFloat(r.FormValue("seconds"), 64)
	if s > 0 {
		return time.Duration(min(s, 1e9) * 1e9) // capped at 1e9 s to avoid overflow
	}
	return 0
}

// sleepUnlessCanceled waits for d, or until the client is gone.
func sleepUnlessCanceled(r *http.Request, d time.Duration) {
	select {
	case <-r.Context().Done():
	case <-time.After(d):
	}
}

func writeProfileError(w http.ResponseWriter, status int, text string) {
	w.Header().Set("X-Go-Pprof", "1") // makes "go tool pprof" show the error text
	writePlainText(w, status, text+"\n")
}
