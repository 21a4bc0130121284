//go:build unix

package sim

import (
	"cmp"
	"context"
	"errors"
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

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// timeout bounds a caller's wait. It is longer than a node's decision timeout, so that failure modes get to answer.
const timeout = 2 * time.Second

const domain = "sim" // of Envoy's rules

// caller is an application on a machine of its own. It sends one request at a time, and none twice.
type caller struct {
	name   string
	system *system
	nodes  harness.Group
	hot    bool // most of its requests are for the policy that lends

	conns    map[*harness.Node]*harness.Conn
	http     *http.Client
	grpc     map[*harness.Node]*grpc.ClientConn
	goClient *client.Client // nil: it uses the other front ends
}

func (s *system) newCaller(name string, nodes ...*harness.Node) *caller {
	return &caller{
		name: name, system: s, nodes: nodes, conns: map[*harness.Node]*harness.Conn{}, grpc: map[*harness.Node]*grpc.ClientConn{},
		http: &http.Client{Timeout: timeout, Transport: &http.Transport{DialContext: s.Dialer(name)}},
	}
}

func (s *system) addCaller(name string, nodes ...*harness.Node) *caller {
	c := s.newCaller(name, nodes...)
	s.callers = append(s.callers, c)
	s.T.Cleanup(c.close)
	return c
}

func (c *caller) useGoClient(g goClient) {
	var err error
	c.goClient, err = client.New(client.Options{
		Addrs: c.nodes.Addrs(), Dial: c.system.Dialer(c.name), Timeout: 700 * time.Millisecond, Mode: g.mode, Borrow: g.borrow, Instances: 2,
	})
	if err != nil {
		c.system.T.Fatal(err)
	}
}

func (c *caller) close() {
	for _, conn := range c.conns {
		conn.Close()
	}
	for _, conn := range c.grpc {
		_ = conn.Close()
	}
	c.http.CloseIdleConnections()
	if c.goClient != nil {
		_ = c.goClient.Close()
	}
}

// send makes a request and records it.
func (c *caller) send(r *request) {
	h := c.system.history
	r.caller, r.begin, r.effect = c.name, h.now(), harness.Decided
	r.err = r.via.send(c, r)
	r.end = h.now()
	if r.allowed && r.mode() != "" && !r.ownMode {
		nodes := harness.Group{r.node}
		if c.goClient != nil || isSidecar(r.node) { // they pass on what the failure mode of a node answers
			nodes = append(nodes, c.system.shards[0].Without(r.node)...)
		}
		r.unexplained = c.system.monitor.unexplained(nodes, r)
	}
	h.add(r)
}

// frontEnd is one way to make a request.
type frontEnd struct {
	name    string
	several bool // it takes more than one key
	peeks   bool
	reaches func(key, *harness.Node) bool
	// send fills in the response. After an error it must have set the request's effect.
	send func(*caller, *request) error
}

func underPolicy(k key, _ *harness.Node) bool { return k.policy != throttle && k.policy != incr }

// withoutLease excludes concurrency limits, for front ends that would have to name a lease.
func withoutLease(k key, n *harness.Node) bool {
	return underPolicy(k, n) && k.algorithm != "concurrency"
}

func only(f family) func(key, *harness.Node) bool {
	return func(k key, n *harness.Node) bool { return k.family == f && withoutLease(k, n) }
}

func counters(k key, n *harness.Node) bool { return k.policy == incr && !isSidecar(n) }

func isSidecar(n *harness.Node) bool { return strings.HasPrefix(n.Name, "sidecar") }

var (
	viaLimit    = &frontEnd{name: "LIMIT", reaches: underPolicy, send: sendLimit}
	viaPeek     = &frontEnd{name: "LIMIT PEEK", peeks: true, reaches: underPolicy, send: sendLimit}
	viaThrottle = &frontEnd{name: "THROTTLE", reaches: func(k key, _ *harness.Node) bool { return k.policy == throttle }, send: sendThrottle}
	viaIncr     = &frontEnd{name: "INCRBY", reaches: counters, send: sendIncr()}

	wireFrontEnds = []*frontEnd{
		viaLimit, viaPeek, viaThrottle, viaIncr,
		{name: "EVAL", reaches: counters, send: sendIncr("EVAL", "return redis.call('INCRBY', KEYS[1], ARGV[1])", "1")},
		{name: "LIMITALL", several: true, reaches: withoutLease, send: sendLimitAll},
		{name: "/limit", reaches: withoutLease, send: sendHTTPLimit},
		{name: "/v1/check", several: true, reaches: withoutLease, send: sendV1Check},
		{name: "/check", reaches: only(byHeader), send: sendCheck},
		{name: "Envoy", reaches: only(byDescriptor), send: sendEnvoy},
	}
	goFrontEnds = []*frontEnd{
		{name: "Client.Limit", reaches: underPolicy, send: sendGo},
		{name: "Client.Limit", reaches: underPolicy, send: sendGo},
		{name: "Client.LimitAll", several: true, reaches: withoutLease, send: sendGo},
	}
)

func (c *caller) frontEnds() []*frontEnd {
	if c.goClient != nil {
		return goFrontEnds
	}
	return wireFrontEnds
}

func (c *caller) do(r *request, command ...string) (any, error) {
	if c.conns[r.node] == nil {
		c.conns[r.node] = c.system.Conn(c.name, r.node.Addr())
	}
	reply, err := c.conns[r.node].Do(timeout, command...)
	r.effect = harness.OutcomeOf(err)
	return reply, err
}

// rowOf reads the fields that all limits reply, and the reason if it follows.
func rowOf(reply any) (allowed bool, w row) {
	fields := reply.([]any)
	w = row{limit: fields[1].(int64), remaining: fields[2].(int64), reset: time.Duration(fields[4].(int64)) * time.Millisecond}
	if len(fields) > 5 {
		w.reason = fields[5].(string)
	}
	return fields[0].(int64) > 0, w
}

func sendLimit(c *caller, r *request) error {
	command := []string{"LIMIT", r.keys[0].policy.name, r.keys[0].name(), fmt.Sprint(r.cost)}
	if r.via.peeks {
		command = append(command, "PEEK")
	}
	reply, err := c.do(r, command...)
	if err == nil {
		r.rows = make([]row, 1)
		r.allowed, r.rows[0] = rowOf(reply)
	}
	return err
}

func sendLimitAll(c *caller, r *request) error {
	command := []string{"LIMITALL"}
	for _, k := range r.keys {
		command = append(command, k.policy.name, k.name(), fmt.Sprint(r.cost))
	}
	reply, err := c.do(r, command...)
	if err != nil {
		return err
	}
	r.allowed = reply.([]any)[0].(int64) > 0
	for _, fields := range reply.([]any)[3].([]any) {
		_, w := rowOf(fields.([]any)[1:])
		r.rows = append(r.rows, w)
	}
	return nil
}

// unlabelledMode recognises a failure mode in a response that has no field for it. Mode local shows a share of the
// limit, which is less than the limit ever was. Modes open and closed know no time of reset, and closed waits a second.
func unlabelledMode(r *request, w row, wait time.Duration) string {
	switch {
	case w.limit > 0 && w.limit < r.keys[0].limit:
		return "local"
	case r.allowed && w.reset == 0 && w.remaining == 0:
		return "open"
	case !r.allowed && wait == time.Second:
		return "closed"
	}
	return ""
}

func sendThrottle(c *caller, r *request) error {
	reply, err := c.do(r, "THROTTLE", r.keys[0].String(), fmt.Sprint(throttle.limit), "1/30d", fmt.Sprint(r.cost))
	if err != nil {
		return err
	}
	var w row
	r.allowed, w = rowOf(reply)
	w.reason = unlabelledMode(r, w, time.Duration(reply.([]any)[3].(int64))*time.Millisecond)
	r.rows = []row{w}
	return nil
}

func sendIncr(script ...string) func(*caller, *request) error {
	if script == nil {
		script = []string{"INCRBY"}
	}
	return func(c *caller, r *request) error {
		reply, err := c.do(r, append(script[:len(script):len(script)], r.keys[0].String(), fmt.Sprint(r.cost))...)
		if err == nil {
			r.allowed, r.rows = true, []row{{limit: incr.limit, remaining: incr.limit - reply.(int64)}}
		}
		return err
	}
}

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
	return c.post(r, "/check", "", map[string]string{"X-Forwarded-Host": k.policy.name, "X-User": fmt.Sprint(k.number), "X-Cost": fmt.Sprint(r.cost)})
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
	if r.allowed = resp.StatusCode == http.StatusOK; !r.allowed && resp.StatusCode != http.StatusTooManyRequests {
		return fmt.Errorf("%s: %s", resp.Status, text)
	}
	w := rowOfHeader(r, resp.Header)
	w.reason = cmp.Or(mode, w.reason)
	if r.rows = []row{w}; len(r.keys) > 1 { // the header describes only one of them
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
		Descriptors: []*common.RateLimitDescriptor{{Entries: []*common.RateLimitDescriptor_Entry{{Key: k.policy.name, Value: fmt.Sprint(k.number)}}}},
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
	}
	r.rows = []row{w}
	return nil
}

func sendGo(c *caller, r *request) (err error) {
	before := c.goClient.Stats()
	var all client.Result
	var each []client.Result
	if k := r.keys[0]; len(r.keys) == 1 {
		all, err = c.goClient.Limit(context.Background(), k.policy.name, k.name(), client.Cost(r.cost))
		each = []client.Result{all}
	} else {
		var requests []client.Request
		for _, k := range r.keys {
			requests = append(requests, client.For(k.policy.name, k.name(), client.Cost(r.cost)))
		}
		all, each, err = c.goClient.LimitAll(context.Background(), requests...)
	}
	after := c.goClient.Stats()
	r.ownMode = after.Undecided > before.Undecided
	switch {
	case after.Unknown > before.Unknown:
		r.effect = harness.Unknown
	case errors.Is(err, client.ErrUnavailable):
		r.effect = harness.NotApplied
	}
	if err != nil {
		return err
	}
	r.allowed, r.fromLoan = all.Allowed, all.Local
	for _, result := range each {
		r.rows = append(r.rows, row{result.Reason, result.Limit, result.Remaining, result.ResetAfter})
	}
	return nil
}
