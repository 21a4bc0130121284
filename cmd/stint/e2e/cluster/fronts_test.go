//go:build unix

package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// fronts are the files and ports with which nodes serve gateways. A policy P counts by the header X-P, and by the
// descriptor P of the domain "d".
type fronts struct {
	*testbed
	rules, envoyRules string
}

func (b *testbed) newFronts(policies ...string) *fronts {
	rules, envoy := "rules:\n", "domain: d\ndescriptors:\n"
	for _, p := range policies {
		rules += fmt.Sprintf("- {policy: %s, key: 'header:X-%s', no-key: pass}\n", p, strings.ToUpper(p[:1])+p[1:])
		envoy += fmt.Sprintf("- {key: %s, policy: %[1]s}\n", p)
	}
	dir := b.T.TempDir()
	f := &fronts{b, filepath.Join(dir, "rules.yaml"), filepath.Join(dir, "envoy.yaml")}
	if err := errors.Join(os.WriteFile(f.rules, []byte(rules), 0o600), os.WriteFile(f.envoyRules, []byte(envoy), 0o600)); err != nil {
		b.T.Fatal(err)
	}
	return f
}

// serve gives a node that is not started the files and a port.
func (f *fronts) serve(_ int, n *node) {
	n.Config.HTTPAddr, n.Config.RulesFile, n.Config.EnvoyRulesPath = f.Addr(), f.rules, f.envoyRules
}

// sidecar starts a sidecar of a node, and returns when it knows the policies.
func (f *fronts) sidecar(upstream *node) *node {
	n := f.AddSidecar("sidecar", harness.Group{upstream})
	f.serve(0, n)
	n.Config.Upstream.Sidecars, n.Config.DecisionTimeout = 2, 30*time.Second
	n.Start()
	f.Eventually("the sidecar has read the policies", func() bool { return n.Info("INFO").Int("upstream_policies_read_time") != 0 })
	return n
}

// charge is one limit of a request.
type charge struct{ policy, key string }

// verdict is what a caller makes of a response.
type verdict string

const (
	allowed   verdict = "allowed"
	denied    verdict = "denied"
	undecided verdict = "error"
)

// front is a way to have a request decided that has several limits.
type front struct {
	name    string
	gateway bool
	send    func(...charge) verdict
	key     func(charge) string // as LIMIT names it
}

// of returns the front ends of a node. They are safe for concurrent use.
func (f *fronts) of(n *node) []front {
	dial := f.Dialer("gateway")
	conn, err := grpc.NewClient("passthrough:///"+n.Config.HTTPAddr, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return dial(ctx, "tcp", addr) }))
	if err != nil {
		f.T.Fatal(err)
	}
	web := &http.Client{Timeout: patience, Transport: &http.Transport{DialContext: dial, MaxIdleConnsPerHost: clients}}
	f.T.Cleanup(func() { _ = conn.Close(); web.CloseIdleConnections() })
	return []front{
		{
			name: "RESP", send: func(all ...charge) verdict { return checkOverRESP(n, all) },
			key: func(c charge) string { return c.key },
		},
		{
			name: "check", gateway: true, send: func(all ...charge) verdict { return checkOverHTTP(web, n.Config.HTTPAddr, all) },
			key: func(c charge) string { return "header:" + http.CanonicalHeaderKey("X-"+c.policy) + "=" + c.key },
		},
		{
			name: "Envoy", gateway: true, send: func(all ...charge) verdict { return checkAsEnvoy(conn, all) },
			key: func(c charge) string { return "d," + c.policy + "=" + c.key },
		},
	}
}

// checkOverRESP sends LIMIT for one limit, and LIMITALL for more.
func checkOverRESP(n *node, all []charge) verdict {
	command := []string{"LIMIT"}
	if len(all) > 1 {
		command[0] = "LIMITALL"
	}
	for _, c := range all {
		command = append(command, c.policy, c.key, "1")
	}
	reply, err := n.Do(command...)
	if f, replied := err.(harness.ReplyError); replied && outcomeOf(f) == harness.Decided {
		return verdict(f)
	}
	switch n, _ := at(0)(reply); {
	case err != nil:
		return undecided
	case n == 1:
		return allowed
	}
	return denied
}

func checkOverHTTP(web *http.Client, addr string, all []charge) verdict {
	req, err := http.NewRequest(http.MethodGet, "http://"+addr+"/check/", nil)
	if err != nil {
		return verdict(err.Error())
	}
	for _, c := range all {
		req.Header.Set("X-"+c.policy, c.key)
	}
	resp, err := web.Do(req)
	if err != nil {
		return verdict(err.Error())
	}
	_ = resp.Body.Close()
	switch code := resp.StatusCode; {
	case code == http.StatusOK:
		return allowed
	case code == http.StatusTooManyRequests, code == http.StatusServiceUnavailable && resp.Header.Get("X-RateLimit-Mode") == "closed":
		return denied
	case code == http.StatusServiceUnavailable:
		return undecided
	}
	return verdict(resp.Status)
}

func checkAsEnvoy(conn *grpc.ClientConn, all []charge) verdict {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	req := &rls.RateLimitRequest{Domain: "d"}
	for _, c := range all {
		req.Descriptors = append(req.Descriptors, &common.RateLimitDescriptor{Entries: []*common.RateLimitDescriptor_Entry{{Key: c.policy, Value: c.key}}})
	}
	switch resp, err := rls.NewRateLimitServiceClient(conn).ShouldRateLimit(ctx, req); {
	case err != nil:
		return undecided
	case resp.OverallCode == rls.RateLimitResponse_OK:
		return allowed
	}
	return denied
}
