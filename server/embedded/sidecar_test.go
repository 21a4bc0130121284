package embedded

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rlspb "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/health"
)

const (
	gatewayRules = `rules:
- {name: key, match: {path: /key}, key: "header:X-Key", limit: token-bucket 3 1/d}
- {name: address, match: {path: /key}, key: ip, limit: fixed-window 5 1h}
- {name: watched, match: {path: /key}, key: ip, limit: token-bucket 1 1/d, shadow: true}
- {name: named, match: {path: /named}, key: "header:X-Key", policy: api}
- {name: strict, match: {path: /strict}, key: ip, limit: token-bucket 3 1/d, fail: closed}
- {name: hot, match: {path: /hot}, key: "header:X-Key", policy: hot}
- {name: inline, match: {path: /inline}, key: "header:X-Key", limit: token-bucket 1000000 1000000/10s}
`
	gatewayEnvoyRules = `domain: shop
descriptors:
- {key: user, rate_limit: {unit: day, requests_per_unit: 3}}
- {key: named, policy: api}
- {key: hot, policy: hot}
`
)

// withRules adds the rules above, and a gRPC port.
func withRules(t *testing.T, c Config) Config {
	c.RulesFile, c.EnvoyRulesPath = file(t, "rules.yaml", gatewayRules), file(t, "envoy.yaml", gatewayEnvoyRules)
	c.GRPCAddr, c.TrustedProxies = "127.0.0.1:0", []string{"192.0.2.1"}
	return c
}

// startUpstream starts a server on a port, with a stopped clock and the policy api.
func startUpstream(t *testing.T, sim *testnet.Network, c Config) *Server {
	c.Network = sim.Host("upstream")
	c.DebugClock = new(int64(1e18))
	if c.Addrs == nil {
		c.Addrs = []string{"127.0.0.1:0"}
	}
	s := start(t, c)
	if c.ACLFile == "" && c.Password == "" {
		wantReplies(t, s, "POLICY SET api 4 1/d", "OK")
	}
	return s
}

func addrOf(s *Server) string { return s.Addrs().Redis[0].String() }

func startSidecar(t *testing.T, sim *testnet.Network, c Config, addrs ...string) *Server {
	c.Upstream.Addrs = addrs
	if c.Network == nil {
		c.Network = sim.Host("sidecar")
	}
	return start(t, withRules(t, c))
}

func readySidecar(t *testing.T, sim *testnet.Network, c Config, addrs ...string) *Server {
	s := startSidecar(t, sim, c, addrs...)
	waitReady(t, s)
	return s
}

func awaitDown(t *testing.T, s *Server, why string) {
	t.Helper()
	testnet.Eventually(t, "the upstream is down with "+why, func() bool { return strings.Contains(infoOf(s)["upstream_why_down"], why) })
}

// viaHTTP sends a request of a caller at an address, and returns all that the caller learns.
func viaHTTP(s *Server, path, key, from string) string {
	w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "http://localhost"+path, nil)
	if body, ok := strings.CutPrefix(key, "POST "); ok {
		r = httptest.NewRequest("POST", "http://localhost"+path, strings.NewReader(body))
	}
	r.Header.Set("X-Key", key)
	r.Header.Set("X-Forwarded-For", from)
	s.Handler().ServeHTTP(w, r)
	return fmt.Sprint(w.Code, " ", w.Header(), " ", w.Body)
}

// viaEnvoy returns a function that calls Envoy's service by gRPC.
func viaEnvoy(t *testing.T, s *Server) func(key, value string) string {
	service := rlspb.NewRateLimitServiceClient(grpcOf(t, s))
	return func(key, value string) string {
		d := &common.RateLimitDescriptor{Entries: []*common.RateLimitDescriptor_Entry{{Key: key, Value: value}}}
		r, err := service.ShouldRateLimit(t.Context(), &rlspb.RateLimitRequest{Domain: "shop", Descriptors: []*common.RateLimitDescriptor{d}})
		if err != nil {
			return err.Error()
		}
		return fmt.Sprint(r.OverallCode, " ", r)
	}
}

// rawReplies returns the bytes that a server replies to inline commands.
func rawReplies(t *testing.T, s *Server, commands string) string {
	c, err := s.Dial(t.Context(), "", "")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(patience))
	go io.WriteString(c, strings.ReplaceAll(commands+";QUIT;", ";", "\r\n"))
	all, _ := io.ReadAll(c)
	_, replies, _ := strings.Cut(string(all), "+PONG\r\n") // HELLO describes the connection
	return replies
}

