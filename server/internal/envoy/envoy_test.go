package envoy

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/redisapi"
	"github.com/stint-dev/stint/server/rules"
)

// service is a handler behind a real connection, asked by grpc-go.
type service struct {
	*Handler
	rls.RateLimitServiceClient
	url  string
	path string // of its rules
	log  *logBuffer
	now  int64
}

// logBuffer is a log that calls may write after their reply.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// await returns once the log has text.
func (l *logBuffer) await(t testing.TB, text string) {
	t.Helper()
	for tick, end := time.Tick(time.Millisecond), time.Now().Add(time.Minute); !strings.Contains(l.String(), text); <-tick {
		if time.Now().After(end) {
			t.Fatalf("the log lacks %q:\n%s", text, l)
		}
	}
}

// newService has the rules of a file with this text, and policies, each as the arguments of POLICY SET.
func newService(t testing.TB, text string, policies ...string) *service {
	t.Helper()
	path := filepath.Join(t.TempDir(), "rules.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	s := &service{Handler: new(Handler), path: path, log: new(logBuffer), now: 1_893_501_000_000_000_000} // 12:30 UTC
	s.Log = slog.New(slog.NewTextHandler(s.log, nil))
	var err error
	s.Rules, err = rules.OpenEnvoy(path, s.Log)
	if err != nil {
		t.Fatal(err)
	}
	ks, err := engine.New(engine.Options{Shards: 4})
	if err != nil {
		t.Fatal(err)
	}
	srv, err := redisapi.New(redisapi.Config{Keyspace: ks, Rules: &rules.Catalog{Envoy: s.Rules}, Addrs: []string{"127.0.0.1:0"}, MaxClients: 1, DebugClock: &s.now, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	tx := ks.Begin(s.now)
	defer tx.End()
	for _, text := range policies {
		name, words, _ := strings.Cut(text, " ")
		var args [][]byte
		for w := range strings.FieldsSeq(words) {
			args = append(args, []byte(w))
		}
		p, wrong := policy.Parse([]byte(name), args)
		if wrong != nil {
			t.Fatal(wrong)
		}
		if err := tx.SetPolicy(p); err != nil {
			t.Fatal(err)
		}
	}
	s.Asker, s.Fields = &srv.Info().Asker, answer.RateLimit

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var h2 http.Protocols
	h2.SetUnencryptedHTTP2(true)
	web := &http.Server{Handler: s.Handler, Protocols: &h2, ReadHeaderTimeout: time.Second}
	go func() { _ = web.Serve(l) }()
	s.url = "http://" + l.Addr().String()
	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(); _ = web.Close() })
	s.RateLimitServiceClient = rls.NewRateLimitServiceClient(conn)
	return s
}

// descriptors reads "user=7,path=/a database=users": each word is a descriptor.
func descriptors(text string) (all []*common.RateLimitDescriptor) {
	for word := range strings.FieldsSeq(text) {
		d := new(common.RateLimitDescriptor)
		for entry := range strings.SplitSeq(word, ",") {
			key, value, _ := strings.Cut(entry, "=")
			d.Entries = append(d.Entries, &common.RateLimitDescriptor_Entry{Key: key, Value: value})
		}
		all = append(all, d)
	}
	return all
}

var codeNamed = map[string]rls.RateLimitResponse_Code{"ok": rls.RateLimitResponse_OK, "over": rls.RateLimitResponse_OVER_LIMIT}

// ask sends a request for descriptors, and returns the answer and the codes of their statuses, like "ok over".
func (s *service) ask(t testing.TB, domain string, all ...*common.RateLimitDescriptor) (*rls.RateLimitResponse, string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	resp, err := s.ShouldRateLimit(ctx, &rls.RateLimitRequest{Domain: domain, Descriptors: all})
	if err != nil {
		t.Fatal(err)
	}
	codes := make([]string, len(resp.Statuses))
	for i, st := range resp.Statuses {
		for name, code := range codeNamed {
			if code == st.Code {
				codes[i] = name
			}
		}
	}
	return resp, strings.Join(codes, " ")
}

// TestVerdicts sends what the comments of the files say: how often, the descriptors, and the code of each. A line
// with = has the code of the whole request, if it is not over when one of its descriptors is.
func TestVerdicts(t *testing.T) {
	files, err := filepath.Glob("testdata/verdicts/*.yaml")
	if err != nil || len(files) == 0 {
		t.Fatal("no files", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			s := newService(t, string(text))
			lines := strings.Split(string(text), "\n")
			for i, line := range lines {
				line, ok := strings.CutPrefix(line, "#? ")
				if !ok {
					continue
				}
				times, rest, _ := strings.Cut(line, " ")
				n, _ := strconv.Atoi(times)
				words := strings.Fields(rest)
				half := len(words) / 2
				want, all := strings.Join(words[half:], " "), "ok"
				if strings.Contains(want, "over") {
					all = "over"
				}
				if is, ok := strings.CutPrefix(lines[i+1], "#= "); ok {
					all = is
				}
				for k := range n {
					resp, codes := s.ask(t, "test", descriptors(strings.Join(words[:half], " "))...)
					if codes != want || resp.OverallCode != codeNamed[all] {
						t.Errorf("line %d, request %d: %s and %s together, want %s and %s", i+1, k+1, codes, resp.OverallCode, want, all)
					}
					if told := strings.Contains(string(resp.RawBody), `"violated-policies":["`); told != (all == "over") {
						t.Errorf("line %d, request %d: the caller reads %q", i+1, k+1, resp.RawBody)
					}
				}
			}
		})
	}
}

