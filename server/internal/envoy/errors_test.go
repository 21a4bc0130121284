package envoy

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/httpapi"
	"github.com/stint-dev/stint/server/internal/watch"
)

const perUser = "domain: shop\ndescriptors:\n- key: user\n  rate_limit: {unit: minute, requests_per_unit: 2}\n- key: plan\n  policy: gold%\n"

// down is a store that cannot decide.
type down struct{ store.Store }

func (down) Run(b *store.Batch) bool {
	b.Outcome, b.Why = store.NotApplied, "no leader"
	return true
}

func TestErrors(t *testing.T) {
	s := newService(t, strings.Replace(perUser, "%", "", 1))
	for _, c := range []struct {
		domain, descriptors string
		options             []grpc.CallOption
		code                codes.Code
		says                string
	}{
		{"", "user=a", nil, codes.InvalidArgument, "no domain"},
		{"shop", "", nil, codes.InvalidArgument, "no descriptors"},
		{"shop", strings.Repeat("user=a ", 65), nil, codes.InvalidArgument, "more than 64"},
		{"shop", "plan=a", nil, codes.FailedPrecondition, "unknown policy 'gold'"},
		{"shop", "user=" + strings.Repeat("x", 300_000), nil, codes.ResourceExhausted, "larger than max (300024 vs. 262144)"},
		{"shop", "user=" + strings.Repeat("x", 300_000), []grpc.CallOption{grpc.UseCompressor(gzip.Name)}, codes.ResourceExhausted, "after decompression"},
		{"shop", "user=a", []grpc.CallOption{grpc.UseCompressor(gzip.Name)}, codes.OK, ""},
	} {
		_, err := s.ShouldRateLimit(t.Context(), &rls.RateLimitRequest{Domain: c.domain, Descriptors: descriptors(c.descriptors)}, c.options...)
		if status.Code(err) != c.code || !strings.Contains(status.Convert(err).Message(), c.says) {
			t.Errorf("%.40q: %v, want %v: … %s …", c.descriptors, err, c.code, c.says)
		}
	}
	// Malformed, too large, the unknown policy, and the failure that it causes.
	if n := strings.Count(s.log.String(), "\n"); n != 4 || !strings.Contains(s.log.String(), "unknown policy 'gold'") {
		t.Errorf("the log has %d lines:\n%s", n, s.log)
	}
	s.Asker.Store, s.Asker.Mode, s.Asker.Clock = down{}, policy.FailError, func() int64 { return s.now }
	if _, err := s.ShouldRateLimit(t.Context(), &rls.RateLimitRequest{Domain: "shop", Descriptors: descriptors("user=a")}); status.Code(err) != codes.Unavailable {
		t.Errorf("no decision: %v, want Unavailable", err)
	}
}

func TestAnUnknownDomainPassesAndIsLogged(t *testing.T) {
	s := newService(t, perUser[:strings.Index(perUser, "- key: plan")])
	for range 3 {
		if _, codes := s.ask(t, "shopp", descriptors("user=a user=b")...); codes != "ok ok" {
			t.Error(codes)
		}
	}
	if n := strings.Count(s.log.String(), "\n"); n != 1 || !strings.Contains(s.log.String(), "domain=shopp") {
		t.Errorf("the log has %d lines:\n%s", n, s.log)
	}
}