func wantIn(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("want %q in %s", part, got)
		}
	}
}

func TestSidecarAnswersAsItsUpstreamWould(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		var log logBuffer
		direct, up := startUpstream(t, sim, withRules(t, Config{})), startUpstream(t, sim, Config{Logger: log.logger()}) // without rules
		sidecar := readySidecar(t, sim, Config{}, addrOf(up))
		same := func(what string, ask func(*Server) string) (reply string) {
			t.Helper()
			want, got := ask(direct), ask(sidecar)
			if got != want || got == "" {
				t.Errorf("%s\n got %q\nwant %q", what, got, want)
			}
			return got
		}
		const commands = "PING;LIMIT api a;LIMIT api a 9;LIMIT api a 2 PEEK;LIMIT api a 9 ATMOST;LIMIT api a SHADOW;REFUND api:a 2;LIMIT none a;LIMIT api a x;" +
			"LIMIT api b FROM 10.0.0.1;LIMITALL api c 3 fixed-window:4:1m c 3;LIMITALL api c 1 fixed-window:4:1m c 3;ECHO between;" +
			"THROTTLE t 2 1/s;WINDOW t 2 1s;WINDOW w 2 1s LOG;LEAK l 2 1/s;CL.THROTTLE c 1 1 60;ACQUIRE q 1 1m ID x;ACQUIRE q 1 1m ID y;RENEW q x 2m;" +
			"INSPECT q;RELEASE q x;INSPECT nothing;POLICY GET api;MULTI;LIMIT api m;LIMIT none m;INSPECT api:m;EXEC;MULTI;EXEC;MULTI;LIMIT;EXEC"
		for _, first := range []string{"HELLO 2", "HELLO 3;SELECT 1", "SELECT 15"} {
			wantIn(t, same(first, func(s *Server) string { return rawReplies(t, s, first+";"+commands) }), "+quota\r\n", "EXECABORT")
		}
		envoy := map[*Server]func(key, value string) string{direct: viaEnvoy(t, direct), sidecar: viaEnvoy(t, sidecar)}
		for _, r := range [][2]string{
			{"/limit/api/h"}, {"/limit/token-bucket:2:1%2Fd/h?cost=2"}, {"/limit/none/h"}, {"/check/key", "k1"}, {"/check/key", "k2"}, {"/check/named", "n"},
			{"/v1/check", `POST {"checks": [{"policy": "api", "key": "v"}, {"policy": "fixed-window:2:1h", "key": "v"}]}`}, {"/json", "POST " + annAsJSON},
		} {
			var last string
			for range 5 {
				last = same(r[0], func(s *Server) string { return viaHTTP(s, r[0], r[1], "198.51.100.7") })
			}
			if !strings.HasPrefix(last, "4") {
				t.Errorf("%s is not refused: %s", r[0], last)
			}
		}
		for _, key := range []string{"user", "named"} {
			var last string
			for range 5 {
				last = same(key, func(s *Server) string { return envoy[s](key, "bob") })
			}
			wantIn(t, last, "OVER_LIMIT")
		}
		keys := strings.Fields(strings.Trim(pipelined(t, direct, "KEYS *"), "[]"))
		for _, key := range append(keys, "") {
			ask := "INSPECT " + key
			if key == "" {
				ask = "DBSIZE"
			}
			wantReplies(t, up, ask, pipelined(t, direct, ask))
		}
		wantIn(t, strings.Join(keys, " "), "@address:", "@shop:")
		if n := strings.Count(log.String(), "ENFORCE"); n != 1 {
			t.Errorf("the upstream's audit log has %d requests of gateways, want the first", n)
		}
	})
}

func TestSidecarKeepsTheRepliesOfManyClientsApart(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		up := startUpstream(t, sim, Config{})
		sidecar := readySidecar(t, sim, Config{}, addrOf(up))
		var clients sync.WaitGroup
		for i := range 16 {
			clients.Go(func() {
				w := loginAs(t, sidecar, "")
				for n := range 30 {
					most := 1000 * (i + 1)
					got := w.send(fmt.Sprintf("WINDOW k%d %d 1s FIXED\nECHO %d\nWINDOW k%[1]d %d 1s FIXED", i, most, n))
					if want := fmt.Sprintf("[1 %d %d 0 1000] | %d | [1 %[1]d %[4]d 0 1000]", most, most-2*n-1, n, most-2*n-2); got != want {
						t.Errorf("%s, want %s", got, want)
						return
					}
				}
			})
		}
		clients.Wait()
		if n := strings.Count(pipelined(t, up, "CLIENT LIST"), "name=stint-sidecar"); n != 2 {
			t.Errorf("the sidecar has %d connections, want 2", n)
		}
	})
}

