package embedded

import (
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// followWithin is how long a sidecar may take to follow a revision.
const followWithin = 3 * time.Second

const followerUsers = `user default on nopass ~* &* +@all
user sidecar on >a-long-password ~* +@limiter +policy|list +enforce +select +multi +exec
user limiter on >a-long-password ~* +@limiter
`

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
	c.ACLFile = file(t, "users.acl", followerUsers)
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
