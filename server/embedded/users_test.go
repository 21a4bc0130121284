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
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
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

// followerAndLeader starts a cluster whose leader has no ACL file, so only what the follower sends can protect keys.
func followerAndLeader(t *testing.T, sim *testnet.Network, cfg Config) (follower, leader *Server) {
	configs := threeNodes(t, sim)
	var nodes [3]*Server
	for i := range nodes {
		configs[i].Raft.ElectionTimeout, configs[i].Logger = 0, cfg.Logger
		if i == 0 {
			configs[i].ACLFile, configs[i].SlowlogSlowerThan = cfg.ACLFile, cfg.SlowlogSlowerThan
		}
		nodes[i] = start(t, configs[i])
	}
	for _, s := range nodes {
		waitReady(t, s)
	}
	w := loginAs(t, nodes[1], "")
	testnet.Eventually(t, "n1 leads", func() bool { w.send("RAFT TRANSFER n1"); return nodes[1].group.Status().State == "leader" })
	testnet.Eventually(t, "n0 follows", func() bool {
		return loginAs(t, nodes[0], "root").send("DBSIZE") == "0" && nodes[0].group.FormatLevel() > 5
	})
	return nodes[0], nodes[1]
}

// fillKeys gives the policies api and hidden a denied key and an override each.
func fillKeys(t *testing.T, s *Server) *wire {
	root := loginAs(t, s, "root")
	for _, p := range []string{"api", "hidden"} {
		root.expect(strings.ReplaceAll("POLICY SET @ 1 1/d\nLIMIT @ ann\nLIMIT @ ann\nOVERRIDE SET @ bob BLOCK", "@", p), `OK \| \[1 .* \| \[0 .* \| OK`)
	}
	return root
}

// keyless are the commands that name no key, policy or channel that needs protection. Whoever adds a command must
// either list it here, or make the ACL find its keys.
var keyless = strings.Fields(`policy|get policy|list override|list override|find override|scan usagescan gap|list rules|* top stats dbsize scan keys randomkey
	multi exec discard unwatch script|* unsubscribe punsubscribe pubsub|* hello auth select ping echo quit reset client|*
	command|* info config|* slowlog|* latency|* save bgsave lastsave time debug|stamp readonly readwrite asking role wait cluster|*
	raft|leader raft|info raft|server raft|transfer raft|snapshot shards|list shards|help sentinel|* acl|*`)

func TestUsersAreLimitedInEveryCommand(t *testing.T) {
	for _, name := range []string{"single", "follower"} {
		t.Run(name, func(t *testing.T) {
			testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
				var log logBuffer
				cfg := Config{ACLFile: writeUsers(t, "", someUsers), Logger: log.logger(), SlowlogSlowerThan: new(time.Duration)}
				var s *Server
				if name == "single" {
					s = start(t, cfg)
				} else {
					s, _ = followerAndLeader(t, sim, cfg)
				}
				root := fillKeys(t, s)
				const state = "POLICY GET hidden\nOVERRIDE LIST hidden\nTYPE hidden:ann\nDBSIZE"
				before := root.send(state)
				walkCommands(t, s)
				listings(t, s)
				if after := root.send(state); after != before {
					t.Errorf("the state was %s, and is %s", before, after)
				}
				root.expect(`EVAL "return redis.call('policy','set','far',1,'1/s')" 0`, "OK")
				testnet.Eventually(t, "the node that runs a script logs who has sent it", func() bool {
					return regexp.MustCompile(`msg=audit user=root client=\S+ via=script action="POLICY SET far 1 1/s" result=ok`).MatchString(log.String())
				})
			})
		})
	}
}

func walkCommands(t *testing.T, s *Server) {
	stranger, nobody, tenant, app := loginAs(t, s, ""), loginAs(t, s, "nobody"), loginAs(t, s, "tenant"), loginAs(t, s, "app")
	var ofApp []string
	for _, c := range s.info.Commands.All {
		name := c.FullName()
		if c.Sub != nil || slices.Contains([]string{"auth", "hello", "quit", "reset"}, name) {
			continue
		}
		words := strings.Split(name, "|")
		outer := words[0]
		for len(words) < max(c.Arity, -c.Arity) {
			words = append(words, "hidden")
		}
		if c.Group == "scripts" && c.Store() {
			words = []string{name, "x", "1", "hidden"}
		}
		call := strings.Join(words, " ")
		denied := regexp.QuoteMeta("NOPERM User nobody has no permissions to run the '" + name + "' command")
		stranger.expect(call, "NOAUTH .*")
		nobody.expect(call, "(EXECABORT .*)?"+denied)
		if !strings.Contains(app.send(call), "no permissions to run") && !strings.Contains(" client command sentinel ", " "+outer+" ") {
			ofApp = append(ofApp, name)
		}
		if slices.Contains(keyless, name) || slices.Contains(keyless, outer+"|*") || c.Name == "help" {
			continue
		}
		const foreign = "No permissions to access a (key|channel)"
		tenant.expect(call, "NOPERM "+foreign)
		if name != "watch" {
			tenant.expect("MULTI\n"+call+"\nEXEC", `OK \| NOPERM `+foreign+` \| EXECABORT .*`)
		}
		tenant.expect(`EVAL "return redis.pcall(unpack(ARGV))" 0 `+call, "ERR ACL failure in script: "+foreign)
	}
	want := "limit limitall check throttle leak window refund cl.throttle inspect settle usage unrecorded|get unrecorded|add unrecorded|help acquire renew release borrow policy|get select ping echo readonly readwrite asking wait raft|leader"
	if got := strings.Join(ofApp, " "); got != want {
		t.Errorf("+@limiter +@connection allows %s, want %s", got, want)
	}
}

