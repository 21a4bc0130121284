package embedded

import (
	"bufio"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/server/resp"
)

const someUsers = `user root on >root-secret ~* &* +@all
user app on >app-secret ~api:* +@limiter +@connection
user tenant on >tenant-secret ~api:* &api:* +@all
user viewer on >viewer-secret %R~* +@read +time
user narrow on >narrow-secret %R~api:* +@read +time
user nobody on >nobody-secret ~* &*
`

func writeUsers(t *testing.T, path, text string) string {
	t.Helper()
	if path == "" {
		path = filepath.Join(t.TempDir(), "users.acl")
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// wire is one connection, whose replies are plain text.
type wire struct {
	t *testing.T
	net.Conn
	r *bufio.Reader
}

func loginAs(t *testing.T, s *Server, user string) *wire {
	t.Helper()
	c, err := s.Dial(t.Context(), "", "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(2 * patience))
	w := &wire{t, c, bufio.NewReader(c)}
	if user != "" {
		w.expect("AUTH "+user+" "+user+"-secret", "OK")
	}
	return w
}

// send sends inline commands, one a line, as one pipeline. It returns the replies, joined by " | ".
func (w *wire) send(commands string) string {
	fmt.Fprint(w, commands+"\n")
	var all []string
	for range strings.Count(commands, "\n") + 1 {
		reply, err := resp.Read(w.r)
		if err != nil {
			return strings.Join(append(all, "closed"), " | ")
		}
		all = append(all, plain(reply))
	}
	return strings.Join(all, " | ")
}

func plain(r resp.Reply) string {
	if r.Kind != '*' {
		return r.Text
	}
	var all []string
	for _, item := range r.Items {
		all = append(all, plain(item))
	}
	return "[" + strings.Join(all, " ") + "]"
}

// expect compares the replies with a regular expression.
func (w *wire) expect(commands, want string) {
	w.t.Helper()
	if got := w.send(commands); !regexp.MustCompile("^(?s:" + want + ")$").MatchString(got) {
		w.t.Errorf("%q: %q, want %q", commands, got, want)
	}
}

const noKey = "NOPERM No permissions to access a key"

// fillKeys gives the policies api and hidden a denied key and an override each.
func fillKeys(t *testing.T, s *Server) *wire {
	root := loginAs(t, s, "root")
	for _, p := range []string{"api", "hidden"} {
		root.expect(strings.ReplaceAll("POLICY SET @ 1 1/d\nLIMIT @ ann\nLIMIT @ ann\nOVERRIDE SET @ bob BLOCK", "@", p), `OK \| \[1 .* \| \[0 .* \| OK`)
	}
	return root
}

func TestAPipelineIsCheckedByTheUserOfEachCommand(t *testing.T) {
	s := start(t, Config{ACLFile: writeUsers(t, "", someUsers)})
	w := loginAs(t, s, "root")
	w.expect("INCR n\nAUTH tenant tenant-secret\nINCR n\nINCR api:n\nNOSUCH\nINCR n\nINCR api:n\nAUTH root wrong\nINCR n\nHELLO 2 AUTH root root-secret\nINCR n\nRESET\nINCR n",
		`1 \| OK \| `+noKey+` \| 1 \| ERR unknown.* \| `+noKey+` \| 2 \| WRONGPASS.* \| `+noKey+` \| \[.*\] \| 2 \| RESET \| NOAUTH .*`)
	root := loginAs(t, s, "root")
	root.expect("ACL LOG 2", `\[\[count 3 reason key context toplevel object n username tenant .*\] \[count 1 reason auth context toplevel object AUTH username root .*`)
	root.expect("INFO stats", `.*acl_access_denied_auth:1\s+acl_access_denied_cmd:0\s+acl_access_denied_key:3\s.*`)
	root.expect("CONFIG SET requirepass ''", "ERR .*with --aclfile, passwords change only in files.*")
	root.expect("ACL SETUSER x on", "ERR ACL SETUSER is not supported.*")
	root.expect("ACL GETUSER default", `\[flags \[off .*`)
}

func TestAReloadReachesOpenConnections(t *testing.T) {
	path := writeUsers(t, "", someUsers+"user default on nopass +ping\n")
	s := start(t, Config{ACLFile: path})
	root, anonymous, app, viewer := loginAs(t, s, "root"), loginAs(t, s, ""), loginAs(t, s, "app"), loginAs(t, s, "viewer")
	queued, subscriber := loginAs(t, s, "tenant"), loginAs(t, s, "tenant")
	anonymous.expect("PING\nFLUSHALL", `PONG \| NOPERM .*`)
	queued.expect("MULTI\nINCR api:a\nINCR api:b", `OK \| QUEUED \| QUEUED`)
	subscriber.expect("SUBSCRIBE api:news", `\[subscribe api:news 1\]`)

	writeUsers(t, path, someUsers+"user typo +gte\n")
	root.expect("ACL LOAD", `ERR .*users.acl:7: word 3: \+gte: stint has no such command; the previously loaded users remain in effect`)
	root.expect("INFO server", `.*reload_failing:aclfile.*`)
	app.expect("PING", "PONG")

	writeUsers(t, path, "user root on >new ~* &* +@all\nuser tenant on >tenant-secret ~api:a +@all\nuser viewer off >viewer-secret +@all\n")
	root.expect("ACL LOAD\nACL USERS", `OK \| \[default root tenant viewer\]`)
	queued.expect("EXEC", `\[1 NOPERM ACLs rules changed .*key\]`)
	for name, w := range map[string]*wire{"without the default line": anonymous, "removed": app, "off": viewer, "without its channel": subscriber} {
		if _, err := w.r.ReadByte(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a connection %s is still open: %v", name, err)
		}
	}
	loginAs(t, s, "").expect("PING\nAUTH root root-secret\nAUTH root new", `NOAUTH .* \| WRONGPASS .* \| OK`)
	root.expect("CLIENT KILL USER tenant", "1")
}

func TestRequirepassIsTheDefaultUserBesideAFile(t *testing.T) {
	s := start(t, Config{ACLFile: writeUsers(t, "", someUsers), Password: "old"})
	loginAs(t, s, "").expect("PING\nAUTH old\nACL WHOAMI\nFLUSHALL", `NOAUTH .* \| OK \| default \| OK`)
	_, err := Start(t.Context(), Config{ACLFile: writeUsers(t, "", "user default on nopass\n"), Password: "old", Durability: DurabilityNone})
	if err == nil || !strings.Contains(err.Error(), "remove one of them") {
		t.Errorf("two passwords for default: %v", err)
	}
}

func TestADeniedKeyDoesNotOpenTheClientsBreaker(t *testing.T) {
	s := start(t, Config{ACLFile: writeUsers(t, "", someUsers)})
	fillKeys(t, s)
	c := clientOf(t, client.Options{Dial: s.Dial, Username: "app", Password: "app-secret", Mode: client.Open, Failures: 1})
	for range 3 {
		if r, err := c.Limit(t.Context(), "hidden", "ann"); !errors.Is(err, client.ErrNoPermission) || r.Allowed {
			t.Fatalf("%+v, %v", r, err)
		}
	}
	if r, err := c.Limit(t.Context(), "api", "ann"); err != nil || r.Allowed {
		t.Errorf("%+v, %v", r, err)
	}
	if _, err := client.New(client.Options{Dial: s.Dial, Username: "app"}); err == nil {
		t.Error("a user without a password would be the default user")
	}
}

// visit sends a request to the admin UI. A body makes it a POST.
func visit(s *Server, user, path, body string) (int, string) {
	r, w := httptest.NewRequest("GET", "http://localhost"+path, nil), httptest.NewRecorder()
	if body != "" {
		r = httptest.NewRequest("POST", "http://localhost"+path, strings.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
	}
	if user != "" {
		r.SetBasicAuth(user, user+"-secret")
	}
	s.AdminHandler().ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

func TestEveryAdministrativeChangeIsAudited(t *testing.T) {
	var log logBuffer
	path := writeUsers(t, "", someUsers)
	s := start(t, Config{ACLFile: path, Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError}))})
	root := loginAs(t, s, "root")
	root.send("POLICY SET api 1 1/d")
	root.send("LIMIT api ann\nOVERRIDE SET api bob BLOCK NOTE \"a\\nb\"\nPOLICY SET bad x y\nSET own:1 1\nDEL own:1\nDEL own:2 api:x\nPOLICY LIST")
	root.send("CONFIG SET requirepass hunter2\nCONFIG SET requirepas hunter2\nCONFIG SET maxclients 50\nCONFIG GET *\nACL LOG\nACL LOAD\nACL SETUSER x >hunter2")
	root.send("MULTI\nGET a\nOVERRIDE DEL api bob\nPOLICY DEL ''\nEXEC\nMULTI\nFLUSHALL\nDISCARD")
	root.send(`EVAL "redis.call('override','set','api','eve','OPEN')" 0`)
	loginAs(t, s, "app").send("FLUSHALL")
	visit(s, "tenant", "/api/key", `{"key":"api:ann","action":"reset"}`)
	s.Reload(t.Context())
	root.send("UNBAN api:y\nDEL api:y\nPOLICY DEL api\nMULTI\nFLUSHDB\nSLOWLOG RESET\nAUTH app app-secret\nEXEC")

	var got []string
	for _, m := range regexp.MustCompile(`msg=audit (.*)`).FindAllStringSubmatch(log.String(), -1) {
		got = append(got, regexp.MustCompile(` client=\S+`).ReplaceAllString(m[1], " client"))
	}
	want := []string{
		`user=root client via=resp action="POLICY SET api 1 1/d" result=ok`,
		`user=root client via=resp action="OVERRIDE SET api bob BLOCK NOTE \"a\\nb\"" result=ok`,
		`user=root client via=resp action="POLICY SET bad x y" result=ERR`,
		`user=root client via=resp action="DEL api:x" result=ok`,
		`user=root client via=resp action="CONFIG SET requirepass (redacted)" result=ERR`,
		`user=root client via=resp action="CONFIG SET (redacted) (redacted)" result=ERR`,
		`user=root client via=resp action="CONFIG SET maxclients 50" result=ok`,
		`user=root client via=resp action="ACL LOAD" result=ok`,
		`user=root client via=multi action="OVERRIDE DEL api bob" result=ok`,
		`user=root client via=multi action="POLICY DEL \"\"" result=ERR`,
		`user=root client via=script action="OVERRIDE SET api eve OPEN" result=ok`,
		`user=tenant client via=admin-ui action="DEL api:ann" result=ok`,
		`via=Reload action="reload aclfile ` + path + `" result=ok`,
		`user=root client via=resp action="UNBAN api:y" result=ok`,
		`user=root client via=resp action="DEL api:y" result=ok`,
		`user=root client via=resp action="POLICY DEL api" result=ok`,
		`user=root client via=multi action="SLOWLOG RESET" result=ok`,
		`user=root client via=multi action=FLUSHDB result=ok`,
	}
	if !slices.Equal(got, want) || strings.Contains(log.String(), "hunter2") || strings.Contains(log.String(), "-secret") {
		t.Errorf("the log is\n%s\nwant\n%s", &log, strings.Join(want, "\n"))
	}
}

func TestRejectedLoginsAreShownOnlyToAUserWhoReadsAllKeys(t *testing.T) {
	s := start(t, Config{ACLFile: writeUsers(t, "", someUsers)})
	loginAs(t, s, "").expect("AUTH root wrong", "WRONGPASS .*")
	loginAs(t, s, "root").expect("INFO logins", ".*rejected_logins0_user:root.*")
	loginAs(t, s, "tenant").expect("INFO logins", `# Logins\s*`)
}
