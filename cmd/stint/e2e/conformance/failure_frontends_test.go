//go:build (integration || packages) && unix && !race

package conformance

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"

	stint "github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/httplimit"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// pairFrontEnd is a front end of the failure table.
type pairFrontEnd struct {
	name string
	behaviour
	send        func(*pairCell) []outcome
	batched     bool                       // several commands reach the store in one batch
	pairs       []pair                     // if only these are sent
	keyPrefix   func(policy string) string // what a gateway puts before a key
	prepare     func(*route)               // runs before the failure
	prepareCell func(*pairCell)            // runs after prepare
}

var (
	ofLimitAll = behaviour{atomic: true, resp: true, tellsUnsure: true}
	ofCheck    = behaviour{resp: true, tellsUnsure: true}
	ofV1Check  = behaviour{tellsUnsure: true}
	ofFailOpen = behaviour{resp: true, cancels: true, failsOpen: true}
	ofByPolicy = behaviour{resp: true, cancels: true, byPolicy: true}
)

var pairFrontEnds = []pairFrontEnd{
	{name: "LIMITALL", behaviour: ofLimitAll, send: sendCommands("LIMITALL", withoutID, 1)},
	{name: "CHECK", behaviour: ofCheck, send: sendCommands("CHECK", withoutID, 1)},
	{name: "CHECK with an ID", behaviour: ofCheck, send: sendResentCheck},
	{name: "pipelined CHECK", behaviour: ofCheck, batched: true, send: sendCommands("CHECK", withoutID, requestsPerCell)},
	{name: "pipelined CHECK with an ID", behaviour: ofCheck, batched: true, send: sendCommands("CHECK", withID, requestsPerCell)},
	{name: "/v1/check", behaviour: ofV1Check, send: sendV1Check(withoutID)},
	{name: "/v1/check with an ID", behaviour: ofV1Check, send: sendV1Check(withID)},
	{name: "/check", send: sendGatewayCheck, keyPrefix: func(policy string) string { return "header:" + keyHeader(policy) + "=" }},
	{name: "Envoy", send: sendEnvoy, keyPrefix: func(policy string) string { return "pairs," + policy + "=" }},
	{name: "Go middleware", resp: true, cancels: true, send: sendGoMiddleware(stint.Error)},
	{name: "Go middleware in mode Open", behaviour: ofFailOpen, send: sendGoMiddleware(stint.Open)},
	{name: "Go middleware in mode Policy", behaviour: ofByPolicy, prepareCell: requireInGo, send: sendToInstance},
	{name: "Go Reserve", atomic: true, cancels: true, send: sendGoReserve, pairs: chargedInVain},
}

func withoutID(int) string      { return "" }
func withID(request int) string { return fmt.Sprint("id-", request) }

// inTurn sends the requests of a cell one after another.
func (c *pairCell) inTurn(send func(request int, both [2]check) outcome) (all []outcome) {
	for request := range requestsPerCell {
		var o outcome
		c.route.exchange(func() { o = send(request, c.checks(request)) })
		undecided := o == failed || (c.byPolicy && is503(o))
		if undecided && c.cancels && !c.isCancelled() {
			o = "error, not cancelled"
		}
		all = append(all, o)
	}
	return all
}

// isCancelled waits until a limit that the failure does not affect has no charge of the cell's. A client cancels in the
// background, so its next request could still meet that charge. A cell that gets errors has passed no request.
func (c *pairCell) isCancelled() bool {
	index := slices.Index(c.affected[:], false)
	if index < 0 {
		return true
	}
	k, want := c.counters(index)[0], int64(limitSizes[index]-c.chargedBefore(index))
	return testnet.Await(cancelPatience, func() bool {
		row, err := redis.Values(c.route.d.do("LIMIT", k.Policy, k.Key, "0 PEEK"))
		return err == nil && row[2] == want
	})
}

// unexpected is an outcome that the model never has.
func unexpected(what ...any) outcome { return outcome(fmt.Sprintf("%q", fmt.Sprint(what...))) }

func (c *pairCell) command(name string, request int, id string) []any {
	both := c.checks(request)
	return redis.Args{name}.AddFlat(strings.Fields(fmt.Sprintln(both[0], both[1], optional("ID ", id))))
}