func listings(t *testing.T, s *Server) {
	tenant := loginAs(t, s, "tenant")
	for _, call := range []string{"KEYS *", "SCAN 0 COUNT 100000", "RANDOMKEY", "OVERRIDE FIND * COUNT 1", "OVERRIDE SCAN 0 COUNT 2000", "TOP DENIED 1", "REFUSALS FIND ann"} {
		routes := []string{call, "MULTI\n" + call + "\nEXEC"}
		if !strings.HasPrefix(call, "TOP") && !strings.HasPrefix(call, "REF") {
			script := `EVAL "return redis.call(unpack(ARGV))" 0 ` + call
			routes = append(routes, script, "MULTI\n"+script+"\nEXEC", "GET api:x\n"+script+"\nMULTI\n"+script+"\nEXEC")
		}
		for _, route := range routes {
			if got := tenant.send(route); strings.Contains(got, "hidden") || !strings.Contains(got, "api:") {
				t.Errorf("%q: %s", route, got)
			}
		}
	}
	tenant.expect("OVERRIDE LIST hidden", `\[\]`)
	if got := tenant.send("SLOWLOG GET -1"); strings.Contains(got, "LIST hidden") || !strings.Contains(got, "OVERRIDE (redacted) (redacted)") {
		t.Errorf("SLOWLOG: %.200s", got)
	}
	tenant.expect("LIMITALL api x 1 hidden x 1\nLIMIT api x PEEK", noKey+` \| \[1 1 1 .*`)
	tenant.expect(`EVAL "return {redis.acl_check_cmd('get','hidden') or 0, redis.acl_check_cmd('get','api:a')}" 0`, `\[0 1\]`)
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
	root.expect("ACL LOAD", `ERR .*users.acl:7: word 3: \+gte: stint has no such command; the users from before stay in use`)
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
	_, err := Start(t.Context(), Config{ACLFile: writeUsers(t, "", "user default on nopass\n"), Password: "old"})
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

func TestUsersAreLimitedOnEveryRoute(t *testing.T) {
	s := start(t, Config{ACLFile: writeUsers(t, "", someUsers+"user guest on nopass ~* +@all\n")})
	root := fillKeys(t, s)
	// The routes come from the source, so that a new one cannot be missed.
	var routes []string
	for _, file := range []string{"../page/page.go", "../admin/handler.go"} {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`"(/[a-z/.]*)"`).FindAllSubmatch(source, -1) {
			routes = append(routes, string(m[1]))
		}
	}
	if !slices.Contains(routes, "/api/top") || !slices.Contains(routes, "/metrics") {
		t.Fatalf("the routes are %v", routes)
	}
	visit(s, "root", "/api/top", "") // its answer is cached
	const state = "OVERRIDE FIND *\nKEYS hidden*\nKEYS api*"
	before := root.send(state)
	for _, route := range routes {
		for _, user := range []string{"", "stranger", "guest", "nobody", "app", "narrow", "tenant"} {
			for _, query := range []string{"", "?part=ann", "?part=bob", "?key=ann", "?key=hidden:bob"} {
				if _, body := visit(s, user, route+query, ""); strings.Contains(body, "hidden:") {
					t.Errorf("%s sees in %s: %.300s", user, route+query, body)
				}
			}
			visit(s, user, route, `{"key":"hidden:ann","action":"reset"}`)
		}
	}
	for _, action := range []string{"reset", "raise", "exempt", "block"} {
		if code, body := visit(s, "viewer", "/api/key", `{"key":"api:ann","action":"`+action+`"}`); code != 403 || !strings.Contains(body, "NOPERM") {
			t.Errorf("viewer, %s: %d %s", action, code, body)
		}
	}
	if after := root.send(state); after != before {
		t.Errorf("the state was %s, and is %s", before, after)
	}
	for _, tc := range []struct{ user, path, want string }{
		{"viewer", "/api/key?key=hidden:ann", `"read_only":true`}, {"viewer", "/api/top", "hidden:ann"}, {"viewer", "/api/keys?part=ann", "hidden:ann"},
		{"narrow", "/api/key?key=api:ann", `"allowed":false`}, {"narrow", "/api/top", "api:ann"}, {"narrow", "/api/keys?part=ann", "api:ann"},
		{"", "/api/status", `"password":true,"users":true`},
	} {
		if code, body := visit(s, tc.user, tc.path, ""); code != 200 || !strings.Contains(body, tc.want) {
			t.Errorf("%s, %s: %d %.300s", tc.user, tc.path, code, body)
		}
	}
	if code, body := visit(s, "tenant", "/api/key", `{"key":"api:ann","action":"reset"}`); code != 200 || !strings.Contains(body, `"allowed":true`) {
		t.Errorf("tenant cannot reset its key: %d %s", code, body)
	}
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