func TestSidecarNamesItsUpstreamForAllElse(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		up := startUpstream(t, sim, Config{})
		sidecar := readySidecar(t, sim, Config{}, addrOf(up))
		w := loginAs(t, sidecar, "")
		for command := range strings.SplitSeq("GET k;SET k v;DEL k;DBSIZE;SCAN 0;FLUSHALL;SAVE;LASTSAVE;STATS;TOP BUSY;REFUSALS k;POLICY LIST;POLICY SET p 1 1/s;OVERRIDE LIST api;RULES LIST;"+
			"EVAL x 0;SCRIPT LOAD x;PUBLISH c m;SUBSCRIBE c;WATCH k;ROLE;SENTINEL MASTERS;SENTINEL x;RAFT LEADER;RAFT BACKUP", ";") {
			wantIn(t, w.send(command), "ERR this is a sidecar", addrOf(up))
		}
		wantReplies(t, sidecar, "LIMIT api k;GET k;LIMIT api k;MULTI;LIMIT api k;INCR k;EXEC;MULTI;SELECT 1;EXEC;LIMIT api k 0",
			"[1 4 3 0 86400000 ok] ERR [1 4 2 0 172800000 ok] OK QUEUED ERR EXECABORT OK ERR EXECABORT [1 4 2 0 172800000 ok]")
		wantIn(t, fmt.Sprint(redisOf(t, sidecar).Do(t.Context(), "INSPECT", strings.Repeat("k", 4097)).Err()), "at most 4096 bytes")
		wantIn(t, fmt.Sprint(sidecar.Backup(t.Context(), io.Discard)), "sidecar", addrOf(up))
		wantIn(t, w.send("INFO keyspace"), "sidecar", addrOf(up))
		for _, path := range []string{"/", "/api/status"} {
			wantIn(t, get(sidecar.AdminHandler(), path).Body.String(), "This is a sidecar", addrOf(up))
		}
		metrics := get(sidecar.AdminHandler(), "/metrics").Body.String()
		wantIn(t, metrics, `stint_upstream_up{upstream="`+addrOf(up)+`"} 1`, "stint_sidecar_forwarded_total 3")
		if strings.Contains(metrics, "stint_buckets") {
			t.Error("the metrics count the sidecar's keys")
		}
		if r, err := clientOf(t, client.Options{Direct: sidecar}).Limit(t.Context(), "api", "k"); err != nil || r.Remaining != 1 {
			t.Errorf("in the process: %+v, %v", r, err)
		}
		if r, err := clientOf(t, client.Options{Dial: sidecar.Dial}).Limit(t.Context(), "api", "k"); err != nil || r.Reason != "ok" || r.Remaining != 0 {
			t.Errorf("the Go client: %+v, %v", r, err)
		}
	})
}

