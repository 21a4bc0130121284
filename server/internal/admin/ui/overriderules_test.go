package ui

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/operate"
)

func raiseTo(key, limit, period string) *http.Request {
	return request("POST", "/api/key", `{"key": "`+key+`", "action": "raise", "limit": "`+limit+`", "for": "`+period+`"}`)
}

func TestARaiseFollowsAnEdit(t *testing.T) {
	x := newTester(t)
	x.do("POLICY SET api fixed-window 100 1d\nLIMIT api acme\nLIMIT api 10.0.0.1")
	for _, key := range []string{"api:acme", "api:10.0.0.1"} {
		if w := x.ask(raiseTo(key, "x2", "")); w.Code != http.StatusOK {
			t.Fatalf("%s: %d %s", key, w.Code, w.Body)
		}
	}
	x.do("POLICY SET api fixed-window 1000 1d\nOVERRIDE SET api 10.0.0.0/8 300 1d")
	for key, want := range map[string]struct {
		limit   int64
		preview string
	}{"api:acme": {2000, "20,000"}, "api:10.0.0.1": {600, "6,000"}} {
		k := x.inspect(key)
		raise := k.Actions[slices.IndexFunc(k.Actions, func(a operate.Action) bool { return a.ID == "raise" })]
		if k.Limit != want.limit || !strings.Contains(raise.Effect, want.preview) {
			t.Errorf("%s has the limit %d and the preview %q, want %+v", key, k.Limit, raise.Effect, want)
		}
	}
}

func TestATemporaryLimitWithAShorterWindowIsRejected(t *testing.T) {
	x := newTester(t)
	x.do("POLICY SET api fixed-window 100 1d\nLIMIT api acme 100")
	if w := x.ask(raiseTo("api:acme", "200 1m", "5m")); w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "give it the window 1d") {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}