// sendResentCheck sends a CHECK again after an error, as the Python and Node packages do. It must count once.
func sendResentCheck(c *pairCell) (all []outcome) {
	for request := range requestsPerCell {
		var o outcome
		attempt := func() { o = outcomeOfReply(redis.Values(c.route.do(c.command("CHECK", request, withID(request))...))) }
		c.route.exchange(attempt)
		if o == failed || o == failedOOM || o == failedUnsure {
			c.route.exchange(attempt)
		}
		all = append(all, o)
	}
	return all
}

// sendCommands sends LIMITALL or CHECK, in pipelines of some depth.
func sendCommands(name string, id func(int) string, depth int) func(*pairCell) []outcome {
	return func(c *pairCell) (all []outcome) {
		conn := c.route.resp.Get()
		defer conn.Close()
		for request := range requestsPerCell {
			_ = conn.Send(name, c.command(name, request, id(request))[1:]...) // Receive has the error too
			if (request+1)%depth != 0 {
				continue
			}
			c.route.exchange(func() {
				_ = conn.Flush()
				for range depth {
					all = append(all, outcomeOfReply(redis.Values(conn.Receive())))
				}
			})
		}
		return all
	}
}

func outcomeOfReply(reply []any, err error) outcome {
	if err != nil {
		if o, ok := map[string]outcome{"OOM": failedOOM, "CLUSTERDOWN": failed, "INDETERMINATE": failedUnsure}[errorCode(err)]; ok {
			return o
		}
		return unexpected(err)
	}
	switch first := reply[0].(int64); first {
	case 1, http.StatusOK:
		return passed
	case http.StatusTooManyRequests:
		return denied
	case http.StatusServiceUnavailable:
		return deniedClosed
	}
	denier := reply[3].([]any)[reply[1].(int64)].([]any) // of LIMITALL
	return denialFor(fmt.Sprint(denier[6]))
}

func denialFor(reason string) outcome {
	if reason == "closed" {
		return deniedClosed
	}
	return denied
}

func sendV1Check(id func(int) string) func(*pairCell) []outcome {
	return func(c *pairCell) []outcome {
		return c.inTurn(func(request int, both [2]check) outcome {
			body, _ := json.Marshal(struct {
				ID     string   `json:"id,omitempty"`
				Checks [2]check `json:"checks"`
			}{id(request), both})
			return c.postForOutcome(c.route.url+"/v1/check", nil, body)
		})
	}
}

// keyHeader is the header that has the key for a policy.
func keyHeader(policy string) string {
	if strings.HasPrefix(policy, "first-") {
		return "X-First"
	}
	return "X-Second"
}

func sendGatewayCheck(c *pairCell) []outcome {
	return c.inTurn(func(_ int, both [2]check) outcome { return c.postForOutcome(c.route.url+"/check", headerOf(both), nil) })
}

// headerOf describes a request as a gateway does. Its host has the names of the policies.
func headerOf(both [2]check) http.Header {
	return http.Header{
		"X-Forwarded-Method": {"GET"}, "X-Forwarded-Uri": {"/"}, "X-Forwarded-For": {"192.0.2.1"},
		"X-Forwarded-Host": {both[0].Policy + "." + both[1].Policy}, "X-First": {both[0].Key}, "X-Second": {both[1].Key},
	}
}

func (c *pairCell) postForOutcome(url string, header http.Header, body []byte) outcome {
	req, err := http.NewRequest(http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return unexpected(err)
	}
	req.Header = header
	resp, err := c.route.http.Do(req)
	if err != nil {
		return unexpected(err)
	}
	return c.outcomeOfResponse(resp)
}

// outcomeOfResponse tells a denial in mode closed from an error by the header that names the mode.
func (b behaviour) outcomeOfResponse(resp *http.Response) outcome {
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	var problem struct{ Code string }
	_ = json.Unmarshal(body, &problem) // not every response has a document
	switch {
	case err != nil:
		return unexpected(err)
	case resp.StatusCode == http.StatusOK:
		return passed
	case resp.StatusCode == http.StatusTooManyRequests:
		return denied
	case resp.StatusCode != http.StatusServiceUnavailable:
		return unexpected(resp.Status, " ", string(body))
	case resp.Header.Get("X-RateLimit-Mode") == "closed":
		return deniedClosed
	case b.tellsUnsure && problem.Code == "outcome_unknown":
		return failedUnsure
	}
	return failed
}

