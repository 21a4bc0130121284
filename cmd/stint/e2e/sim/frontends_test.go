//go:build unix

package sim

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc"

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

	conns    map[string]*harness.Conn // by address
	http     *http.Client
	grpc     map[*harness.Node]*grpc.ClientConn
	goClient *client.Client // nil: it uses the other front ends
}

func (s *system) newCaller(name string, nodes ...*harness.Node) *caller {
	return &caller{
		name: name, system: s, nodes: nodes, conns: map[string]*harness.Conn{}, grpc: map[*harness.Node]*grpc.ClientConn{},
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
		Retry: -1, // the history records one attempt for each request, and no cancellation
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

// timeoutAt is how long a caller waits for a node. In a flood, a connection waits for its turn at the shard. A sidecar's
// callers share one connection, so a request waits for two turns: that of the batch before it, and its own.
func (c *caller) timeoutAt(n *harness.Node) time.Duration {
	if isSidecar(n) && c.system.plan.flooded {
		return 2 * timeout
	}
	return timeout
}

// send makes a request and records it.
func (c *caller) send(r *request) {
	h := c.system.history
	r.caller, r.begin, r.effect = c.name, h.now(), harness.Decided
	r.err = r.via.send(c, r)
	r.end = h.now()
	if r.keys[0].isMixed() && !r.final {
		r.standing = c.system.standingOf(r.node)
	}
	if r.allowed && r.mode() != "" && !r.ownMode {
		nodes := harness.Group{r.node}
		if c.goClient != nil || isSidecar(r.node) { // they pass on what the failure mode of a node answers
			nodes = append(nodes, c.system.shards[0].Without(r.node)...)
		}
		r.unexplained = c.system.monitor.unexplained(nodes, r)
	}
	h.add(r)
}

// uniqueID returns an ID for the request, because no two begin at the same time.
func (r *request) uniqueID() string { return fmt.Sprint("r", int64(r.begin)) }

// frontEnd is one way to make a request.
type frontEnd struct {
	name      string
	several   bool // it takes more than one key
	peeks     bool
	roams     bool // it may go on to another node
	failsOpen bool // its callers may run a request after an error
	reaches   func(key, *harness.Node) bool
	// send fills in the response. After an error it must have set the request's effect.
	send func(*caller, *request) error
}

func underPolicy(k key, _ *harness.Node) bool {
	return k.policy != throttle && k.policy != incr && k.policy != site
}

// withoutLease excludes concurrency limits, for front ends that would have to name a lease.
func withoutLease(k key, n *harness.Node) bool {
	return underPolicy(k, n) && k.algorithm != "concurrency"
}

func only(f family) func(key, *harness.Node) bool {
	return func(k key, n *harness.Node) bool { return k.family == f && (k.policy == site || withoutLease(k, n)) }
}

func counters(k key, n *harness.Node) bool { return k.policy == incr && !isSidecar(n) }

func isSidecar(n *harness.Node) bool { return strings.HasPrefix(n.Name, "sidecar") }

var (
	viaLimit    = &frontEnd{name: "LIMIT", reaches: underPolicy, send: sendLimit}
	viaPeek     = &frontEnd{name: "LIMIT PEEK", peeks: true, reaches: underPolicy, send: sendLimit}
	viaThrottle = &frontEnd{name: "THROTTLE", reaches: func(k key, _ *harness.Node) bool { return k.policy == throttle }, send: sendThrottle}
	viaIncr     = &frontEnd{name: "INCRBY", reaches: counters, send: sendIncr()}
	viaLimitAll = &frontEnd{name: "LIMITALL", several: true, reaches: withoutLease, send: sendLimitAll}
	viaCheck    = &frontEnd{name: "CHECK", several: true, failsOpen: true, reaches: withoutLease, send: sendRESPCheck(false)}
	viaV1Check  = &frontEnd{name: "/v1/check", several: true, failsOpen: true, reaches: withoutLease, send: sendV1Check(false)}
	viaRule     = []*frontEnd{
		byHeader:     {name: "/check", failsOpen: true, reaches: only(byHeader), send: sendCheck},
		byDescriptor: {name: "Envoy", failsOpen: true, reaches: only(byDescriptor), send: sendEnvoy},
	}

	wireFrontEnds = []*frontEnd{
		viaLimit, viaPeek, viaThrottle, viaIncr,
		{name: "EVAL", reaches: counters, send: sendIncr("EVAL", "return redis.call('INCRBY', KEYS[1], ARGV[1])", "1")},
		{name: "MULTI", reaches: counters, send: sendMulti},
		{name: "the Cluster port", roams: true, reaches: counters, send: sendToClusterPort},
		{name: "a direct call", reaches: underPolicy, send: sendDirect},
		{name: "/limit", reaches: withoutLease, send: sendHTTPLimit},
		viaLimitAll, viaV1Check, viaRule[byHeader], viaRule[byDescriptor],
	}
	// These take the two limits of a series.
	mixedFrontEnds = []*frontEnd{
		viaLimitAll, viaCheck, viaV1Check, viaRule[byHeader], viaRule[byDescriptor],
		{name: "CHECK ID", several: true, failsOpen: true, reaches: withoutLease, send: sendRESPCheck(true)},
		{name: "/v1/check id", several: true, failsOpen: true, reaches: withoutLease, send: sendV1Check(true)},
	}
	goFrontEnds = []*frontEnd{
		{name: "Client.Limit", roams: true, reaches: underPolicy, send: sendGo},
		{name: "Client.Limit", roams: true, reaches: underPolicy, send: sendGo},
		{name: "Client.LimitAll", roams: true, several: true, reaches: withoutLease, send: sendGo},
	}
)

func (c *caller) frontEnds() []*frontEnd {
	if c.goClient != nil {
		return goFrontEnds
	}
	return wireFrontEnds
}
