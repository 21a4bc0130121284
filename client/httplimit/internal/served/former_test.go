package served

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client"
	. "github.com/stint-dev/stint/client/httplimit"
	"github.com/stint-dev/stint/server/embedded"
)

// upgraded is a middleware with the policy p of one request an hour, on a server that an earlier release has used.
type upgraded struct {
	t       *testing.T
	server  *embedded.Server
	admin   *redis.Client
	handler http.Handler
	log     bytes.Buffer
}

func upgrade(t *testing.T, users string) *upgraded {
	u := &upgraded{t: t}
	was := slog.Default()
	slog.SetDefault(slog.New(slog.NewTextHandler(&u.log, nil)))
	t.Cleanup(func() { slog.SetDefault(was) })
	acl := filepath.Join(t.TempDir(), "acl")
	err := os.WriteFile(acl, []byte("user default on nopass ~* +@all\n"+users), 0o600)
	if err == nil {
		u.server, err = embedded.Start(t.Context(), embedded.Config{ACLFile: acl, Durability: embedded.DurabilityNone, Logger: slog.New(slog.DiscardHandler)})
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
func (u *upgraded) do(command string) {
	u.t.Helper()
	var args []any
	for word := range strings.SplitSeq(command, "|") {
		args = append(args, word)
	}
	if err := u.admin.Do(u.t.Context(), args...).Err(); err != nil {
		u.t.Fatalf("%s: %v", command, err)
	}
}

func (u *upgraded) limit(o client.Options, key Key) {
	u.handler = New(newClient(u.t, o), "p", key)(respond(200))
}

// passes returns y or n for each request.
func (u *upgraded) passes(requests ...*http.Request) (got string) {
	for _, r := range requests {
		w := httptest.NewRecorder()
		u.handler.ServeHTTP(w, r)
		got += map[bool]string{true: "y", false: "n"}[w.Code == 200]
	}
	return got
}

func token(value string) *http.Request  { return from("10.0.0.1:80", "Authorization", value) }
func realIP(value string) *http.Request { return from("10.0.0.1:80", "X-Real-Ip", value) }

func TestOneCallerHasOneCounterAndKeepsWhatIsStored(t *testing.T) {
	type requests = []*http.Request
	auth, real := Header("Authorization"), Header("X-Real-Ip")
	own := Key(func(*http.Request) string { return "" })
	nat1, nat2, sixToFour := from("[64:ff9b::198.51.100.1]:80"), from("[64:ff9b::198.51.100.2]:80"), from("[2002:c000:221:7::1]:80")
	for _, c := range []struct {
		name     string
		key      Key
		stored   string // commands
		requests requests
		want     string
		warning  string
	}{
		{"schemes", auth, "", requests{token("bearer t"), token("Bearer t"), token("BEARER  t"), token("bearer T")}, "ynny", ""},
		{"Or", own.Or(auth), "", requests{token("bearer t"), token("Bearer t")}, "yn", ""},
		{"Combine", Combine(Address(), auth, own), "", requests{token("bearer t"), token("Bearer t")}, "yn", ""},
		{"addresses in a header", real, "", requests{realIP("2001:db8::1"), realIP("2001:db8::2"), realIP("192.0.2.1"), realIP("192.0.2.1:99")}, "ynyn", ""},
		{"NAT64", Address(), "", requests{nat1, nat2, from("198.51.100.1:80")}, "yyn", ""},
		{"NAT64 without a key", own, "", requests{nat1, nat2, nat1}, "yyn", ""},

		{"usage", auth, "LIMIT|p|bearer t", requests{token("bearer t")}, "n", ""},
		{"usage of a long key", auth, "LIMIT|p|" + fmt.Sprintf("%x", sha256.Sum256([]byte("bearer "+strings.Repeat("t", 300)))), requests{token("bearer " + strings.Repeat("t", 300))}, "n", ""},
		{"usage of a combined key", Combine(Address(), auth, own), "LIMIT|p|8=10.0.0.1 8=bearer t 8=10.0.0.1", requests{token("bearer t")}, "n", ""},
		{"usage of 6to4", Address(), "LIMIT|p|2002:c000:221:7::/64", requests{sixToFour}, "n", ""},
		{"the usage of all behind NAT64", Address(), "LIMIT|p|64:ff9b::/64", requests{nat1, nat2}, "yy", ""},
		{"the usage of all behind a proxy", real, "LIMIT|p|10.0.0.1", requests{realIP("192.0.2.1"), realIP("192.0.2.2")}, "yy", ""},

		{"a block", auth, "OVERRIDE|SET|p|bearer t|BLOCK", requests{token("bearer t")}, "n", ""},
		{"a block and a raise", auth, "OVERRIDE|SET|p|bearer t|BLOCK,OVERRIDE|SET|p|Bearer t|OPEN", requests{token("bearer t")}, "n", ""},
		{"today's block", auth, "OVERRIDE|SET|p|bearer t|OPEN,OVERRIDE|SET|p|Bearer t|BLOCK", requests{token("bearer t")}, "n", ""},
		{"an exemption", auth, "OVERRIDE|SET|p|bearer t|OPEN,LIMIT|p|Bearer t", requests{token("bearer t"), token("bearer t")}, "yy", ""},
		{"a network's block", Address(), "OVERRIDE|SET|p|2002:c000:221::/48|BLOCK", requests{sixToFour}, "n", ""},
		{"a block of NAT64", Address(), "OVERRIDE|SET|p|64:ff9b::/64|BLOCK", requests{nat1}, "n", ""},
		{"the exemption of a proxy's network", real, "OVERRIDE|SET|p|10.0.0.0/8|OPEN", requests{realIP("192.0.2.1"), realIP("192.0.2.1")}, "yn", ""},
		{"the exemption of a proxy", real, "OVERRIDE|SET|p|10.0.0.1|OPEN", requests{realIP("192.0.2.1"), realIP("192.0.2.2"), realIP("192.0.2.1")}, "yyn", ""},
		{"the exemption of NAT64", Address(), "OVERRIDE|SET|p|64:ff9b::/64|OPEN", requests{nat1, nat1, nat2}, "yyy", "several callers share a legacy key"},
		{"the exemption of 6to4", Address(), "OVERRIDE|SET|p|2002:c000:221:7::/64|OPEN", requests{sixToFour, sixToFour}, "yy", ""},

		{"inside another function", func(r *http.Request) string { return "x" + auth(r) }, "LIMIT|p|xbearer t", requests{token("bearer t"), token("bearer t")}, "nn", "is called by another function"},
	} {
		t.Run(c.name, func(t *testing.T) {
			u := upgrade(t, "")
			for command := range strings.FieldsFuncSeq(c.stored, func(r rune) bool { return r == ',' }) {
				u.do(command)
			}
			u.limit(client.Options{Dial: u.server.Dial, Timeout: time.Minute}, c.key)
			if got := u.passes(c.requests...); got != c.want {
				t.Errorf("passed: %s, want %s", got, c.want)
			}
			if log := u.log.String(); strings.Count(log, "\n") != min(len(c.warning), 1) || !strings.Contains(log, c.warning) {
				t.Errorf("the log has %q, want %q", log, c.warning)
			}
		})
	}
}

func TestALaterBlockOfAFormerKeyHoldsAlsoInAnOutage(t *testing.T) {
	const claimLasts = time.Second // until the middleware inspects a former key again
	synctest.Test(t, func(t *testing.T) {
		u := upgrade(t, "")
		u.do("POLICY|SET|p|10|1/h")
		u.limit(client.Options{Direct: u.server, Mode: client.Open}, Header("Authorization"))
		got := u.passes(token("bearer t"))
		u.do("OVERRIDE|SET|p|bearer t|BLOCK")
		time.Sleep(claimLasts)
		got += u.passes(token("bearer t"), token("Bearer t"))
		_ = u.server.Shutdown(t.Context())
		time.Sleep(claimLasts)
		got += u.passes(token("bearer t"))
		if got != "ynyn" {
			t.Errorf("passed: %s", got)
		}
	})
}

func TestAUserWithoutInspectKeepsFormerKeysAndIsWarned(t *testing.T) {
	u := upgrade(t, "user app on nopass ~* +limit +@connection\n")
	u.do("LIMIT|p|bearer t")
	u.limit(client.Options{Dial: u.server.Dial, Username: "app", Password: "any", Timeout: time.Minute}, Header("Authorization"))
	if got := u.passes(token("bearer t"), token("BEARER u")); got != "ny" || strings.Count(u.log.String(), "allow INSPECT for this user") != 1 {
		t.Errorf("passed: %s, and the log has %q", got, &u.log)
	}
}

func TestWithoutAServerOneCallerHasOneCounter(t *testing.T) {
	u := upgraded{handler: New(alone(t), "one", Header("Authorization"))(respond(200))}
	if got := u.passes(token("bearer t"), token("Bearer t"), token("BEARER t")); got != "ynn" {
		t.Errorf("passed: %s", got)
	}
}
