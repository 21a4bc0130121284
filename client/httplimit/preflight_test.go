package httplimit

import (
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func sendOptions(h http.Handler, fields ...string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), from("192.0.2.1:80", fields...)
	r.Method = http.MethodOptions
	h.ServeHTTP(w, r)
	return w
}

var preflightFields = []string{"Origin", "https://page.example", "Access-Control-Request-Method", "POST"}

func captureLog(t *testing.T) *strings.Builder {
	out, was := new(strings.Builder), log.Writer()
	log.SetOutput(out)
	t.Cleanup(func() { log.SetOutput(was) })
	return out
}

func TestAPreflightIsChargedWhateverResponds(t *testing.T) {
	captureLog(t)
	likeCORS := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Access-Control-Allow-Methods", "POST")
		w.WriteHeader(http.StatusNoContent)
	})
	for _, inside := range []http.Handler{likeCORS, http.NewServeMux(), respond(http.StatusMethodNotAllowed)} {
		c := alone(t)
		h := New(c, "exact", sameKey, costing(10))(inside)
		sendOptions(h, preflightFields...)
		wantCharged(t, c, 10)
		wantStatus(t, sendOptions(h, preflightFields...), http.StatusTooManyRequests)
	}
}

func TestOneWarningOfPreflightsForEachClient(t *testing.T) {
	out, c := captureLog(t), alone(t)
	h := New(c, "exact", sameKey)(respond(http.StatusOK))
	sendOptions(h, "Origin", "https://page.example")
	send(h, "/", preflightFields...)
	sendOptions(New(c, "exact", sameKey, Skip(func(*http.Request) bool { return true }))(respond(http.StatusOK)), preflightFields...)
	if out.Len() > 0 {
		t.Errorf("without a checked preflight, the log has %s", out)
	}
	sendOptions(h, preflightFields...)
	sendOptions(New(c, "ten", sameKey)(respond(http.StatusOK)), preflightFields...)
	if strings.Count(out.String(), "preflights are charged") != 1 || !strings.Contains(out.String(), "cors(limited(handler))") {
		t.Errorf("the log has %s", out)
	}
}
