//go:build integration && unix

package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// TestRulesAreAccountedFor compares stint check with the keys of a server, and follows metrics and warnings through a reload.
func TestRulesAreAccountedFor(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	const users = "- {name: users, match: {path: '/users/{id}'}, limit: sliding-log 5 1h}\n"
	web := write("web.yaml", "rules:\n"+users+"- {policy: gone, match: {path: /idle}}")
	shop := write("shop.yaml", "domain: shop\ndescriptors:\n- {key: user, rate_limit: {unit: year, requests_per_unit: 5}}\n- {key: idle, policy: gone}")
	s := start(t, "--http-addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0", "--rules", web, "--envoy-rules", shop)
	testnet.Eventually(t, "missing policies are logged", func() bool {
		return strings.Contains(s.Log(), `web.yaml line=3 warning="there is no policy`) && strings.Contains(s.Log(), "shop.yaml line=4")
	})

	askHTTP(t, s.HTTP()+"/check/users/7")
	conn, err := grpc.NewClient(strings.TrimPrefix(s.HTTP(), "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := rls.NewRateLimitServiceClient(conn).ShouldRateLimit(t.Context(), &rls.RateLimitRequest{
		Domain: "shop", Descriptors: []*common.RateLimitDescriptor{{Entries: []*common.RateLimitDescriptor_Entry{{Key: "user", Value: "7"}}}},
	}); err != nil {
		t.Fatal(err)
	}

	code, out, stderr := tool(t, "check", web, shop, "--json", "--request", "/users/7", "--client-ip", "127.0.0.1", "--descriptor", "shop,user=7")
	var report struct{ Matches []struct{ Key string } }
	if code != 0 || json.Unmarshal([]byte(out), &report) != nil || len(report.Matches) != 2 {
		t.Fatalf("exit code %d\n%s%s", code, out, stderr)
	}
	for _, m := range report.Matches {
		expect(t, s.Dial().Do("EXISTS", m.Key), int64(1))
	}

	write("web.yaml", "rules:\n- {name: typo, match: {method: FROB}, limit: sliding-log 1 1h}\n"+strings.Replace(users, "5", "9", 1))
	s.hangup(`web.yaml line=2 warning="'FROB'`)
	url := regexp.MustCompile(`metrics and health" url=(\S+)`).FindStringSubmatch(s.Log())[1] + "metrics"
	testnet.Eventually(t, "the file that was read is a revision, and in force", func() bool {
		_, _, metrics := askHTTP(t, url)
		return strings.Contains(metrics, `rule="typo"`)
	})
	askHTTP(t, s.HTTP()+"/check/users/8")
	_, _, metrics := askHTTP(t, url)
	got := strings.Join(regexp.MustCompile(`(?m)^stint_rule_matches_total.*`).FindAllString(metrics, -1), "\n")
	const want = `stint_rule_matches_total{match="/users/{id}",option="rules",rule="users"} 2
stint_rule_matches_total{match="FROB",option="rules",rule="typo"} 0
stint_rule_matches_total{match="shop,idle",option="envoy-rules",rule="gone"} 0
stint_rule_matches_total{match="shop,user",option="envoy-rules",rule="user"} 1`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	for _, series := range []string{
		`{match="/users/{id}",option="rules",result="allowed",rule="users"} 2`,
		`{match="shop,user",option="envoy-rules",result="allowed",rule="user"} 1`,
	} {
		if !strings.Contains(metrics, "stint_rule_decisions_total"+series+"\n") {
			t.Errorf("after the reload, the metrics lack %s", series)
		}
	}
}