func sendEnvoy(c *pairCell) []outcome {
	return c.inTurn(func(_ int, both [2]check) outcome {
		switch got := c.route.envoy("pairs", 0, descriptor(both[0].Policy, both[0].Key), descriptor(both[1].Policy, both[1].Key)); got {
		case "OK":
			return passed
		case "OVER_LIMIT Too many requests":
			return denied
		case "OVER_LIMIT Service unavailable":
			return deniedClosed
		case "Unavailable":
			return failed
		default:
			return unexpected(got)
		}
	})
}

// newGoClient returns a client for one cell, so that no other cell opens its circuit breaker.
func (c *pairCell) newGoClient(mode stint.Mode) (*stint.Client, error) {
	d := c.route.d
	options := stint.Options{Addrs: []string{c.route.node.Addr()}, Dial: d.cluster.Dialer("client"), Mode: mode}
	// The outage outlasts the client, so Close would flush in vain.
	options.FlushTimeout = time.Millisecond
	if c.failure == lostReply { // by default the client gives up while the server still resends, and then only its own mode applies
		options.Timeout = testnet.Patience
	}
	limits, err := stint.New(options)
	if err == nil {
		d.t.Cleanup(func() { _ = limits.Close() }) // not earlier: it may still be cancelling
	}
	return limits, err
}

func sendGoMiddleware(mode stint.Mode) func(*pairCell) []outcome {
	return func(c *pairCell) []outcome {
		limits, err := c.newGoClient(mode)
		if err != nil {
			return []outcome{unexpected(err)}
		}
		c.app = goInstance{limits}
		return sendToInstance(c)
	}
}

func requireInGo(c *pairCell) {
	limits, err := c.newGoClient(stint.Policy)
	must(c.route.d.t, err)
	both := c.checks(0)
	must(c.route.d.t, limits.Require(context.Background(), both[0].Policy, both[1].Policy))
	c.app = goInstance{limits}
}

func sendToInstance(c *pairCell) []outcome {
	return c.inTurn(func(_ int, both [2]check) outcome { return c.app.sendRequest(both) })
}

// goInstance is an application with httplimit.
type goInstance struct{ limits *stint.Client }

func (g goInstance) sendRequest(both [2]check) outcome { return g.sendLimits(both[:]...) }

func (g goInstance) sendLimits(limits ...check) outcome {
	keyOf := func(k check) httplimit.Key { return func(*http.Request) string { return k.Key } }
	var byMode string // the client's own failure mode has no header
	options := []httplimit.Option{httplimit.Observe(func(_ *http.Request, d *httplimit.Decision, _ error) { byMode = d.Mode() })}
	for _, k := range limits[1:] {
		options = append(options, httplimit.And(k.Policy, keyOf(k)))
	}
	limited := httplimit.New(g.limits, limits[0].Policy, keyOf(limits[0]), options...)
	w := httptest.NewRecorder()
	limited(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, &http.Request{})
	resp := w.Result()
	resp.Header.Set("X-RateLimit-Mode", byMode)
	return behaviour{}.outcomeOfResponse(resp)
}

func (g goInstance) requirePolicies(names ...string) raised {
	err := g.limits.Require(context.Background(), names...)
	switch {
	case err == nil:
		return raisesNothing
	case errors.Is(err, stint.ErrUnknownPolicy):
		return raisesUnknownPolicy
	case errors.Is(err, stint.ErrNoPermission):
		return raisesAuthError
	}
	return raised(err.Error())
}

func sendGoReserve(c *pairCell) []outcome {
	limits, err := c.newGoClient(stint.Error)
	if err != nil {
		return []outcome{unexpected(err)}
	}
	return c.inTurn(func(_ int, both [2]check) outcome {
		r, err := limits.Reserve(context.Background(), []stint.Request{stint.For(both[0].Policy, both[0].Key), stint.For(both[1].Policy, both[1].Key)})
		switch {
		case errors.Is(err, stint.ErrUnavailable) || errors.Is(err, stint.ErrOOM):
			return failed
		case err != nil:
			return unexpected(err)
		case r.Allowed:
			return passed
		}
		return denialFor(r.Reason)
	})
}
