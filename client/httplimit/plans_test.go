package httplimit

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stint-dev/stint/client"
)

func TestTiers(t *testing.T) {
	everywhere(t, func(t *testing.T, c *client.Client) {
		key := Header("X-Api-Key")
		for i, step := range []struct {
			word          string
			status        int
			policy, state string
		}{
			{"plans@pro", http.StatusOK, `"plans";q=3`, `"plans";r=2;`},
			{"plans@made:up", http.StatusTooManyRequests, `"plans";q=1`, `"plans";r=0;`},
			{"plans@pro", http.StatusOK, `"plans";q=3`, `"plans";r=1;`},
		} {
			w := send(New(c, step.word, key)(respond(http.StatusOK)), "/", "X-Api-Key", "alice")
			wantStatus(t, w, step.status)
			if field(w, "RateLimit-Policy") != step.policy || !strings.HasPrefix(field(w, "RateLimit"), step.state) {
				t.Errorf("request %d has the header %v", i, w.Header())
			}
			if w.Code != http.StatusOK && !strings.Contains(w.Body.String(), `"violated-policies":["plans"]`) {
				t.Errorf("request %d has the body %s", i, w.Body)
			}
		}

		// The last unit and the only place come back after each request.
		always := Refund(func(int) bool { return true })
		h := New(c, "plans@pro", key, always, And("plans", key), AndRunning("running@pro", key))(respond(http.StatusOK))
		for range 3 {
			wantStatus(t, send(h, "/", "X-Api-Key", "alice"), http.StatusOK)
		}
	})
}

func TestEmptyBalance(t *testing.T) {
	everywhere(t, func(t *testing.T, c *client.Client) {
		w := send(New(c, "credits", Header("X-Api-Key"))(respond(http.StatusOK)), "/", "X-Api-Key", "alice")
		wantStatus(t, w, http.StatusTooManyRequests)
		if field(w, "Retry-After") != "" || field(w, "RateLimit") != `"credits";r=0` || field(w, "RateLimit-Policy") != `"credits";q=0` {
			t.Errorf("the header is %v", w.Header())
		}
		if strings.Contains(w.Body.String(), "costs more") {
			t.Errorf("the body is %s", w.Body)
		}
	})
}