// TestFrames sends what no gRPC library does.
func TestFrames(t *testing.T) {
	s := newService(t, perUser[:strings.Index(perUser, "- key: plan")])
	message, err := proto.Marshal(&rls.RateLimitRequest{Domain: "shop", Descriptors: descriptors("user=a")})
	if err != nil {
		t.Fatal(err)
	}
	framed := func(length int, b []byte) []byte {
		return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(length)), b...)
	}
	good := framed(len(message), message)
	var h2 http.Protocols
	h2.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: &h2}
	defer transport.CloseIdleConnections()
	for what, c := range map[string]struct {
		method string
		body   io.Reader
		status string
	}{
		"a good one":         {"ShouldRateLimit", bytes.NewReader(good), "0"},
		"nothing":            {"ShouldRateLimit", nil, "13"},
		"a part of a frame":  {"ShouldRateLimit", bytes.NewReader(good[:3]), "13"},
		"a part":             {"ShouldRateLimit", bytes.NewReader(good[:len(good)-1]), "13"},
		"two messages":       {"ShouldRateLimit", bytes.NewReader(append(good[:len(good):len(good)], good...)), "13"},
		"a false length":     {"ShouldRateLimit", bytes.NewReader(framed(1<<32-1, message)), "8"},
		"no protobuf":        {"ShouldRateLimit", bytes.NewReader(framed(4, []byte("\xff\xff\xff\xff"))), "3"},
		"a body without end": {"ShouldRateLimit", zeros{}, "13"},
		"another method":     {"Other", bytes.NewReader(good), "12"},
	} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, s.url+httpapi.EnvoyPath+c.method, c.body)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/grpc")
		resp, err := transport.RoundTrip(r)
		if err != nil {
			t.Errorf("%s: %v", what, err)
			continue
		}
		_, _ = io.Copy(io.Discard, resp.Body)
		_ = resp.Body.Close()
		if got := resp.Header.Get("Grpc-Status") + resp.Trailer.Get("Grpc-Status"); got != c.status || resp.StatusCode != http.StatusOK {
			t.Errorf("%s: status %q (HTTP %d), want %s", what, got, resp.StatusCode, c.status)
		}
	}
	resp, err := transport.RoundTrip(must(http.NewRequestWithContext(t.Context(), http.MethodGet, s.url+httpapi.EnvoyPath+"ShouldRateLimit", nil)))
	if err != nil || resp.StatusCode != http.StatusUnsupportedMediaType {
		t.Errorf("a browser: %v %v", resp, err)
	}
	_ = resp.Body.Close()
}

// zeros is a body without end.
type zeros struct{}

func (zeros) Read(b []byte) (int, error) { return len(b), nil }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// TestLongKeys: a long value neither fails, which would let the request pass, nor is taken for another one.
func TestLongKeys(t *testing.T) {
	s := newService(t, perUser[:strings.Index(perUser, "- key: plan")])
	long := strings.Repeat("x", 10_000)
	for _, value := range []string{long + "1", long + "2", long[:5000]} {
		_, a := s.ask(t, "shop", descriptors("user="+value)...)
		_, b := s.ask(t, "shop", descriptors("user="+value)...)
		if _, c := s.ask(t, "shop", descriptors("user="+value)...); a+b+c != "okokover" {
			t.Errorf("a value of %d bytes: %s %s %s", len(value), a, b, c)
		}
	}
}

// TestKeysAreDistinct has callers who write in their values what stands between the parts of a key.
func TestKeysAreDistinct(t *testing.T) {
	s := newService(t, "domain: shop\ndescriptors:\n- key: a\n  policy: one\n  descriptors:\n  - key: b\n    policy: one\n", "one fixed-window 1 1h")
	two := func(a, b string) *common.RateLimitDescriptor {
		return &common.RateLimitDescriptor{Entries: []*common.RateLimitDescriptor_Entry{{Key: "a", Value: a}, {Key: "b", Value: b}}}
	}
	for _, d := range []*common.RateLimitDescriptor{
		two("x", "y"), two("x,b=y", "y"), two("x", "y,b=y"), two("x%2C", ""), two("x,", ""), {Entries: two("x,b=y", "").Entries[:1]},
	} {
		if _, codes := s.ask(t, "shop", d); codes != "ok" {
			t.Errorf("%v has the key of another descriptor", d)
		}
	}
}