func TestARefusedCallerIsToldEverything(t *testing.T) {
	s := newService(t, `
domain: shop
descriptors:
- key: user
  policy: burst
- key: plan
  descriptors:
  - key: user
    policy: day
`, "burst token-bucket 3 30/m", "day fixed-window 100 1d")
	both := descriptors("user=ann plan=gold,user=ann")
	s.ask(t, "shop", both...)
	s.ask(t, "shop", both...)
	resp, _ := s.ask(t, "shop", both...)
	if got := headers(resp); len(resp.RawBody) > 0 || got != `ratelimit-policy: "burst";q=3;w=6, "day";q=100;w=86400
ratelimit: "burst";r=0;t=2, "day";r=97;t=41400
` {
		t.Errorf("allowed:\n%s%s", got, resp.RawBody)
	}

	resp, codes := s.ask(t, "shop", both...)
	if codes != "over ok" || headers(resp) != `cache-control: no-store
content-type: application/problem+json
ratelimit-policy: "burst";q=3;w=6, "day";q=100;w=86400
ratelimit: "burst";r=0;t=2, "day";r=97;t=41400
retry-after: 2
` {
		t.Errorf("refused: %s\n%s", codes, headers(resp))
	}
	const problem = `{"type":"https://iana.org/assignments/http-problem-types#quota-exceeded","title":"Too many requests","status":429,` +
		`"detail":"You have reached your limit. Try again in 2 seconds.","violated-policies":["burst"]}` + "\n"
	if string(resp.RawBody) != problem {
		t.Errorf("refused with %s", resp.RawBody)
	}
	if st := resp.Statuses[0]; st.DurationUntilReset.Seconds != 2 || st.CurrentLimit.RequestsPerUnit != 3 || st.CurrentLimit.Unit != rls.RateLimitResponse_RateLimit_SECOND || st.CurrentLimit.UnitMultiplier.GetValue() != 6 {
		t.Errorf("a limit in a window that Envoy has no name for: %v", st)
	}
	if st := resp.Statuses[1]; st.LimitRemaining != 97 || st.CurrentLimit.Name != "day" || st.CurrentLimit.Unit != rls.RateLimitResponse_RateLimit_DAY {
		t.Errorf("a refused request took from a limit that allows it: %v", st)
	}
}

