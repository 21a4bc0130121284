package httpapi

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/httpapi/bodiless"
	"github.com/stint-dev/stint/server/internal/network"
)

// head returns a request head with a Host and the given header lines.
func head(methodAndTarget string, lines ...string) string {
	return strings.Join(slices.Concat([]string{methodAndTarget + " HTTP/1.1", "Host: localhost"}, lines, []string{"", ""}), "\r\n")
}

const http2Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

// http2Check returns a conversation in HTTP/2. net/http writes frames on another goroutine, so its output is
// deterministic only if the client waits between frames.
func http2Check(key string) string {
	fields := "\x82\x86\x44\x06/check\x40\x09x-api-key" + string([]byte{byte(len(key))}) + key // GET, http, :path
	settings := "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	headers := "\x00\x00" + string([]byte{byte(len(fields))}) + "\x01\x05\x00\x00\x00\x01" + fields
	return http2Preface + settings + briefPause + headers
}

var (
	plainCheck = head("GET /check", "X-Api-Key: alice")
	jsonCheck  = head("POST /v1/check", "Content-Length: 39") + `{"checks":[{"policy":"api","key":"k"}]}`
)

// conversations are compared on both paths. fast is the number of requests that the fast path must serve.
var conversations = []struct {
	name, text string
	fast       int
}{
	{"allowed and denied", strings.Repeat(plainCheck+briefPause, 3), 3},
	{"pipelined", strings.Repeat(plainCheck, 200), 200},
	{"limit", strings.Repeat(head("GET /limit/api/k?cost=2"), 2) + head("GET /limit/api") + head("PUT /limit/api/k"), 4},
	{"HEAD", head("HEAD /limit/api/k?cost=3") + head("HEAD /limit/api/k") + head("HEAD /healthcheck"), 3},
	{"the largest denial", strings.Repeat(head("GET /check/many"), 3) + head("HEAD /check/many") + plainCheck, 5},
	{"a host that needs TLS", "GET /limit/api/k HTTP/1.1\r\nHost: stint\r\n\r\n", 1},
	{"an unknown path", head("GET /checks") + head("GET /") + plainCheck, 1},
	{"close", head("GET /check", "Connection: close") + plainCheck, 1},
	{"close in a malformed list", head("GET /check", "Connection: a\tClose") + plainCheck, 0},
	{"keep-alive", head("GET /check", "Connection: keep-alive") + plainCheck, 2},
	{"bare line feeds and a folded line", "GET /check HTTP/1.1\nHost: a\nX-Api-Key: a\n b\n\n" + plainCheck, 2},
	{"half-close", plainCheck + plainCheck + halfClose, 2},
	{"idle", plainCheck + longPause + longPause + plainCheck + idlePause + plainCheck, 2},

	// What the files in docs/gateways send.
	{"nginx", strings.Repeat(head("GET /check403", "X-Forwarded-For: 192.0.2.1", "X-Forwarded-Method: POST", "X-Api-Key: a"), 3), 3},
	{"Caddy", plainCheck + head("GET /healthcheck") + head("GET /check?page=2", "Accept-Encoding: gzip"), 3},
	{"HAProxy", head("GET /check?8f6ad3c1", "content-length: 0"), 1},
	{"Envoy", head("POST /check/a", "content-length: 0") + head("DELETE /check/a", "content-length: 0") + head("HEAD /check/a"), 3},

	{"in pieces", "GET /check HTTP/1.1\r" + briefPause + "\nHost: a\r\n" + longPause + "\r\nG" + longPause + longPause + plainCheck[1:], 2},
	{"idle after pieces", plainCheck + plainCheck[:9] + briefPause + plainCheck[9:] + longPause + longPause + plainCheck, 3},
	{"a slow first head", plainCheck[:25] + longPause + longPause + plainCheck[25:], 0},
	{"a late first head", longPause + plainCheck[:25] + longPause + plainCheck[25:], 0},
	{"a slow head", plainCheck + plainCheck[:9] + longPause + "k" + longPause + plainCheck[10:], 1},
	{"a slow head and body", plainCheck + jsonCheck[:9] + longPause + jsonCheck[9:70] + longPause + jsonCheck[70:], 1},
	{"a slow first head and body", jsonCheck[:25] + longPause + jsonCheck[25:70] + longPause + jsonCheck[70:], 0},
	{"half a head", plainCheck + plainCheck[:30] + halfClose, 1},
	{"a malformed line of an endless head", plainCheck + "GET /check HTTP/1.1\r\nno colon\r\n", 1},
	{"a short line", plainCheck + "BAD\r\n", 1},
	{"line breaks after GET", plainCheck + "\r\n" + plainCheck, 1},
	{"line breaks after POST", head("POST /check") + "\r\n" + head("POST /check") + "\r\n" + jsonCheck, 2},
	{"too many line breaks after POST", head("POST /check") + "\r\n\r\n\r\n", 1},

	{"a body after a check", plainCheck + jsonCheck + plainCheck + longPause + longPause + jsonCheck, 1},
	{"a check in a body", head("GET /check", fmt.Sprint("Content-Length: ", len(plainCheck))) + plainCheck, 0},
	{"a chunked body", plainCheck + head("GET /check", "Transfer-Encoding: chunked") + "1\r\na\r\n0\r\n\r\n" + plainCheck, 1},
	{"two framings", head("POST /check", "Content-Length: 0", "Transfer-Encoding: chunked") + "0\r\n\r\n" + plainCheck, 0},
	{"an unknown encoding", plainCheck + head("GET /check", "Transfer-Encoding: gzip"), 1},
	{"100 Continue", plainCheck + head("POST /v1/check", "Expect: 100-continue", "Content-Length: 2") + briefPause + "{}", 1},
	{"another expectation", head("GET /check", "Expect: more"), 0},
	{"HTTP/1.0", plainCheck + "GET /check HTTP/1.0\r\nHost: a\r\n\r\n", 1},
	{"an absolute target", head("GET http://a/check"), 0},
	{"no host", "GET /check HTTP/1.1\r\n\r\n", 0},
	{"two hosts", head("GET /check", "Host: b"), 0},
	{"a malformed host", "GET /check HTTP/1.1\r\nHost: a/b\r\n\r\n", 0},
	{"a space in a name", plainCheck + head("GET /check", "Content-Length : 5"), 1},
	{"a control byte in a value", head("GET /check", "A: \x7f"), 0},
	{"many lines", plainCheck + head("GET /check", slices.Repeat([]string{"a:"}, 600)...), 1},
	{"a large head", head("GET /check", "Cookie: "+strings.Repeat(filler, 4)) + plainCheck, 2},
	{"a head within the slack", plainCheck + head("GET /check", "Cookie: "+strings.Repeat(filler, 5)), 1},
	{"too large a head", plainCheck + head("GET /check", "Cookie: "+strings.Repeat(filler, 6)), 1},
	{"HTTP/2", http2Check("alice"), 0},
	{"HTTP/2 after a check", plainCheck + http2Preface, 1},
	{"an upgrade", head("GET /check", "Connection: Upgrade", "Upgrade: h2c") + plainCheck, 2},
	{"a TLS handshake", "\x16\x03\x01 of a client that expects TLS", 0},
}

