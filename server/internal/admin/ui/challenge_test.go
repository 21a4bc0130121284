package ui

import (
	"net/http"
	"testing"
)

func TestUnauthorizedHasAChallenge(t *testing.T) {
	x := newTester(t)
	x.node.Password.Set([]byte("right"))
	for _, given := range []string{"", "Bearer wrong"} {
		w := x.ask(request("GET", "/api/top", "", "Authorization", given))
		if w.Code != http.StatusUnauthorized || w.Header().Get("WWW-Authenticate") != `Bearer realm="stint"` {
			t.Errorf("%q: %d %v", given, w.Code, w.Header())
		}
	}
}
