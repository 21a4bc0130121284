//go:build integration && unix

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	grpcstatus "google.golang.org/grpc/status"
)

// TestEnvoy asks as Envoy does: with the token, before and after its rules change.
func TestEnvoy(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const rules = "domain: shop\ndescriptors:\n- key: user\n  policy: %s\n"
	write("shop.yaml", fmt.Sprintf(rules, "few"))
	write("token", "secret\n")
	s := start(t, "--http-addr", "127.0.0.1:0", "--http-token-file", filepath.Join(dir, "token"), "--envoy-rules", dir, stoppedClock)
	expect(t, s.Dial().Do("POLICY", "SET", "few", "fixed-window", "1", "1d"), "OK")
	expect(t, s.Dial().Do("POLICY", "SET", "many", "fixed-window", "9", "1d"), "OK")

	conn, err := grpc.NewClient(strings.TrimPrefix(s.HTTP(), "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ask := func(token string) string {
		resp, err := rls.NewRateLimitServiceClient(conn).ShouldRateLimit(metadata.AppendToOutgoingContext(t.Context(), "x-stint-token", token), &rls.RateLimitRequest{
			Domain: "shop", Descriptors: []*common.RateLimitDescriptor{{Entries: []*common.RateLimitDescriptor_Entry{{Key: "user", Value: "ann"}}}},
		})
		if err != nil {
			return grpcstatus.Code(err).String()
		}
		return resp.OverallCode.String()
	}
	for _, c := range []struct{ token, want string }{
		{"wrong", codes.Unauthenticated.String()}, {"secret", "OK"}, {"secret", "OVER_LIMIT"},
	} {
		if got := ask(c.token); got != c.want {
			t.Errorf("with the token %s: %s, want %s", c.token, got, c.want)
		}
	}
	write("shop.yaml", "domain: shop\ndescriptors: user\n")
	s.hangup("shop.yaml:2:14: want a list of descriptors")
	if got := ask("secret"); got != "OVER_LIMIT" {
		t.Errorf("after a fault in the rules: %s", got)
	}
	write("shop.yaml", fmt.Sprintf(rules, "many"))
	s.hangup("SIGHUP: the rules are read again and in force")
	if got := ask("secret"); got != "OK" {
		t.Errorf("with new rules: %s", got)
	}
}
