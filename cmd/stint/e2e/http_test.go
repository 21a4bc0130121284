//go:build unix

package e2e

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

var servingHTTP = regexp.MustCompile(`msg="serving decisions over HTTP" url=(\S+)/`)

// HTTP is where the server answers over HTTP.
func (s *Server) HTTP() (url string) {
	s.t.Helper()
	testnet.Eventually(s.t, "HTTP is served", func() bool {
		m := servingHTTP.FindStringSubmatch(s.Log())
		if m != nil {
			url = m[1]
		}
		return m != nil
	})
	return url
}

// askHTTP sends a request with header fields as names and values in turn.
func askHTTP(t *testing.T, url string, fields ...string) (status int, header http.Header, body string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), "GET", url, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(fields); i += 2 {
		r.Header.Add(fields[i], fields[i+1])
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, resp.Header, string(text)
}

// TestHTTPSpendsTheSameLimit asks by both protocols, and again after a stop.
func TestHTTPSpendsTheSameLimit(t *testing.T) {
	t.Parallel()
	args := []string{"--dir", t.TempDir(), "--interval", "1h", "--http-addr", "127.0.0.1:0", "--http-headers", "x-ratelimit"}
	s := start(t, args...)
	expect(t, s.Dial().Do("POLICY", "SET", "api", "10", "1/h"), "OK")
	expect(t, s.Dial().Do("LIMIT", "api", "alice", "7"), []any{int64(1), int64(10), int64(3), int64(0), int64(7 * 3600_000), "ok"})
	if status, header, body := askHTTP(t, s.HTTP()+"/limit/api/alice?cost=2"); status != 200 || header.Get("X-RateLimit-Remaining") != "1" || body != "" {
		t.Errorf("%d %v %s", status, header, body)
	}
	s.Stop()
	s = start(t, args...)
	if status, header, _ := askHTTP(t, s.HTTP()+"/limit/api/alice?cost=2"); status != 429 || header.Get("X-RateLimit-Remaining") != "1" {
		t.Errorf("after a stop: %d %v", status, header)
	}
}

func TestTheHTTPTokenIsReadAgain(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "token")
	write := func(token string) {
		if err := os.WriteFile(file, []byte(token+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("one")
	s := start(t, "--http-addr", "0.0.0.0:0", "--http-token-file", file)
	url := strings.Replace(s.HTTP(), "[::]", "127.0.0.1", 1) + "/limit/fixed-window:5:1h/k"
	ask := func(token string, want int) {
		t.Helper()
		if status, _, body := askHTTP(t, url, "X-Stint-Token", token); status != want {
			t.Errorf("token %q: %d %s, want %d", token, status, body, want)
		}
	}
	ask("", 401)
	ask("one", 200)
	write("two")
	s.hangup("SIGHUP: the HTTP token is read again")
	ask("one", 401)
	ask("two", 200)
	write("")
	s.hangup("SIGHUP: the HTTP token file is rejected")
	ask("two", 200)
}

// TestRulesAreReadAgain changes a limit, and keeps what was counted under the other.
func TestRulesAreReadAgain(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "rules.yaml")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("rules:\n- policy: api\n")
	s := start(t, "--http-addr", "127.0.0.1:0", "--rules", file, stoppedClock)
	expect(t, s.Dial().Do("POLICY", "SET", "api", "fixed-window", "9", "1d"), "OK")
	ask := func(want string) {
		t.Helper()
		if status, header, _ := askHTTP(t, s.HTTP()+"/check"); status != 200 || !strings.HasPrefix(header.Get("RateLimit"), want) {
			t.Errorf("%d %v, want %s", status, header, want)
		}
	}
	ask(`"api";r=8;`)
	write("rules:\n- polcy: api\n")
	s.hangup("rules.yaml:2:3: unknown key 'polcy'")
	ask(`"api";r=7;`)
	write("rules:\n- {policy: api, cost: 2, name: new}\n")
	s.hangup("SIGHUP: the rules are read again")
	ask(`"new";r=5;`)

	bad := launch(t, "--http-addr", "127.0.0.1:0", "--rules", file+"x")
	if code := bad.Wait(); code != 2 || !strings.Contains(bad.Log(), "--rules") {
		t.Errorf("without the file: %d\n%s", code, bad.Log())
	}
}
