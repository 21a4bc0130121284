//go:build unix

package sim

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

func sendHTTPLimit(c *caller, r *request) error {
	return c.post(r, fmt.Sprintf("/limit/%s/%s?cost=%d", r.keys[0].policy.name, url.PathEscape(r.keys[0].name()), r.cost), "", nil)
}

func sendV1Check(c *caller, r *request) error {
	var checks []string
	for _, k := range r.keys {
		checks = append(checks, fmt.Sprintf(`{"policy": %q, "key": %q, "cost": %d}`, k.policy.name, k.name(), r.cost))
	}
	return c.post(r, "/v1/check", `{"checks": [`+strings.Join(checks, ",")+"]}", nil)
}

func sendCheck(c *caller, r *request) error {
	k := r.keys[0]
	return c.post(r, "/check", "", map[string]string{"X-Forwarded-Host": k.rule(), "X-User": fmt.Sprint(k.number), "X-Cost": fmt.Sprint(r.cost)})
}

// post sends a request that net/http does not repeat.
func (c *caller) post(r *request, path, body string, header map[string]string) error {
	req, err := http.NewRequest(http.MethodPost, "http://"+r.node.Config.HTTPAddr+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	for name, value := range header {
		req.Header.Set(name, value)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		r.effect = harness.OutcomeOf(err)
		return err
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	mode := resp.Header.Get("X-Ratelimit-Mode")
	if mode != "" || resp.StatusCode == http.StatusServiceUnavailable {
		r.effect = harness.Unknown // failure modes also answer for decisions that were lost
	}
	r.allowed = resp.StatusCode == http.StatusOK
	if !r.allowed && resp.StatusCode != http.StatusTooManyRequests {
		return fmt.Errorf("%s: %s", resp.Status, text)
	}
	w := rowOfHeader(r, resp.Header)
	w.reason = cmp.Or(mode, w.reason)
	r.rows = []row{w}
	if len(r.keys) > 1 { // the header describes only one of them
		w = row{reason: mode}
		r.rows = []row{w, w}
	}
	return nil
}

func rowOfHeader(r *request, h http.Header) (w row) {
	w.limit, _ = strconv.ParseInt(h.Get("X-Ratelimit-Limit"), 10, 64)
	w.remaining, _ = strconv.ParseInt(h.Get("X-Ratelimit-Remaining"), 10, 64)
	if !r.allowed && h.Get("Retry-After") == "" {
		w.reason = "blocked"
	}
	return w
}

func sendEnvoy(c *caller, r *request) (err error) {
	if c.grpc[r.node] == nil {
		dial := func(ctx context.Context, addr string) (net.Conn, error) {
			return c.system.Dialer(c.name)(ctx, "tcp", addr)
		}
		c.grpc[r.node], err = grpc.NewClient("passthrough:///"+r.node.Config.GRPCAddr, grpc.WithContextDialer(dial), grpc.WithDisableRetry(),
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: timeout / 10, Multiplier: 1, MaxDelay: timeout}, MinConnectTimeout: timeout}))
		if err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	k := r.keys[0]
	resp, err := rls.NewRateLimitServiceClient(c.grpc[r.node]).ShouldRateLimit(ctx, &rls.RateLimitRequest{
		Domain: domain, HitsAddend: uint32(r.cost),
		Descriptors: []*common.RateLimitDescriptor{{Entries: []*common.RateLimitDescriptor_Entry{{Key: k.rule(), Value: fmt.Sprint(k.number)}}}},
	})
	if err != nil {
		r.effect = harness.Unknown
		return err
	}
	header := http.Header{}
	for _, field := range resp.ResponseHeadersToAdd {
		header.Add(field.Key, field.Value)
	}
	r.allowed = resp.OverallCode == rls.RateLimitResponse_OK
	w := rowOfHeader(r, header)
	seconds := func(name string) time.Duration {
		n, _ := strconv.Atoi(header.Get(name))
		return time.Duration(n) * time.Second
	}
	rounded := row{limit: w.limit, remaining: w.remaining, reset: seconds("X-Ratelimit-Reset")}
	if mode := unlabelledMode(r, rounded, seconds("Retry-After")); mode != "" {
		w.reason, r.effect = mode, harness.Unknown
		r.ambiguous = mode == "closed" && k.policy.name == hot // a denial waits a second for loans to come back
	}
	r.rows = []row{w}
	return nil
}