func TestSidecarUsesFailureModesInAnOutage(t *testing.T) {
	for mode, want := range map[FailMode]struct{ resp, limit, check, envoy string }{
		FailError:  {"CLUSTERDOWN CLUSTERDOWN CLUSTERDOWN", "503 503 503", "503 503 503", "Unavailable"},
		FailOpen:   {"[1 4 0 0 0 open] [1 4 0 0 0 open] [1 4 0 0 0 open]", "200 200 200", "200 200 200", "OK "},
		FailClosed: {"[0 4 0 1000 0 closed] [0 4 0 1000 0 closed] [0 4 0 1000 0 closed]", "503 503 503", "503 503 503", "OVER_LIMIT"},
		FailLocal:  {"[1 2 1 0 ", "200 200 429", "200 200 429", "OVER_LIMIT"},
	} {
		t.Run(string(mode), func(t *testing.T) {
			testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
				var log logBuffer
				addr := sim.Addr()
				up := startUpstream(t, sim, Config{Addrs: []string{addr}})
				wantReplies(t, up, "POLICY SET own 4 1/d FAIL closed;POLICY SET watched 4 1/d SHADOW FAIL closed", "OK OK")
				sidecar := readySidecar(t, sim, Config{Fail: mode, Upstream: Upstream{Sidecars: 2}, Logger: log.logger()}, addr)
				wantReplies(t, sidecar, "LIMIT api before", "[1 4 3 0 86400000 ok]")
				up.Shutdown(t.Context())
				awaitDown(t, sidecar, "connection refused")

				wantIn(t, pipelined(t, sidecar, "LIMIT api a;LIMIT api a;LIMIT api a"), want.resp)
				wantReplies(t, sidecar, "LIMIT own a;LIMIT watched a", "[0 4 0 1000 0 closed] [1 4 0 0 0 open]")
				wantReplies(t, sidecar, "REFUND api:a 1", "CLUSTERDOWN")
				statuses := func(path string) string {
					return viaHTTP(sidecar, path, "c", "")[:4] + viaHTTP(sidecar, path, "c", "")[:4] + viaHTTP(sidecar, path, "c", "")[:3]
				}
				wantIn(t, statuses("/limit/api/b"), want.limit)
				wantIn(t, statuses("/check/named"), want.check)
				wantIn(t, statuses("/check/strict"), "503 503 503")
				envoy := viaEnvoy(t, sidecar)
				envoy("named", "e")
				envoy("named", "e")
				wantIn(t, envoy("named", "e"), want.envoy)

				if w := get(sidecar.AdminHandler(), "/readyz"); w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), addr) {
					t.Errorf("/readyz: %d %s", w.Code, w.Body)
				}
				if serves := get(sidecar.AdminHandler(), "/readyz?serving").Code == http.StatusOK; serves != (mode == FailOpen || mode == FailLocal) {
					t.Errorf("/readyz?serving passes: %v", serves)
				}
				wantIn(t, fmt.Sprint(health.Judge(infoOf(sidecar))), "cannot reach its upstream", addr)
				wantIn(t, log.String(), "no decision can be made")

				startUpstream(t, sim, Config{Addrs: []string{addr}})
				waitReady(t, sidecar)
				wantReplies(t, sidecar, "LIMIT api a", "[1 4 3 0 86400000 ok]")
			})
		})
	}
}

func TestSidecarStartsInAnOutageAndFollowsPolicies(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		addr := sim.Addr()
		sidecar := startSidecar(t, sim, Config{Fail: FailLocal}, addr)
		awaitDown(t, sidecar, "connection refused")
		wantIn(t, pipelined(t, sidecar, "LIMIT token-bucket:4:1/d k"), "[1 4 3 0 ", " local]")
		wantReplies(t, sidecar, "LIMIT api k", "CLUSTERDOWN")

		up := startUpstream(t, sim, Config{Addrs: []string{addr}})
		waitReady(t, sidecar)
		wantReplies(t, up, "POLICY DEL api;POLICY SET new fixed-window 7 1m", "1 OK")
		testnet.Eventually(t, "the header has the new policy", func() bool { return strings.Contains(viaHTTP(sidecar, "/limit/new/k?cost=0", "", ""), "q=7;w=60") })
		if p := sidecar.ks.Begin(0).Policy([]byte("api")); p != nil {
			t.Errorf("the sidecar keeps %v", p)
		}
	})
}

func TestSidecarRefusesToBeAnUpstream(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		addr := sim.Addr()
		sidecar := startSidecar(t, sim, Config{Addrs: []string{addr}}, addr)
		awaitDown(t, sidecar, "cannot be an upstream")
		wantReplies(t, sidecar, "THROTTLE k 1 1/s", "CLUSTERDOWN")
	})
}

// sidecarRights is the line of docs/guides/hot-keys.md.
func sidecarRights(t *testing.T) string {
	page, err := os.ReadFile("../../docs/guides/hot-keys.md")
	_, line, found := strings.Cut(string(page), "\nuser sidecar on >a-long-password ")
	if err != nil || !found {
		t.Fatalf("docs/guides/hot-keys.md has no user: %v", err)
	}
	line, _, _ = strings.Cut(line, "\n")
	return line
}

