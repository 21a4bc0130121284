package served

import (
	"crypto/rand"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/client"
	. "github.com/stint-dev/stint/client/httplimit"
	"github.com/stint-dev/stint/server/answer"
)

// renderingSetup has a policy for each thing that the response depends on. The callers have the key k.
const renderingSetup = `
POLICY|SET|bucket|10|10/m|TIER|pro|20|100/m
POLICY|SET|burst|3|100/m
POLICY|SET|leaky|leaky-bucket|4|1/s
POLICY|SET|fixed|fixed-window|5|1m
POLICY|SET|sliding|sliding-window|5|1m
POLICY|SET|log|sliding-log|5|1m|TIER|pro|8
POLICY|SET|month|calendar-window|5|month
POLICY|SET|lifetime|calendar-window|5|lifetime
POLICY|SET|prepaid|calendar-window|0|month
POLICY|SET|empty|calendar-window|0|month
POLICY|SET|slots|concurrency|2|30s
POLICY|SET|bytes|10|10/m|UNIT|content-bytes
POLICY|SET|scaled|10|10/m|SCALE|50
POLICY|SET|trial|2|2/m|SHADOW
POLICY|SET|strict|2|2/h|BAN|2|1m|10m
POLICY|SET|raised|2|2/m
POLICY|SET|contract|2|2/m
POLICY|SET|exempt|2|2/m
POLICY|SET|blocked|2|2/m
POLICY|SET|paused|2|2/m
POLICY|SET|network|2|2/m
GRANT|prepaid|k|3|ID|order|KEEP
OVERRIDE|SET|raised|k|x3
OVERRIDE|SET|contract|k|7|1/s
OVERRIDE|SET|exempt|k|OPEN
OVERRIDE|SET|blocked|k|BLOCK
OVERRIDE|SET|paused|k|BLOCK|FOR|5s
OVERRIDE|SET|network|192.0.2.0/24|BLOCK`

// renderingSteps are the costs of successive requests, each after a pause.
var renderingSteps = []struct {
	pause time.Duration
	cost  int64
}{{0, 1}, {0, 1}, {2500 * time.Millisecond, 1}, {0, 0}, {7 * time.Second, 2}, {0, 1}, {0, 4}, {0, 99}, {0, 1}, {55 * time.Second, 1}, {0, 1}}

func newRenderingSite(t *testing.T, httpHeaders ...string) *site {
	u := newSite(t, "", httpHeaders...)
	for command := range strings.FieldsSeq(renderingSetup) {
		u.do(command)
	}
	return u
}

func cutKey(limit string) (policy, key string) {
	policy, key, hasKey := strings.Cut(limit, "=")
	if !hasKey {
		key = "k"
	}
	return policy, key
}

func newLimiter(c *client.Client, limits string, options ...Option) func(http.Handler) http.Handler {
	for _, limit := range strings.Fields(limits)[1:] {
		policy, key := cutKey(limit)
		options = append(options, And(policy, func(*http.Request) string { return key }))
	}
	return New(c, strings.Fields(limits)[0], sameKey, options...)
}

// copyFromCHECK returns the response that the middleware for Node and Python sends, and releases any lease.
func (u *site) copyFromCHECK(limits string, cost int64) *httptest.ResponseRecorder {
	args, id := []any{"CHECK"}, rand.Text()
	for limit := range strings.FieldsSeq(limits) {
		policy, key := cutKey(limit)
		args = append(args, policy, key, cost)
	}
	reply, err := u.admin.Do(u.t.Context(), append(args, "ID", id, "UNLESSBLOCKED", "192.0.2.1")...).Slice()
	if err != nil {
		u.t.Fatal(err)
	}
	u.do("RELEASE|slots:k|" + id)
	w := httptest.NewRecorder()
	for field := range slices.Chunk(reply[1].([]any), 2) {
		w.Header().Set(field[0].(string), field[1].(string))
	}
	w.WriteHeader(int(reply[0].(int64)))
	_, _ = w.WriteString(reply[2].(string))
	return w
}

func wantResponse(t *testing.T, when string, got, want *httptest.ResponseRecorder) {
	t.Helper()
	if got.Code != want.Code || !maps.EqualFunc(got.Header(), want.Header(), slices.Equal) || got.Body.String() != want.Body.String() {
		t.Errorf("%s:\n got %d %v %s\nwant %d %v %s", when, got.Code, got.Header(), got.Body, want.Code, want.Header(), want.Body)
	}
}

func TestTheResponseIsThatOfCHECK(t *testing.T) { compareWithCHECK(t, "month bucket log") }

// compareWithCHECK sends the same requests to two servers at the same times, through the middleware and as CHECK. Each of
// limitLists has the policies of a request. A key other than k follows an equals sign.
func compareWithCHECK(t *testing.T, limitLists ...string) {
	for name, c := range map[string]struct {
		retry        time.Duration
		ours, theirs []string      // --http-headers
		fields       answer.Fields // 0: no option
	}{
		"defaults":            {},
		"without IDs":         {retry: -1},
		"the server's fields": {ours: []string{"x-ratelimit-epoch", "retry-after-ms"}, theirs: []string{"x-ratelimit-epoch", "retry-after-ms"}},
		"Fields":              {fields: RateLimit | XRateLimit, theirs: []string{"ratelimit", "x-ratelimit"}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, limits := range limitLists {
				if c.fields != 0 && limits == "trial" { // a reply without fields could also come from --http-headers none
					continue
				}
				synctest.Test(t, func(t *testing.T) {
					ours, theirs := newRenderingSite(t, c.ours...), newRenderingSite(t, c.theirs...)
					limiter := newClient(t, client.Options{Dial: ours.server.Dial, Retry: c.retry})
					for i, step := range renderingSteps {
						time.Sleep(step.pause)
						want, options := theirs.copyFromCHECK(limits, step.cost), []Option{costing(step.cost)}
						if c.fields != 0 {
							options = append(options, Fields(c.fields))
							want.Header().Del(answer.DelayField)
						}
						got := send(newLimiter(limiter, limits, options...)(respond(http.StatusOK)), "/")
						if c.fields != 0 && limits == "prepaid" && step.cost > 3 { // the reply does not say that such a cost meets a balance
							got.Header().Del("X-RateLimit-Reset")
						}
						wantResponse(t, fmt.Sprintf("%s, request %d", limits, i), got, want)
					}
				})
			}
		})
	}
}

func TestLayersListTheirLimitsInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := newRenderingSite(t), newRenderingSite(t)
		c := newClient(t, client.Options{Dial: ours.server.Dial})
		h := newLimiter(c, "bucket trial log")(newLimiter(c, "log burst")(newLimiter(c, "month")(respond(http.StatusOK))))
		for i := range 3 {
			time.Sleep(100 * time.Millisecond)
			want := theirs.copyFromCHECK("bucket trial log", 1)
			for _, inner := range []string{"burst", "month"} {
				for name, items := range theirs.copyFromCHECK(inner, 1).Header() {
					want.Header()[name][0] += ", " + items[0]
				}
			}
			wantResponse(t, fmt.Sprint("request ", i), send(h, "/"), want)
		}
	})
}