// setup is the configuration of a port and its client.
type setup struct {
	handler *Handler // shared by all conversations, because creating one takes longer than a conversation
	keys    *engine.Keyspace
	server  *network.PortTLS
	client  *tls.Config
}

func newSetup(t testing.TB) setup {
	text := "rules:\n- {name: key, key: 'header:X-Api-Key', limit: fixed-window 2 1h}\n"
	for i := range 9 {
		text += fmt.Sprintf("- {name: r%063d, match: {path: /many}, key: ip, limit: fixed-window 1 1h}\n", i)
	}
	keys, err := engine.New(engine.Options{Shards: 1})
	if err != nil {
		t.Fatal(err)
	}
	return setup{handler: withRules(t, newHandlerOn(t, keys, "api 3 1/s"), text), keys: keys}
}

func (s setup) resetCounts() {
	tx := s.keys.Begin(now)
	tx.FlushAll()
	tx.End()
	s.handler.Asker.Wiring = check.WiringErrors{}
}

// transcript is all that a caller or an operator can see of a conversation.
type transcript struct {
	received    string
	closedAfter time.Duration
	misconfigs  map[string]int64
}

// record has a conversation with a new server. With fastPath, it also counts the requests that this path serves.
func (s setup) record(t *testing.T, conversation string, fastPath bool) (result transcript, fast int) {
	synctest.Test(t, func(t *testing.T) {
		s.resetCounts()
		h := s.handler
		plain := newHTTPServer(s.server, h, slog.New(slog.DiscardHandler))
		var server interface {
			Serve(net.Listener) error
			Shutdown(context.Context) error
		} = plain
		if fastPath {
			plain.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Context().Value(http.ServerContextKey) == nil {
					fast++
				}
				h.ServeHTTP(w, r)
			})
			server = bodiless.NewServer(plain, isGatewayTarget)
		}
		l := newPipes()
		go func() { _ = server.Serve(misconfigListener{l, h, s.server}) }()
		c := l.dialDuplex(t)
		if s.client != nil {
			c = tls.Client(c, s.client)
		}
		result.received, result.closedAfter = converse(c, conversation)
		if err := server.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
		result.misconfigs = maps.Collect(h.Asker.Wiring.All())
	})
	return result, fast
}

// compare fails unless net/http alone gives the same transcript.
func (s setup) compare(t *testing.T, conversation string) (got transcript, fast int) {
	t.Helper()
	want, _ := s.record(t, conversation, false)
	got, fast = s.record(t, conversation, true)
	if got.received != want.received {
		t.Errorf("the client received\n%q, but from net/http\n%q", got.received, want.received)
	}
	if early := want.closedAfter - got.closedAfter; early < 0 || early >= time.Second { // deadlines are renewed once a second
		t.Errorf("the connection was closed after %v, but by net/http after %v", got.closedAfter, want.closedAfter)
	}
	if !maps.Equal(got.misconfigs, want.misconfigs) {
		t.Errorf("the misconfigurations are %v, but with net/http %v", got.misconfigs, want.misconfigs)
	}
	return got, fast
}

