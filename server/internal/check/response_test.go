package check

import (
	"bytes"
	"encoding/json"
	"testing"
	"time"

	"github.com/stint-dev/stint/server/answer"
)

// FuzzBodyIsWhatEncodingJSONWrites also shows that a name stays text, whatever bytes it has.
func FuzzBodyIsWhatEncodingJSONWrites(f *testing.F) {
	for _, name := range []string{"api", "", `"}],"allowed":true`, "<a&b>\\", "\r\n\xff\u2028é"} {
		f.Add(name, int64(-1), true)
		f.Add(name, int64(90_000), false)
	}
	f.Fuzz(func(t *testing.T, name string, ms int64, allowed bool) {
		type limit struct {
			Policy    string `json:"policy"`
			Limit     int64  `json:"limit"`
			Remaining int64  `json:"remaining"`
			ResetMs   int64  `json:"reset_ms"`
			Granted   int64  `json:"granted"`
			Reason    string `json:"reason"`
		}
		l := answer.Limit{Name: name, Allowed: allowed, Quota: 9, Remaining: ms, Wait: Duration(ms), Reset: Duration(ms), Reason: "local"}
		d := &answer.Decision{Allowed: allowed, Wait: l.Wait, Limits: []answer.Limit{l, l}}
		want, _ := json.Marshal(struct {
			Allowed bool    `json:"allowed"`
			Code    Code    `json:"code"`
			Limits  []limit `json:"limits"`
		}{allowed, CodeUnavailable, []limit{{name, 9, ms, Millis(l.Reset), 1, "local"}, {name, 9, ms, Millis(l.Reset), 2, "local"}}})
		if !allowed {
			want[0] = ','
			want = append(bytes.TrimSuffix(d.Problem(d.Status()), []byte("}\n")), want...)
		}
		if got := new(Responder).AppendBody(nil, d, "", []int64{1, 2}); !json.Valid(got) || string(got) != string(want)+"\n" {
			t.Errorf("\n got %s\nwant %s", got, want)
		}
	})
}

func TestABodyHasTheDelayOfALeakyBucket(t *testing.T) {
	d := &answer.Decision{Allowed: true, Limits: []answer.Limit{{Name: "queue", Allowed: true, Leaky: true, Wait: time.Second, Reason: "ok"}}}
	const want = `{"allowed":true,"delay_ms":1000,"limits":[{"policy":"queue","limit":0,"remaining":0,"reset_ms":0,"granted":0,"reason":"ok"}]}` + "\n"
	if got := new(Responder).AppendBody(nil, d, "", nil); string(got) != want {
		t.Errorf("\n got %s\nwant %s", got, want)
	}
}
