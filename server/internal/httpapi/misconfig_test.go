package httpapi

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
)

// causesOf sends something twice, and returns the causes that were counted. Each must be logged once.
func causesOf(t *testing.T, h *Handler, send func()) string {
	t.Helper()
	var log strings.Builder
	h.Log = slog.New(slog.NewTextHandler(&log, nil))
	send()
	send()
	var causes []string
	for cause, n := range h.Asker.Wiring.All() {
		if n > 0 {
			causes = append(causes, cause)
		}
		if lines := strings.Count(log.String(), " cause="+cause+" "); int64(lines) != min(n, 1) {
			t.Errorf("%s is counted %d times and logged %d times", cause, n, lines)
		}
	}
	if strings.Contains(log.String(), "secret") {
		t.Errorf("the log has a token or a key:\n%s", &log)
	}
	return strings.Join(causes, " ")
}

func TestAMiswiredEnvoyIsReported(t *testing.T) {
	const call = EnvoyPath + "ShouldRateLimit"
	for _, c := range []struct {
		path, token string
		version     int
		rules       bool
		want        string
	}{
		{call, "secret", 2, true, ""},
		{call, "secret", 1, true, "envoy_http1"},
		{call, "", 2, true, "envoy_no_token"},
		{call, "secret2", 2, true, "envoy_wrong_token"},
		{call, "secret", 2, false, "envoy_no_rules"},
		{call, "", 1, false, "envoy_http1 envoy_no_token envoy_no_rules"},
		{strings.Replace(call, "v3", "v2", 1), "secret", 2, true, "envoy_unknown_service"},
		{"/envoy.service.auth.v3.Authorization/Check", "secret", 2, true, "envoy_unknown_service"},
		{"/grpc.health.v1.Health/Check", "", 2, true, ""},
	} {
		h := newHandler(t)
		h.Token.Set([]byte("secret"))
		if c.rules {
			h.Envoy = http.NotFoundHandler()
		}
		r := httptest.NewRequest("POST", c.path, nil)
		r.ProtoMajor, r.Header = c.version, http.Header{"Content-Type": {"application/grpc"}, tokenHeader: {c.token}}
		if got := causesOf(t, h, func() { h.ServeHTTP(httptest.NewRecorder(), r) }); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestAMiswiredGatewayIsReported(t *testing.T) {
	const (
		token = tokenHeader + " secret "
		all   = token + "X-Forwarded-For 192.0.2.1 X-Forwarded-Uri /a X-Forwarded-Method PUT X-Forwarded-Host a"
		needy = "{match: {host: a, method: PUT, path: /a}, policy: api}"
	)
	for _, c := range []struct{ rule, path, headers, want string }{
		{needy, "/check", all, ""},
		{needy, "/check", all + " Content-Type application/grpc", ""}, // the caller's
		{needy, "/check403", token, "no_forwarded_uri no_forwarded_method no_forwarded_host no_forwarded_for"},
		{needy, "/check/a", token, "no_forwarded_for"},
		{"{key: path, policy: api}", "/check", token, "no_forwarded_uri"},
		{"{key: header:X-Key, policy: api}", "/check", token + "X-Key a", ""},
		{"", "/check", "", "no_token no_rules"},
		{"", "/limit/api/secret", tokenHeader + " secret2", "wrong_token"},
		{"", "/favicon.ico", "", ""},
		{"{policy: gone}", "/check", all, "unknown_policy"},
		{"{policy: api}, {policy: gone, fail: open}", "/check", all, "unknown_policy"},
		{"{policy: gone, shadow: true}", "/check", all, "unknown_policy"},
		{"{policy: queue}", "/check", all, "delay"},
		{"{policy: queue, shadow: true}", "/check", all, ""},
		{"", "/limit/queue/a", token, ""}, // an app can wait
	} {
		h := newHandler(t, "api 5 1/s", "queue leaky-bucket 5 1/s")
		h.Token.Set([]byte("secret"))
		if c.rule != "" {
			withRules(t, h, "rules: ["+c.rule+"]")
		}
		if got := causesOf(t, h, func() { h.ask("GET "+c.path, strings.Fields(c.headers)...) }); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestWhatReachesNoHandlerIsReported(t *testing.T) {
	for sent, want := range map[string]string{
		"\x16\x03\x01\x02\x00\x01": "tls",
		"*1\r\n$4\r\nPING\r\n":     "malformed",
		"POST " + EnvoyPath + "ShouldRateLimit HTTP/1.1\r\nHost: outbound|6380||stint\r\n\r\n": "malformed",
		"GET /check HTTP/1.1\r\nCookie: " + strings.Repeat("x", 2*maxHeader):                   "too_large",
		"GET /limit/api HTTP/1.1\r\nHost: localhost\r\n\r\n":                                   "", // the handler's own 400
		"": "", // a TCP probe
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newHandler(t)
			got := causesOf(t, h, func() {
				l := newPipes()
				s := serve(l, nil, h, slog.New(slog.DiscardHandler))
				c := l.dial()
				go func() { _, _ = io.WriteString(c, sent) }()
				_, _ = io.Copy(io.Discard, c)
				if err := s.Shutdown(t.Context()); err != nil {
					t.Error(err)
				}
			})
			if got != want {
				t.Errorf("%.40q: %q, want %q", sent, got, want)
			}
		})
	}
}