func TestBothPathsRespondAlike(t *testing.T) {
	plaintext := newSetup(t)
	secure := plaintext
	secure.server, secure.client = mutualTLS(t)
	for _, c := range conversations {
		for name, s := range map[string]setup{"plaintext": plaintext, "TLS": secure} {
			t.Run(c.name+"/"+name, func(t *testing.T) {
				if _, fast := s.compare(t, c.text); fast != c.fast {
					t.Errorf("the fast path served %d requests, want %d", fast, c.fast)
				}
			})
		}
	}
}

var statusLine = regexp.MustCompile(`HTTP/1.1 (\d+)`)

func (tr transcript) statuses() (all []string) {
	for _, match := range statusLine.FindAllStringSubmatch(tr.received, -1) {
		all = append(all, match[1])
	}
	return all
}

func TestHTTP2IsServedAfterTheHandover(t *testing.T) {
	s := newSetup(t)
	s.record(t, http2Check("alice"), true)
	if got := s.handler.ask("GET /check", "X-Api-Key", "alice").Header().Get("RateLimit"); !strings.Contains(got, ";r=0;") {
		t.Errorf("the second of two checks: %s", got)
	}
}

func TestBothPathsNeedTheToken(t *testing.T) {
	s := newSetup(t)
	s.handler.Token.Set([]byte("secret"))
	withToken := head("GET /check", "X-Stint-Token: secret")
	got, fast := s.compare(t, withToken+head("GET /check", "X-Stint-Token: guess")+withToken)
	if !slices.Equal(got.statuses(), []string{"200", "401"}) || got.closedAfter > 0 || fast != 2 {
		t.Errorf("%d requests on the fast path: %+v", fast, got)
	}
}

func TestBothPathsNeedAClientCertificate(t *testing.T) {
	s := newSetup(t)
	s.server, s.client = mutualTLS(t)
	s.client.Certificates = nil
	if got, fast := s.compare(t, plainCheck); got.received != "" || fast > 0 {
		t.Errorf("%d requests on the fast path: %+v", fast, got)
	}
}

// TestBothPathsRejectTheSameBytes covers the checks that http.Server makes after parsing.
func TestBothPathsRejectTheSameBytes(t *testing.T) {
	s := newSetup(t)
	for _, odd := range []string{"\x00", "\t", "\n", "\v", "\r", "\x1f", " ", "\"", "(", "/", ":", "@", "_", "{", "\x7f", "\x80", "\xff"} {
		s.compare(t, head("GET /check", "X"+odd+"Y: 1"))
		s.compare(t, head("GET /check", "X: a"+odd+"b")+"GET /check HTTP/1.1\r\nHost: a"+odd+"b\r\n\r\n")
	}
}

// compose returns a conversation of well-formed requests, which mutating a text rarely produces. Each three bytes of
// the recipe choose a request, an instruction, and the instruction's place in the request.
func compose(recipe []byte) (conversation string) {
	requests := []string{
		plainCheck, jsonCheck, head("POST /check403", "Content-Length: 0"), head("HEAD /limit/api/k"), head("GET /healthcheck"),
		head("GET /"), head("GET /check", "Connection: close"), head("GET /check", "Cookie: "+filler), "\r\n", http2Preface,
	}
	instructions := []string{"", briefPause, briefPause, briefPause, longPause, longPause, idlePause, halfClose}
	for ; len(recipe) >= 3; recipe = recipe[3:] {
		request := requests[int(recipe[0])%len(requests)]
		cut := min(int(recipe[2])/2, len(request))
		conversation += request[:cut] + instructions[int(recipe[1])%len(instructions)] + request[cut:]
	}
	return conversation
}

func FuzzBothPaths(f *testing.F) {
	for _, c := range conversations {
		f.Add([]byte{}, c.text)
	}
	f.Add([]byte{0, 1, 60, 2, 4, 9, 8, 0, 0, 7, 4, 99, 1, 1, 140, 3, 7, 255}, "")
	s := newSetup(f)
	withoutPauses := strings.NewReplacer(briefPause, "x", longPause, "x", idlePause, "x")
	f.Fuzz(func(t *testing.T, recipe []byte, text string) {
		conversation := compose(recipe) + text
		conversation = conversation[:min(len(conversation), 1500)] // see filler
		// net/http starts the first body's timeout once it has ruled out HTTP/2, and the fast path at the first byte.
		start := min(len(conversation), len(http2Preface))
		conversation = withoutPauses.Replace(conversation[:start]) + conversation[start:]
		if rest, ok := strings.CutPrefix(conversation, http2Preface); ok {
			conversation = http2Check(strings.ReplaceAll(rest[:min(len(rest), 100)], filler, "x"))
		}
		s.compare(t, conversation)
	})
}
