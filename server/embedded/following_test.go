package embedded

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/health"
)

// followWithin is how long a sidecar may take to follow a revision.
const followWithin = 3 * time.Second

func followerUsers(t *testing.T) string {
	return file(t, "users.acl", "user default on nopass ~* &* +@all\nuser limiter on >a-long-password ~* +@limiter\nuser tenant on >a-long-password ~first:* +@limiter +@read +info\nuser sidecar on >a-long-password "+sidecarRights(t)+"\n")
}

// startFollower starts a sidecar without files of its own, unless c names some. It is the documented user.
func startFollower(t *testing.T, sim *testnet.Network, c Config, addrs ...string) *Server {
	if c.Upstream.User == "" {
		c.Upstream.User = "sidecar"
	}
	c.Upstream.Addrs, c.Upstream.PasswordFile = addrs, file(t, "password", "a-long-password\n")
	c.Network, c.GRPCAddr = sim.Host("sidecar"), "127.0.0.1:0"
	return start(t, c)
}

func startFollowed(t *testing.T, sim *testnet.Network, c Config) *Server {
	c.ACLFile = followerUsers(t)
	return startUpstream(t, sim, c)
}

// revise applies a revision in which all rules name one policy with that burst.
func revise(t *testing.T, s *Server, name, burst string) {
	t.Helper()
	_, err := s.Apply(t.Context(), Change{Confirmed: true, Author: "ann", Files: []File{
		{Policies, "policies.yaml", []byte("policies:\n  " + name + ": {capacity: " + burst + ", rate: 1/d, fail: closed}\n")},
		{Rules, "rules.yaml", []byte("rules:\n- {name: " + name + ", key: \"header:X-Key\", policy: " + name + "}\n")},
		{EnvoyRules, "envoy.yaml", []byte("domain: shop\ndescriptors:\n- {key: user, policy: " + name + "}\n")},
	}})
	if err != nil {
		t.Fatal(err)
	}
}

// passes counts how many of 10 requests of a caller pass /check.
func passes(s *Server, key string) (n int) {
	for range 10 {
		if strings.HasPrefix(viaHTTP(s, "/check/", key, ""), "200 ") {
			n++
		}
	}
	return n
}

func TestASidecarFollowsTheRulesThatItHasNoFileFor(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		up := startFollowed(t, sim, Config{})
		revise(t, up, "first", "2")
		bare := startFollower(t, sim, Config{}, addrOf(up))
		own := startFollower(t, sim, Config{RulesFile: file(t, "rules.yaml", "rules:\n- {name: own, key: \"header:X-Key\", limit: token-bucket 7 1/d}\n")}, addrOf(up))
		waitReady(t, bare)
		waitReady(t, own)
		envoy := viaEnvoy(t, own)
		want := func(key string, burst int, policy string) {
			t.Helper()
			if a, b := passes(bare, key), passes(own, key); a != burst || b != 7 {
				t.Errorf("%d and %d requests pass, want %d and the 7 of the sidecar's file", a, b, burst)
			}
			wantIn(t, envoy("user", key), "OK ", policy)
		}
		want("a", 2, "q=2")

		revise(t, up, "second", "5")
		time.Sleep(followWithin)
		want("b", 5, "q=5")
		for s, follows := range map[*Server]string{bare: "rules,envoy-rules", own: "envoy-rules"} {
			i, theirs := infoOf(s), infoOf(up)
			for _, field := range []string{"revision", "revision_time", "revision_author", "revision_source"} {
				if i[field] != theirs[field] || i[field] == "" {
					t.Errorf("%s is %q, and %q at the upstream", field, i[field], theirs[field])
				}
			}
			if problems := health.Judge(i); i["sidecar_follows"] != follows || len(problems) > 0 {
				t.Errorf("it follows %q, and has the problems %v", i["sidecar_follows"], problems)
			}
		}

		if _, err := up.Apply(t.Context(), Change{Remove: []Kind{Rules}, Confirmed: true}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(followWithin)
		wantIn(t, viaHTTP(bare, "/check/", "c", ""), "404 ", "There are no rules")
		if n := passes(own, "c"); n != 7 {
			t.Errorf("%d requests pass the sidecar's own rules", n)
		}
	})
}

// wantQuiet fails unless a server has had no error and logged no warning.
func wantQuiet(t *testing.T, s *Server, log *logBuffer) {
	t.Helper()
	i := infoOf(s)
	if problems := health.Judge(i); len(problems) > 0 || i["errorstat_ERR"] != "" || strings.Contains(log.String(), "level=ERROR") {
		t.Errorf("problems %v, the error replies %s, and the log:\n%s", problems, i["errorstat_ERR"], log)
	}
}