// TestCallsThatAreGivenUp: Envoy waits 20 ms and resets what takes longer. Many such calls at once leave nothing behind.
func TestCallsThatAreGivenUp(t *testing.T) {
	s := newService(t, "domain: shop\ndescriptors:\n- key: user\n  rate_limit: {unit: minute, requests_per_unit: 1000000}\n")
	request := &rls.RateLimitRequest{Domain: "shop", Descriptors: descriptors("user=a")}
	for range 2000 {
		ctx, cancel := context.WithCancel(t.Context())
		go cancel()
		_, _ = s.ShouldRateLimit(ctx, request)
	}
	// The server may have closed the connection, so that one more call fails.
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	for {
		_, err := s.ShouldRateLimit(ctx, request, grpc.WaitForReady(true))
		if err == nil {
			return
		}
		if ctx.Err() != nil {
			t.Fatal(err)
		}
	}
}

func TestReload(t *testing.T) {
	s := newService(t, "domain: shop\ndescriptors:\n- key: user\n  rate_limit: {unit: minute, requests_per_unit: 1}\n")
	ask := func() string { _, codes := s.ask(t, "shop", descriptors("user=a")...); return codes }
	write := func(text string) {
		if err := os.WriteFile(s.path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	ask()
	write("domain: shop\ndescriptors:\n- kee: user\n")
	_ = s.Rules.Load(watch.Attempt{Trigger: watch.Signal})
	if !strings.Contains(s.log.String(), s.path+":3:3: unknown key 'kee'") {
		t.Errorf("the log after a typo:\n%s", s.log)
	}
	if got := ask(); got != "over" {
		t.Errorf("after a typo: %s, want the rules from before", got)
	}
	write("domain: shop\ndescriptors: []\n")
	_ = s.Rules.Load(watch.Attempt{Trigger: watch.Signal})
	if ask() != "ok" {
		t.Errorf("without rules: %s", ask())
	}
}

// FuzzRequest compares what is read with what go-control-plane reads.
func FuzzRequest(f *testing.F) {
	for _, text := range []string{"", "a=b", "a=b,c=d e=f"} {
		f.Add(must(proto.Marshal(&rls.RateLimitRequest{Domain: "shop", Descriptors: descriptors(text), HitsAddend: 7})))
	}
	f.Add([]byte("\x12\x10\x12\x04\x08\x05\x10\x02\x12\x04\x1a\x02\x08\x03\x1a\x02\x08\x07"))
	f.Fuzz(func(t *testing.T, b []byte) {
		var want rls.RateLimitRequest
		var got request
		err := got.decode(b)
		if proto.Unmarshal(b, &want) != nil {
			return // it refuses text that is not UTF-8, too
		}
		if err != nil {
			if err != errTooManyDescriptors || len(want.Descriptors) <= maxDescriptors {
				t.Fatalf("%x: %v", b, err)
			}
			return
		}
		same := string(got.domain) == want.Domain && got.hits == want.HitsAddend && len(got.descriptors) == len(want.Descriptors)
		for i := 0; same && i < len(want.Descriptors); i++ {
			same = got.descriptors[i].equal(want.Descriptors[i])
		}
		if !same {
			t.Fatalf("%x:\n got %+v\nwant %v", b, got, &want)
		}
	})
}

func (x *descriptor) equal(want *common.RateLimitDescriptor) bool {
	if len(x.entries) != len(want.Entries) || x.refund != want.IsNegativeHits || x.hasHits != (want.HitsAddend != nil) ||
		x.hits != want.HitsAddend.GetValue() || (x.override == nil) != (want.Limit == nil) {
		return false
	}
	for i, e := range x.entries {
		if string(e.Key) != want.Entries[i].Key || string(e.Value) != want.Entries[i].Value {
			return false
		}
	}
	if o, l := x.override, want.Limit; o != nil {
		return o.requests == l.RequestsPerUnit && int32(o.unit) == int32(l.Unit) && uint32(o.multiplier) == l.UnitMultiplier.GetValue()
	}
	return true
}
