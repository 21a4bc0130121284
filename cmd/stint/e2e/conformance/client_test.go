//go:build (integration || packages) && unix && !race

package conformance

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
	"strings"
	"testing"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"github.com/gomodule/redigo/redis"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// client speaks all protocols of a node. It returns responses, and errors too, as text: see responses.
type client struct {
	resp *redis.Pool
	http *http.Client
	fast *http.Transport // its connections carry only checks without a body, so they stay on the fast path
	grpc *grpc.ClientConn
	url  string
}

func connect(t *testing.T, cluster *harness.Cluster, n *harness.Node) *client {
	dial := cluster.Dialer("client")
	conn, err := grpc.NewClient("passthrough:///"+n.Config.HTTPAddr, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return dial(ctx, "tcp", addr) }))
	must(t, err)
	c := &client{
		resp: &redis.Pool{MaxIdle: workers, Dial: func() (redis.Conn, error) {
			return redis.Dial("tcp", n.Addr(), redis.DialContextFunc(dial), redis.DialReadTimeout(testnet.Patience))
		}},
		http: &http.Client{Timeout: testnet.Patience, Transport: &http.Transport{DialContext: dial, MaxIdleConnsPerHost: workers}},
		fast: &http.Transport{DialContext: dial, MaxIdleConnsPerHost: workers},
		grpc: conn, url: "http://" + n.Config.HTTPAddr,
	}
	t.Cleanup(c.close)
	return c
}

func (c *client) close() {
	_, _ = c.resp.Close(), c.grpc.Close()
	c.http.CloseIdleConnections()
	c.fast.CloseIdleConnections()
}

// do sends a command whose words are separated by spaces.
func (c *client) do(command ...any) (any, error) {
	conn, words := c.resp.Get(), strings.Fields(fmt.Sprintln(command...))
	defer conn.Close()
	return conn.Do(words[0], redis.Args{}.AddFlat(words[1:])...)
}

// check is a limit that the caller names.
type check struct {
	Policy string `json:"policy"`
	Key    string `json:"key"`
	Lease  string `json:"lease,omitempty"`
}

func (k check) String() string { return k.Policy + " " + k.Key + " 1" + optional(" ID ", k.Lease) }

func optional(prefix, value string) string {
	if value == "" {
		return ""
	}
	return prefix + value
}

func errorCode(err error) string {
	if reply, ok := errors.AsType[redis.Error](err); ok {
		return strings.Fields(string(reply))[0]
	}
	return err.Error()
}

func (c *client) limit(k check, from string) string {
	reply, err := redis.Values(c.do("LIMIT", k, optional("FROM ", from)))
	if err != nil {
		return errorCode(err)
	}
	return fmt.Sprint(reply[0], " ", reply[5])
}

// limitAll gives the reason of the limit that refuses, or else the first that is not "ok".
func (c *client) limitAll(checks ...check) string {
	reply, err := redis.Values(c.do(redis.Args{"LIMITALL"}.AddFlat(checks)...))
	if err != nil {
		return errorCode(err)
	}
	var reason any = "ok"
	for i, limit := range reply[3].([]any) {
		if reason == "ok" || reply[1] == int64(i) {
			reason = limit.([]any)[6]
		}
	}
	return fmt.Sprint(reply[0], " ", reason)
}

// checkCommand spells the reply as an HTTP response. In failure mode error CHECK replies an error where HTTP has 503.
func (c *client) checkCommand(k check) string {
	reply, err := redis.Values(c.do("CHECK", k))
	if err != nil {
		if code := errorCode(err); code != "OOM" && code != "CLUSTERDOWN" {
			return code
		}
		return responses["down"][overHTTP]
	}
	headers, _ := redis.StringMap(reply[1], nil)
	return fmt.Sprint(reply[0], title(reply[2].([]byte)), optional(", mode ", headers["X-Ratelimit-Mode"]))
}

func (c *client) httpLimit(k check) string {
	return c.post("/limit/"+k.Policy+"/"+url.PathEscape(k.Key)+optional("?lease=", k.Lease), nil, nil)
}

func (c *client) v1Check(checks ...check) string {
	body, _ := json.Marshal(map[string]any{"checks": checks})
	return c.post("/v1/check", nil, body)
}

// gatewayCheck checks a request to a host, as a gateway does.
func (c *client) gatewayCheck(host, user, from string) string {
	header := http.Header{
		"X-Forwarded-Method": {"GET"}, "X-Forwarded-Uri": {"/"}, "X-Forwarded-Host": {host},
		"X-Forwarded-For": {cmp.Or(from, "192.0.2.1")},
	}
	if user != "" {
		header.Set("X-User", user)
	}
	return c.post("/check", header, nil)
}

func (c *client) post(path string, header http.Header, body []byte) string {
	req, err := http.NewRequest(http.MethodPost, c.url+path, bytes.NewReader(body))
	if err != nil {
		return err.Error()
	}
	req.Header = header
	resp, err := c.http.Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(resp.Body); err != nil {
		return err.Error()
	}
	return fmt.Sprint(resp.StatusCode, title(body), optional(", mode ", resp.Header.Get("X-RateLimit-Mode")))
}

// title returns the title of a problem document after a space, or "" for any other body.
func title(body []byte) string {
	var problem struct{ Title string }
	_ = json.Unmarshal(body, &problem)
	return optional(" ", problem.Title)
}

func descriptor(pairs ...string) *common.RateLimitDescriptor {
	d := new(common.RateLimitDescriptor)
	for i := 0; i < len(pairs); i += 2 {
		d.Entries = append(d.Entries, &common.RateLimitDescriptor_Entry{Key: pairs[i], Value: pairs[i+1]})
	}
	return d
}

func (c *client) envoy(domain string, hits uint32, descriptors ...*common.RateLimitDescriptor) string {
	ctx, cancel := context.WithTimeout(context.Background(), testnet.Patience)
	defer cancel()
	req := &rls.RateLimitRequest{Domain: domain, HitsAddend: hits, Descriptors: descriptors}
	resp, err := rls.NewRateLimitServiceClient(c.grpc).ShouldRateLimit(ctx, req)
	if err != nil {
		return status.Code(err).String()
	}
	return resp.OverallCode.String() + title(resp.RawBody)
}

// stats are counters of STATS. banned includes blocked requests.
type stats struct{ allowed, refused, banned, shadow int64 }

func (s stats) plus(o stats) stats {
	return stats{s.allowed + o.allowed, s.refused + o.refused, s.banned + o.banned, s.shadow + o.shadow}
}

// stats returns STATS by policy, or by algorithm for inline limits.
func (c *client) stats(t *testing.T) map[string]stats {
	reply, err := redis.Values(c.do("STATS"))
	must(t, err)
	all := map[string]stats{}
	for name, counts := range fields(reply) {
		f := fields(counts)
		all[name] = stats{f["allowed"].(int64), f["refused"].(int64), f["banned"].(int64), f["shadow"].(int64)}
	}
	return all
}

func fields(reply any) map[string]any {
	m := map[string]any{}
	for pairs := reply.([]any); len(pairs) > 0; pairs = pairs[2:] {
		m[fmt.Sprintf("%s", pairs[0])] = pairs[1]
	}
	return m
}
