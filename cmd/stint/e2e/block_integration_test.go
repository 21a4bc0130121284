//go:build integration && unix

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// TestBlockReachesGateways compares what the operator's commands report with the responses of /check and Envoy's service.
func TestBlockReachesGateways(t *testing.T) {
	t.Parallel()
	write := func(text string) string {
		path := filepath.Join(t.TempDir(), "rules.yaml")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	n := &night{t: t, Server: start(t, "--http-addr", "127.0.0.1:0", "--enable-debug-command", "--debug-clock", unixNano(t, "2030-01-02 03:00:00"),
		"--rules", write("rules:\n- {key: ip, policy: api}\n"),
		"--envoy-rules", write("domain: shop\ndescriptors:\n- {key: remote_address, rate_limit: {unit: hour, requests_per_unit: 1}}\n- {key: customer, policy: api}\n"))}
	expect(t, n.Dial().Do("POLICY", "SET", "api", "fixed-window", "1", "1h"), "OK")
	conn, err := grpc.NewClient(strings.TrimPrefix(n.HTTP(), "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	envoy := func(key string) func(string) bool {
		return func(value string) bool {
			r, err := rls.NewRateLimitServiceClient(conn).ShouldRateLimit(t.Context(), &rls.RateLimitRequest{
				Domain: "shop", Descriptors: []*common.RateLimitDescriptor{{Entries: []*common.RateLimitDescriptor_Entry{{Key: key, Value: value}}}},
			})
			if err != nil {
				t.Fatal(err)
			}
			return r.OverallCode == rls.RateLimitResponse_OK
		}
	}
	check := func(address string) bool {
		status, _, _ := askHTTP(t, n.HTTP()+"/check", "X-Forwarded-For", address)
		return status == 200
	}
	n.says(1, "stint: the key is ambiguous, so nothing was changed. Give one of api:203.0.113.9, @shop:203.0.113.9\n", "block", "203.0.113.9")
	for _, c := range []struct {
		typed, key, counter, caller string
		passes                      func(string) bool
	}{
		{"api:203.0.113.9", "api:203.0.113.9", "api:ip=203.0.113.9", "203.0.113.9", check},
		{"shop:[2001:DB8::1]:443", "@shop:2001:db8::1", "@shop:shop,remote_address=2001:db8::/64", "2001:db8::1", envoy("remote_address")},
		{"api:alice", "api:alice", "api:shop,customer=alice", "alice", envoy("customer")},
	} {
		n.says(0, c.key+" is denied", "block", c.typed)
		expect(t, c.passes(c.caller), false)
		n.says(0, c.key+" passes now", "unblock", c.typed)
		expect(t, c.passes(c.caller), true)
		if text := n.says(1, c.key+" is denied", "why", c.typed); !strings.Contains(text, c.counter+"  denied") {
			t.Error(text)
		}
		n.says(0, c.key+" now has", "override", c.typed, "x10")
		expect(t, c.passes(c.caller), true)
	}
	n.says(1, "stint: invalid address 198.51.100.*: write 198.51.100.0/24\n", "block", "api:198.51.100.*")
	n.says(0, "api:198.51.100.0/24 is denied", "block", "api:198.51.100.1/24")
	n.says(1, "api:198.51.100.7 is denied until somebody changes it. An operator has blocked api:198.51.100.0/24.", "why", "198.51.100.7")
	n.says(1, "stint: api:198.51.100.7 is still blocked, by the block of api:198.51.100.0/24.", "unblock", "api:198.51.100.7")
	n.says(0, "api:198.51.100.7 now has", "override", "api:198.51.100.7", "open")
	expect(t, check("198.51.100.7"), true)
	expect(t, check("198.51.100.8"), false)
}