func TestOnlyUsersWithPolicyListAndAllKeysReadTheRules(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		up := startFollowed(t, sim, Config{})
		revise(t, up, "first", "2")
		wantIn(t, rawReplies(t, up, "PING;AUTH limiter a-long-password;POLICY LIST SINCE 0"), "-NOPERM")
		// It cannot know that there are rules, and goes on serving its other checks.
		s := startFollower(t, sim, Config{Fail: FailClosed, Upstream: Upstream{User: "limiter"}}, addrOf(up))
		waitReady(t, s)
		wantIn(t, viaHTTP(s, "/limit/first/k", "", ""), "200 ")
		wantIn(t, viaHTTP(s, "/check/", "k", ""), "503 ", "X-Ratelimit-Mode:[closed]")
		wantIn(t, fmt.Sprint(health.Judge(infoOf(s))), "NOPERM")

		wantIn(t, rawReplies(t, up, "PING;AUTH tenant a-long-password;POLICY LIST SINCE 0"), "-NOPERM")
		var log logBuffer
		s = startFollower(t, sim, Config{Logger: log.logger(), Upstream: Upstream{User: "tenant"}}, addrOf(up))
		waitReady(t, s)
		time.Sleep(10 * time.Second)
		wantIn(t, viaHTTP(s, "/limit/first/other", "", ""), "200 ", ";w=")
		wantQuiet(t, s, &log)
		wantIn(t, viaHTTP(s, "/check/", "k", ""), "503 ")
		wantIn(t, log.String(), "needs +policy|list and all keys")
	})
}

func TestASidecarKeepsFollowedRulesInAnOutage(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		up := startFollowed(t, sim, Config{RulesFile: file(t, "rules.yaml", gatewayRules), PoliciesFile: file(t, "policies.yaml", policiesWith(4))})
		s := startFollower(t, sim, Config{Fail: FailOpen}, addrOf(up))
		waitReady(t, s)
		wantReplies(t, up, "OVERRIDE SET api header:X-Key=bad BLOCK", "OK")
		wantIn(t, viaHTTP(s, "/check/named", "bad", ""), "blocked")
		if err := up.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		awaitDown(t, s, "refused")
		wantIn(t, viaHTTP(s, "/check/named", "bad", ""), "blocked")
		wantIn(t, viaHTTP(s, "/check/named", "good", ""), "200 ", "X-Ratelimit-Mode:[open]")
		wantIn(t, viaHTTP(s, "/check/strict", "good", ""), "503 ", "X-Ratelimit-Mode:[closed]")
		wantIn(t, get(s.AdminHandler(), "/metrics").Body.String(), `rule="named"`)
	})
}

// Numbers repeat after a restore, and go back.
func TestASidecarFollowsARestoredUpstream(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		addr := sim.Addr()
		s := startFollower(t, sim, Config{}, addr)
		for i, bursts := range [][]string{{"1", "2"}, {"1", "3"}, {"4"}} {
			up := startFollowed(t, sim, Config{Addrs: []string{addr}})
			for _, burst := range bursts {
				revise(t, up, "p"+burst, burst)
			}
			time.Sleep(followWithin)
			if n := passes(s, "k"); n != i+2 {
				t.Errorf("after %v, %d requests pass", bursts, n)
			}
			if err := up.Shutdown(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestADroppedPolicyDecidesWhatASidecarHasMatched(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		var upLog, log logBuffer
		up := startFollowed(t, sim, Config{Logger: upLog.logger()})
		hot := func(name string) {
			_, err := up.Apply(t.Context(), Change{Confirmed: true, Files: []File{
				{Policies, "p", []byte("policies:\n  " + name + ": {capacity: 1000000, rate: 1000000/10s, borrow: 100ms}\n")},
				{Rules, "r", []byte("rules:\n- {key: \"header:X-Key\", policy: " + name + "}\n")},
			}})
			if err != nil {
				t.Fatal(err)
			}
		}
		hot("old")
		s := startFollower(t, sim, Config{Logger: log.logger()}, addrOf(up))
		waitReady(t, s)
		traffic := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
				if reply := viaHTTP(s, "/check/", "k", ""); !strings.HasPrefix(reply, "200 ") || strings.Contains(reply, "Mode") || !strings.Contains(reply, ";w=10") {
					t.Fatal(reply)
				}
			}
		}
		traffic(2*time.Second + 50*time.Millisecond) // just after a poll, so that the loan is renewed before the next
		before := infoOf(s)
		hot("new")
		traffic(900 * time.Millisecond)
		after := infoOf(s)
		if before.Number("sidecar_loan_keys") != 1 || after.Number("sidecar_loan_keys") != 0 || after.Number("sidecar_forwarded") < before.Number("sidecar_forwarded")+100 {
			t.Errorf("the loan has not ended:\n%v\n%v", before, after)
		}
		traffic(time.Second)
		wantReplies(t, up, "EXISTS new:header:X-Key=k", "1")
		wantQuiet(t, up, &upLog)
		wantQuiet(t, s, &log)
	})
}