func TestSidecarLogsInAndShowsDenials(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		var log logBuffer
		p := newPKI(t)
		users := writeUsers(t, "", "user default off\nuser sidecar on >right "+sidecarRights(t)+"\nuser narrow on >right ~api:* +@limiter\n")
		up := startUpstream(t, sim, p.mutual(Config{Addrs: []string{"tls:127.0.0.1:0"}, ACLFile: users, PoliciesFile: file(t, "p.yaml", policiesWith(4)+"  hot: {token-bucket: {capacity: 4, rate: 1/d}}\n")}))
		var own Raft
		issue(t, p.ca, inDays(100)).trusting(p.ca.cert).install(t, &own)
		u := Upstream{User: "sidecar", PasswordFile: file(t, "password", "wrong\n"), TLSCA: own.TLSCA, TLSCert: own.TLSCert, TLSKey: own.TLSKey}
		sidecar := startSidecar(t, sim, Config{Upstream: u, Logger: log.logger()}, "tls:"+addrOf(up))
		awaitDown(t, sidecar, "WRONGPASS")
		wantReplies(t, sidecar, "LIMIT api k", "CLUSTERDOWN")
		testnet.Eventually(t, "it is logged", func() bool { return strings.Contains(log.String(), "WRONGPASS") })
		if err := os.WriteFile(u.PasswordFile, []byte("right\n"), 0o600); err != nil || sidecar.Reload(t.Context()) != nil {
			t.Fatal(err, log.String())
		}
		waitReady(t, sidecar)
		wantReplies(t, sidecar, "SELECT 1;MULTI;LIMIT api k;EXEC", "OK OK QUEUED [[1 4 3 0 86400000 ok]]")
		wantIn(t, viaHTTP(sidecar, "/check/named", "k", ""), "200 ", "r=3")
		if problems := health.Judge(infoOf(sidecar)); len(problems) > 0 {
			t.Error(problems)
		}

		u.User = "narrow"
		narrow := readySidecar(t, sim, Config{Upstream: u, Fail: FailClosed, Logger: log.logger()}, "tls:"+addrOf(up))
		wantIn(t, fmt.Sprint(health.Judge(infoOf(narrow))), "NOPERM", "policy|list")
		wantReplies(t, narrow, "LIMIT api n;THROTTLE other 5 1/s;INSPECT other;LIMIT api n", "[1 4 3 0 86400000 ok] [0 5 0 1000 0] NOPERM [1 4 2 0 172800000 ok]")
		wantReplies(t, narrow, "SELECT 1;INSPECT api:n", "OK CLUSTERDOWN")
		wantReplies(t, narrow, "MULTI;LIMIT api n;EXEC", "OK QUEUED INDETERMINATE")
		wantIn(t, viaHTTP(narrow, "/check/named", "k", ""), "503 ", "X-Ratelimit-Mode:[closed]")
		if i := infoOf(narrow); i["failed_decisions_closed"] != "2" || i["upstream_connects"] != "1" {
			t.Error(i)
		}
		wantIn(t, log.String(), "the upstream rejected a command")

		u.TLSCA = newPKI(t).files.TLSCA
		awaitDown(t, startSidecar(t, sim, Config{Upstream: u}, "tls:"+addrOf(up)), "certificate")
	})
}

func TestSidecarNeverRepeatsADecisionWhoseReplyIsLost(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		addrs := []string{sim.Addr(), sim.Addr()}
		up := startUpstream(t, sim, Config{Addrs: addrs})
		loseNextReply := func(sidecar *Server) {
			testnet.Eventually(t, "the sidecar has a connection", func() bool { return pipelined(t, sidecar, "INSPECT nothing") == "nil" })
			sim.SetFault("upstream", "sidecar", testnet.Fault{Drop: true})
			time.AfterFunc(time.Millisecond, sim.Heal) // which resets the connection
		}
		for mode, status := range map[FailMode]string{FailOpen: "200 ", FailLocal: "503 ", FailError: "503 "} {
			sidecar, key := readySidecar(t, sim, Config{Fail: mode}, addrs...), string(mode)
			loseNextReply(sidecar)
			wantReplies(t, sidecar, "LIMIT api "+key, "INDETERMINATE")
			loseNextReply(sidecar)
			wantIn(t, viaHTTP(sidecar, "/check/named", "x", "")[:4], status)
			wantReplies(t, up, "LIMIT api "+key+" 0;LIMIT api header:X-Key=x 0;DEL api:header:X-Key=x", "[1 4 3 0 86400000 ok] [1 4 3 0 86400000 ok] 1")
			if n := infoOf(sidecar)["commands_indeterminate"]; n != "2" {
				t.Errorf("%s commands are indeterminate", n)
			}
		}
	})
}

// toOldRelease is a network on which no server knows ENFORCE and BORROW, because it misspells them.
type toOldRelease struct{ Network }

func (n toOldRelease) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return misspelling{c}, nil
}

type misspelling struct{ net.Conn }

