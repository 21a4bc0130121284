package ui

import (
	"net/http"
	"strings"
	"testing"
)

func TestARaiseWithAnAmbiguousRateIsRejected(t *testing.T) {
	x := newTester(t)
	x.do("POLICY SET api 1 1/d")
	w := x.ask(request("POST", "/api/key", `{"key": "api:a", "action": "raise", "limit": "5 1.000/h", "for": "1h"}`))
	if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "write 1000/h or 1/h") {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}
