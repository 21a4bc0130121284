//go:build unix

package sim

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

func sendHTTPLimit(c *caller, r *request) error {
	return c.postForHeader(r, fmt.Sprintf("/limit/%s/%s?cost=%d", r.keys[0].policy.name, url.PathEscape(r.keys[0].name()), r.cost), nil)
}

// checkBody is the body of /v1/check, and that of a denied CHECK.
type checkBody struct {
	Code   string
	Limits []struct {
		Reason           string
		Limit, Remaining int64
	}
}

const outcomeUnknown = "outcome_unknown"

func sendV1Check(withID bool) func(*caller, *request) error {
	return func(c *caller, r *request) error {
		var checks []string
		for _, k := range r.keys {
			checks = append(checks, fmt.Sprintf(`{"policy": %q, "key": %q, "cost": %d}`, k.policy.name, k.name(), r.cost))
		}
		members := `"checks": [` + strings.Join(checks, ",") + "]"
		if withID {
			members += fmt.Sprintf(`, "id": %q`, r.uniqueID())
		}
		_, text, err := c.post(r, "/v1/check", "{"+members+"}", nil)
		var body checkBody
		if text != nil {
			err = errors.Join(err, json.Unmarshal(text, &body))
		}
		switch {
		case body.Code == outcomeUnknown:
			r.effect = harness.Unknown
		case r.errorReply:
			r.effect = harness.NotApplied
		}
		if err != nil {
			return err
		}
		for _, l := range body.Limits {
			r.rows = append(r.rows, row{reason: l.Reason, limit: l.Limit, remaining: l.Remaining})
		}
		return nil
	}
}

func sendCheck(c *caller, r *request) error {
	header := map[string]string{"X-User": fmt.Sprint(r.keys[0].number), "X-Cost": fmt.Sprint(r.cost)}
	for _, k := range r.keys {
		header["X-Rule-"+k.rule()] = "1"
	}
	return c.postForHeader(r, "/check", header)
}

// post sends a request that net/http does not repeat. It returns an error unless that is allowed or denied, and the
// response if there is one.
func (c *caller) post(r *request, path, body string, header map[string]string) (http.Header, []byte, error) {
	req, err := http.NewRequest(http.MethodPost, "http://"+r.node.Config.HTTPAddr+path, strings.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	for name, value := range header {
		req.Header.Set(name, value)
	}
	sender := *c.http
	sender.Timeout = c.timeoutAt(r.node)
	resp, err := sender.Do(req)
	if err != nil {
		r.effect = harness.OutcomeOf(err)
		return nil, nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		r.effect = harness.Unknown
		return nil, nil, err
	}
	r.allowed = resp.StatusCode == http.StatusOK
	if !r.allowed && resp.StatusCode != http.StatusTooManyRequests && resp.Header.Get(modeField) != "closed" {
		r.errorReply = resp.StatusCode == http.StatusServiceUnavailable
		err = fmt.Errorf("%s: %s", resp.Status, bytes.TrimSpace(text))
	}
	return resp.Header, text, err
}

const modeField = "X-Ratelimit-Mode"

// postForHeader is post for the front ends whose decision is in the header.
func (c *caller) postForHeader(r *request, path string, header map[string]string) error {
	got, _, err := c.post(r, path, "", header)
	mode := got.Get(modeField)
	if mode != "" || r.errorReply {
		r.effect = harness.Unknown // failure modes also answer for decisions that were lost
	}
	if err != nil {
		return err
	}
	w := rowOfHeader(r, got)
	w.reason = cmp.Or(mode, w.reason)
	r.rows = []row{w}
	if len(r.keys) > 1 {
		r.rows = rowsOfMode(r, mode)
	}
	return nil
}

// rowsOfMode returns the rows of a response that names one failure mode or none, but not its limit. That is the one
// that has this mode, or else one in mode local, which may act as closed.
func rowsOfMode(r *request, mode string) []row {
	at := slices.IndexFunc(r.keys, func(k key) bool { return k.fail == mode })
	if at < 0 {
		at = max(0, slices.IndexFunc(r.keys, func(k key) bool { return k.fail == "local" }))
	}
	rows := make([]row, len(r.keys))
	rows[at].reason = mode
	return rows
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
	ctx, cancel := context.WithTimeout(context.Background(), c.timeoutAt(r.node))
	defer cancel()
	var descriptors []*common.RateLimitDescriptor
	for _, k := range r.keys {
		descriptors = append(descriptors, &common.RateLimitDescriptor{Entries: []*common.RateLimitDescriptor_Entry{{Key: k.rule(), Value: fmt.Sprint(k.number)}}})
	}
	var trailer metadata.MD // empty unless the node has responded
	resp, err := rls.NewRateLimitServiceClient(c.grpc[r.node]).ShouldRateLimit(ctx, &rls.RateLimitRequest{
		Domain: domain, HitsAddend: uint32(r.cost), Descriptors: descriptors,
	}, grpc.Trailer(&trailer))
	if err != nil {
		r.effect, r.errorReply = harness.Unknown, len(trailer) > 0 && status.Code(err) == codes.Unavailable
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
		r.ambiguous = mode == "closed" && r.keys[0].policy.name == hot // a denial waits a second for loans to come back
	}
	r.rows = []row{w}
	if len(r.keys) > 1 { // the header describes only one of them, so a failure mode may have answered the other
		r.rows, r.effect = make([]row, len(r.keys)), harness.Unknown
		if !r.allowed {
			r.rows = rowsOfMode(r, w.reason)
		}
	}
	return nil
}