func (c misspelling) Write(b []byte) (int, error) {
	return strings.NewReplacer("ENFORCE", "ENFORCX", "BORROW", "BORROX").WriteString(c.Conn, string(b))
}

func TestACommandThatTheUpstreamLacksIsAnErrorAndNoOutage(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		up := startUpstream(t, sim, Config{})
		sidecar := readySidecar(t, sim, Config{Network: toOldRelease{sim.Host("sidecar")}, Fail: FailError}, addrOf(up))
		wantIn(t, viaHTTP(sidecar, "/check/key", "k", "198.51.100.7")[:3], "503")
		if info := infoOf(sidecar); info["commands_not_decided"] != "0" || info["upstream_up"] != "1" {
			t.Errorf("there is an outage: %v", info)
		}
	})
}

func TestSidecarMovesToAnotherNode(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		var addrs []string
		nodes := map[string]*Server{}
		for _, c := range threeNodes(t, sim) {
			c.Addrs, c.Fail, c.DecisionTimeout = []string{"127.0.0.1:0"}, FailOpen, 200*time.Millisecond
			s := start(t, c)
			addrs, nodes[addrOf(s)] = append(addrs, addrOf(s)), s
		}
		sidecar := startSidecar(t, sim, Config{}, addrs...)
		// A lease with an id may be asked for again.
		holds := func(id, want string) {
			t.Helper()
			testnet.Eventually(t, id+" gets "+want, func() bool { return strings.HasPrefix(pipelined(t, sidecar, "ACQUIRE k 5 1h ID "+id), want) })
		}
		stopCurrent := func() {
			var s *Server
			testnet.Eventually(t, "a node is chosen", func() bool { s = nodes[infoOf(sidecar)["upstream_node"]]; return s != nil })
			delete(nodes, addrOf(s))
			s.Shutdown(context.Background())
		}
		holds("a", "[1 5 4 ")
		stopCurrent()
		holds("b", "[1 5 3 ")
		stopCurrent()
		awaitDown(t, sidecar, "CLUSTERDOWN")
		wantReplies(t, sidecar, "ACQUIRE k 5 1h", "CLUSTERDOWN")
		for _, last := range nodes { // its --fail open must not replace the mode of a sidecar's rule
			wantIn(t, fmt.Sprint(redisOf(t, last).Do(t.Context(), "ENFORCE", "error", "together", "token-bucket:1:1/d", "k", 1, "closed", "", "", "").Err()), "CLUSTERDOWN")
		}
	})
}

func TestSidecarOptions(t *testing.T) {
	one := Upstream{Addrs: []string{"127.0.0.1:1"}}
	with := func(change func(*Upstream)) Config {
		u := one
		change(&u)
		return Config{Upstream: u}
	}
	for want, c := range map[string]Config{
		"Config.Dir: ":                                   {Upstream: one, Dir: "d"},
		"Config.Durability: a sidecar":                   {Upstream: one, Durability: DurabilityStrict},
		"Config.Interval: a sidecar":                     {Upstream: one, Interval: time.Minute},
		"Config.PoliciesFile: a sidecar":                 {Upstream: one, PoliciesFile: "p"},
		"Config.Raft.Join: a sidecar":                    {Upstream: one, Raft: Raft{Join: []string{"a:1"}}},
		"Config.DebugClock: a sidecar":                   {Upstream: one, DebugClock: new(int64(0))},
		"Config.Upstream.User: this option applies only": {Upstream: Upstream{User: "u"}},
		"Config.Upstream.Sidecars: this option":          {Upstream: Upstream{Sidecars: 2}},
		"is not an address":                              with(func(u *Upstream) { u.Addrs = []string{"host"} }),
		"given twice":                                    with(func(u *Upstream) { u.Addrs = []string{"a:1", "a:1"} }),
		"want tls:127.0.0.1:1":                           with(func(u *Upstream) { u.TLSCA = "ca" }),
		"belong together":                                with(func(u *Upstream) { u.TLSKey = "key" }),
		"Config.Upstream.PasswordFile: ":                 with(func(u *Upstream) { u.PasswordFile = "missing" }),
		"Config.Upstream.TLSCA: ":                        with(func(u *Upstream) { u.Addrs, u.TLSCA = []string{"tls:a:1"}, "missing" }),
	} {
		wantIn(t, fmt.Sprint(c.Validate()), want)
	}
	if err := (Config{Upstream: one, Durability: DurabilityNone, Interval: time.Second}).Validate(); err != nil {
		t.Error(err)
	}
}
