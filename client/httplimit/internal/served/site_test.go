package served

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/server/embedded"
)

// site is a handler under test, with its log and an embedded server. The policy p allows one request an hour.
type site struct {
	t       *testing.T
	server  *embedded.Server
	admin   *redis.Client
	handler http.Handler
	log     bytes.Buffer
}

// newSite starts a server with the given lines of an ACL file, and values of --http-headers.
func newSite(t *testing.T, users string, httpHeaders ...string) *site {
	u := &site{t: t}
	was := slog.Default()
	slog.SetDefault(slog.New(slog.NewTextHandler(&u.log, nil)))
	t.Cleanup(func() { slog.SetDefault(was) })
	acl := filepath.Join(t.TempDir(), "acl")
	err := os.WriteFile(acl, []byte("user default on nopass ~* +@all\n"+users), 0o600)
	if err == nil {
		u.server, err = embedded.Start(t.Context(), embedded.Config{ACLFile: acl, HTTPHeaders: httpHeaders, Durability: embedded.DurabilityNone, Logger: slog.New(slog.DiscardHandler)})
	}
	if err != nil {
		t.Fatal(err)
	}
	// go-redis resolves a host name even with a Dialer, and the resolver cannot be shared among synctest bubbles.
	u.admin = redis.NewClient(&redis.Options{Addr: "127.0.0.1:0", Dialer: u.server.Dial})
	t.Cleanup(func() {
		_ = u.admin.Close()
		_ = u.server.Shutdown(context.Background())
	})
	u.do("POLICY|SET|p|1|1/h")
	return u
}

// do runs a command whose words are separated by |.
func (u *site) do(command string) {
	u.t.Helper()
	var args []any
	for word := range strings.SplitSeq(command, "|") {
		args = append(args, word)
	}
	if err := u.admin.Do(u.t.Context(), args...).Err(); err != nil {
		u.t.Fatalf("%s: %v", command, err)
	}
}

// passes returns y or n for each request.
func (u *site) passes(requests ...*http.Request) (got string) {
	for _, r := range requests {
		w := httptest.NewRecorder()
		u.handler.ServeHTTP(w, r)
		got += map[bool]string{true: "y", false: "n"}[w.Code == 200]
	}
	return got
}