// headers are the header fields for the caller, a line each, sorted.
func headers(resp *rls.RateLimitResponse) string {
	lines := make([]string, len(resp.ResponseHeadersToAdd))
	for i, h := range resp.ResponseHeadersToAdd {
		lines[i] = h.Key + ": " + h.Value + "\n"
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

func TestHits(t *testing.T) {
	s := newService(t, `
domain: shop
descriptors:
- key: bytes
  rate_limit: {unit: minute, requests_per_unit: 100}
- key: tokens
  policy: tokens
- key: calls
  policy: tokens
  force: false
`, "tokens token-bucket 100 100/m")
	hits := func(text string, n int64) *common.RateLimitDescriptor {
		d := descriptors(text)[0]
		d.HitsAddend = wrapperspb.UInt64(uint64(max(n, -n)))
		d.IsNegativeHits = n < 0
		return d
	}
	for _, c := range []struct {
		key  string
		hits int64
		code string
		left uint32 // 0 if it is below
	}{
		{"bytes=a", 70, "ok", 30},
		{"bytes=a", 50, "over", 0}, // charged all the same: Envoy may report what was sent
		{"bytes=a", 0, "over", 0},
		{"bytes=a", -60, "ok", 40},
		{"bytes=a", 40, "ok", 0},
		{"bytes=a", 0, "ok", 0},
		{"bytes=a", 1 << 60, "over", 0},
		{"bytes=new", -5, "ok", 0},
		{"tokens=a", 150, "over", 0},
		{"tokens=a", -60, "ok", 10},
		{"calls=a", 70, "ok", 30},
		{"calls=a", 50, "over", 30}, // with "force: false", a policy charges only what it allows
	} {
		resp, codes := s.ask(t, "shop", hits(c.key, c.hits))
		if codes != c.code || resp.Statuses[0].LimitRemaining != c.left {
			t.Errorf("%d of %s: %s with %d left, want %s with %d", c.hits, c.key, codes, resp.Statuses[0].LimitRemaining, c.code, c.left)
		}
	}

	// With 0 hits a descriptor is only checked, and when it refuses, nothing is taken from the others.
	if resp, codes := s.ask(t, "shop", hits("bytes=a", 0), descriptors("calls=d")[0]); codes != "over ok" || resp.Statuses[1].LimitRemaining != 100 {
		t.Errorf("a check that refuses: %s %v", codes, resp)
	}
	// Of two limits that refuse, one never allows so much: nobody is told to come back.
	if resp, codes := s.ask(t, "shop", hits("calls=a", 50), hits("calls=e", 101)); codes != "over over" || strings.Contains(headers(resp), "retry-after") {
		t.Errorf("too much for ever: %s\n%s", codes, headers(resp))
	}
	if resp, codes := s.ask(t, "shop", hits("bytes=e", 101)); codes != "over" || strings.Contains(headers(resp), "retry-after") {
		t.Errorf("too much for ever, and charged: %s\n%s", codes, headers(resp))
	}

	req := &rls.RateLimitRequest{Domain: "shop", Descriptors: descriptors("calls=b calls=c"), HitsAddend: 8}
	if resp, err := s.ShouldRateLimit(t.Context(), req); err != nil || resp.Statuses[0].LimitRemaining != 92 || resp.Statuses[1].LimitRemaining != 92 {
		t.Errorf("hits for all descriptors: %v %v", resp, err)
	}
}

// TestRefusalsAreCounted asks before it charges, and asks limits that refuse nobody.
func TestRefusalsAreCounted(t *testing.T) {
	s := newService(t, `
domain: shop
descriptors:
- key: bytes
  rate_limit: {unit: minute, requests_per_unit: 100}
- key: trial
  rate_limit: {unit: minute, requests_per_unit: 1}
  shadow_mode: true
`)
	for _, c := range []struct {
		key  string
		hits []int64 // −1: the descriptor names none
		want string
	}{
		{"bytes=a", []int64{0, 150, 0, 0}, "shop,bytes=a refused 3 quota"},
		{"trial=a", []int64{-1, -1, -1}, "shop,trial=a refused 2 shadow"},
	} {
		for _, n := range c.hits {
			d := descriptors(c.key)[0]
			if n >= 0 {
				d.HitsAddend = wrapperspb.UInt64(uint64(n))
			}
			s.ask(t, "shop", d)
		}
		tx, got := s.Asker.State.Begin(s.now), ""
		if found, _ := tx.FindRefused([]byte(c.key), 2); len(found) == 1 {
			_, key, _ := strings.Cut(string(found[0].Key), "@shop:")
			got = fmt.Sprintf("%s refused %d %v", key, found[0].Refused, found[0].Reason)
		}
		tx.End()
		if got != c.want {
			t.Errorf("%s: %q, want %q", c.key, got, c.want)
		}
	}
}

func TestALimitThatComesWithTheRequest(t *testing.T) {
	s := newService(t, "domain: shop\ndescriptors:\n- key: user\n  rate_limit: {unit: day, requests_per_unit: 1000}\n")
	with := func(text string, requests uint32, unit typev3.RateLimitUnit, times uint32) *common.RateLimitDescriptor {
		d := descriptors(text)[0]
		d.Limit = &common.RateLimitDescriptor_RateLimitOverride{RequestsPerUnit: requests, Unit: unit}
		if times > 0 {
			d.Limit.UnitMultiplier = wrapperspb.UInt32(times)
		}
		return d
	}
	d := with("user=ann,page=x", 1, typev3.RateLimitUnit_HOUR, 12)
	resp, first := s.ask(t, "shop", d)
	_, second := s.ask(t, "shop", d)
	if got, want := headers(resp), "ratelimit-policy: \"user.page\";q=1;w=43200\nratelimit: \"user.page\";r=0;t=41400\n"; first != "ok" || second != "over" || got != want {
		t.Errorf("%s, %s\n%s", first, second, got)
	}
	if resp, got := s.ask(t, "shop", with("user=ann", 0, typev3.RateLimitUnit_DAY, 0)); got != "over" || strings.Contains(headers(resp), "limit") {
		t.Errorf("a limit of 0: %s\n%s", got, headers(resp))
	}
	for _, d := range []*common.RateLimitDescriptor{with("a=b", 1, 0, 0), with("a=b", 1, 99, 0), with("a=b", 1, typev3.RateLimitUnit_YEAR, 1000)} {
		if _, err := s.ShouldRateLimit(t.Context(), &rls.RateLimitRequest{Domain: "shop", Descriptors: []*common.RateLimitDescriptor{d}}); status.Code(err) != codes.InvalidArgument {
			t.Errorf("%v: %v", d.Limit, err)
		}
	}
}
