package operate

import (
	"strings"
	"testing"
)

func TestQuestionsBeforeARaise(t *testing.T) {
	n := newNode(t)
	n.doAll("POLICY SET q calendar-window 1000 month TIER pro 100000; LIMIT q@pro pro; LIMIT q free; GRANT q free 9000 ID a")
	n.doAll("POLICY SET open calendar-window 10 month HISTORY 1 TIER all UNLIMITED; LIMIT open@all k")
	n.doAll("POLICY SET api 10 60/m TIER pro 100 600/m; LIMIT api@pro k")
	n.doAll("POLICY SET w fixed-window 100 1m; LIMIT w raised; OVERRIDE SET w raised x10")
	for _, c := range []struct{ key, limit, period, want string }{
		{"q:pro", "5000", "12h", "(5,000 a month) is lower than its limit (100,000 a month)"},
		{"q:pro", "100000", "12h", ""},
		{"q:pro", "+5000", "", ""},
		{"q:pro", "x2", "24", "24 means 24 seconds"},
		{"q:pro", "x2", "soon", ""},
		{"q:pro", "5 fortnights", "", ""},
		{"q:free", "5000", "12h", ""},
		{"q:new", "5000", "12h", "its possible tier pro (100,000 a month)"},
		{"open:k", "5000", "12h", "denies nothing"},
		{"api:k", "200", "12h", "(a burst of 200, then 60 a minute) is lower"},
		{"api:k", "200 10/s", "12h", ""},
		{"w:k", "200 1h", "12h", "(200 an hour) is lower"},
		{"w:raised", "500", "12h", "its limit (1,000 a minute)"},
	} {
		got := strings.Join(n.look(c.key).Questions(Rule{Words: []string{c.limit}, For: c.period}), " ")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s to %s for %q: %q, want %q", c.key, c.limit, c.period, got, c.want)
		}
	}
}
