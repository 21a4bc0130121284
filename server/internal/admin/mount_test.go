package admin

import (
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/internal/redisapi"
)

func TestHandlerOnAnotherServer(t *testing.T) {
	for _, prefix := range []string{"", "/ops/stint", "/ops/stint/"} {
		t.Run(prefix, func(t *testing.T) {
			t.Parallel() // net/http waits half a second before it closes a connection with an unread body
			ks, err := engine.New(engine.Options{Shards: 4})
			if err != nil {
				t.Fatal(err)
			}
			srv, err := redisapi.New(redisapi.Config{Keyspace: ks, Addrs: []string{"127.0.0.1:0"}, MaxClients: 1, Log: discard(), Version: "1.2.3"})
			if err != nil {
				t.Fatal(err)
			}
			node := srv.Info()
			node.Unprotected.Store(false)
			h := NewHandler(node, nil)
			defer h.Stopping()
			host := httptest.NewServer(http.StripPrefix(prefix, h))
			defer host.Close()

			// visit resolves a link as a browser does, against the address at which the UI was found.
			page := httptest.NewRequest("GET", host.URL+prefix, nil).URL
			visit := func(link, password, body string, status int) string {
				t.Helper()
				to, _ := page.Parse(link)
				r, _ := http.NewRequest("GET", to.String(), strings.NewReader(body))
				if body != "" {
					r.Method = "POST"
				}
				r.Header = http.Header{"Accept": {"text/html"}, "Content-Type": {"application/json"}, "Origin": {host.URL}}
				if password != "" {
					r.Header.Set("Authorization", "Bearer "+password)
				}
				resp, err := host.Client().Do(r)
				if err != nil {
					t.Fatal(err)
				}
				defer resp.Body.Close()
				got, _ := io.ReadAll(resp.Body)
				if resp.StatusCode != status {
					t.Errorf("%s: %d %.200s, want %d", to, resp.StatusCode, got, status)
				}
				if link == "" {
					page = resp.Request.URL
				}
				return string(got)
			}
			links := regexp.MustCompile(`(?:href|src)="([^"#:]+)"`).FindAllStringSubmatch(visit("", "", "", 200), -1)
			if len(links) < 3 {
				t.Errorf("the UI links to %q", links)
			}
			for _, link := range links {
				visit(link[1], "", "", 200)
			}
			if status := visit("api/status", "", "", 200); strings.Contains(status, "not stint") {
				t.Errorf("the status: %.300s", status)
			}

			// These come from loopback without a forwarding header, as they do through a sidecar.
			visit("api/top", "", "", 403)
			for _, link := range []string{"api/keys", "api/inspect", "api/key"} {
				visit(link, "", `{"key":"k","part":"k","action":"reset"}`, 403)
			}
			node.Password.Set([]byte("secret"))
			visit("api/top", "", "", 401)
			visit("api/top", "secret", "", 200)
			visit("api/key", "secret", strings.Repeat(" ", 33<<10)+`{"key":"k","action":"reset"}`, 400)

			visit("readyz", "", "", 200)
			h.Stopping()
			visit("readyz", "", "", 503)
			visit("healthz", "", "", 200)
		})
	}
}
