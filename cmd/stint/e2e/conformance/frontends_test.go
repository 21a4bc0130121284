//go:build (integration || packages) && unix && !race

package conformance

import (
	"cmp"
	"fmt"
	"strings"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	types "github.com/envoyproxy/go-control-plane/envoy/type/v3"
)

var algorithms = []string{"token-bucket", "leaky-bucket", "fixed-window", "sliding-window", "sliding-log", "calendar-window", "concurrency"}

type protocol int

const (
	overRESP protocol = iota
	overHTTP
	overGRPC
)

// source is where a limit is written.
type source int

const (
	inPolicy source = iota
	inRules
	inEnvoyRules
	inRequest // of Envoy
)

type frontEnd struct {
	name     string
	protocol protocol
	source   source
	gateway  bool // rules choose the limit and the key
	from     bool // a request has an address besides its key
	twin     bool // repeats the previous front end, on the HTTP port's other path
	send     func(c *cell, user, from string) string
}

var frontEnds = []frontEnd{
	{name: "LIMIT", protocol: overRESP, from: true, send: viaLimit},
	{name: "LIMIT @rule", protocol: overRESP, source: inRules, from: true, send: viaLimit},
	{name: "LIMITALL", protocol: overRESP, send: viaLimitAll},
	{name: "CHECK", protocol: overHTTP, send: viaCheckCommand}, // it replies an HTTP response
	{name: "/limit", protocol: overHTTP, send: viaHTTPLimit},
	{name: "/limit by net/http", protocol: overHTTP, twin: true, send: viaHTTPLimit},
	{name: "/v1/check", protocol: overHTTP, send: viaV1Check},
	{name: "/check", protocol: overHTTP, gateway: true, from: true, send: viaCheck},
	{name: "/check by net/http", protocol: overHTTP, gateway: true, from: true, twin: true, send: viaCheck},
	{name: "/check, inline limit", protocol: overHTTP, source: inRules, gateway: true, from: true, send: viaCheck},
	{name: "Envoy", protocol: overGRPC, gateway: true, from: true, send: viaEnvoy},
	{name: "Envoy, rate_limit", protocol: overGRPC, source: inEnvoyRules, gateway: true, from: true, send: viaEnvoy},
	{name: "Envoy, limit in the request", protocol: overGRPC, source: inRequest, gateway: true, from: true, send: viaEnvoy},
}

func viaLimit(c *cell, user, from string) string {
	if user == "" {
		return c.d.limit(c.check(from), "")
	}
	return c.d.limit(c.check(user), from)
}

func viaLimitAll(c *cell, user, from string) string { return c.d.limitAll(c.check(cmp.Or(user, from))) }
func viaCheckCommand(c *cell, user, from string) string {
	return c.d.checkCommand(c.check(cmp.Or(user, from)))
}
func viaHTTPLimit(c *cell, user, from string) string {
	return c.recordingClient().httpLimit(c.check(cmp.Or(user, from)))
}
func viaV1Check(c *cell, user, from string) string { return c.d.v1Check(c.check(cmp.Or(user, from))) }
func viaCheck(c *cell, user, from string) string {
	return c.recordingClient().gatewayCheck(c.id, user, from)
}

func viaEnvoy(c *cell, user, from string) string {
	all := []*common.RateLimitDescriptor{descriptor("user", user)}
	if user == "" {
		all[0] = descriptor("remote_address", from)
	} else if from != "" {
		all = append(all, descriptor("generic_key", "unmatched", "remote_address", from))
	}
	if c.source == inRequest {
		unit := types.RateLimitUnit(types.RateLimitUnit_value[strings.ToUpper(c.limit.unit())])
		all[0].Limit = &common.RateLimitDescriptor_RateLimitOverride{RequestsPerUnit: uint32(c.limit.n), Unit: unit}
	}
	return c.d.envoy(c.id, 0, all...)
}

// limit allows n requests a day, or a month, under any algorithm.
type limit struct {
	n       int
	monthly bool
	fail    string
	shadow  bool
	ban     bool // at the second refusal
	file    bool // a policy comes from --policies instead of POLICY SET
}

func (l limit) unit() string {
	if l.monthly {
		return "month"
	}
	return "day"
}

// parameters returns those of an algorithm, for a command and for the policies file.
func (l limit) parameters(algorithm string) (words, yaml string) {
	size, per, period := "limit", "period", map[string]string{"day": "1d", "month": "30d"}[l.unit()]
	switch algorithm {
	case "token-bucket", "leaky-bucket":
		size, per, period = "capacity", "rate", fmt.Sprint(l.n, "/", period)
	case "calendar-window":
		period = l.unit()
	case "concurrency":
		per = "ttl"
	}
	return fmt.Sprint(l.n, " ", period), fmt.Sprintf("{%s: %d, %s: %s}", size, l.n, per, period)
}

// options returns those of POLICY SET, and of a policy or a rule in a file.
func (l limit) options() (words, yaml string) {
	words, yaml = optional(" FAIL ", l.fail), optional(", fail: ", l.fail)
	if l.shadow {
		words, yaml = words+" SHADOW", yaml+", shadow: true"
	}
	if l.ban {
		words, yaml = words+" BAN 2 1m 1h", yaml+", ban: {after: 2, within: 1m, for: 1h}"
	}
	return words, yaml
}

// configure adds the cell's policy and rules to the files.
func (c *cell) configure(f *files) {
	words, parameters := c.limit.parameters(c.algorithm)
	_, options := c.limit.options()
	rule := "policy: " + c.id
	switch {
	case c.source == inRules:
		rule = fmt.Sprint("limit: ", c.algorithm, " ", words, options)
	case c.source == inEnvoyRules:
		rule = fmt.Sprintf("rate_limit: {unit: %s, requests_per_unit: %d}, shadow_mode: %t", c.limit.unit(), c.limit.n, c.limit.shadow)
	case c.source == inRequest:
		rule = "rate_limit: {unit: day, requests_per_unit: 1000}"
	case c.limit.file:
		f.policies = append(f.policies, fmt.Sprintf("%s: {%s: %s%s}", c.id, c.algorithm, parameters, options))
	}
	if c.protocol == overGRPC {
		f.domains[c.id] = fmt.Sprintf("{key: user, %s}, {key: remote_address, %[1]s}", rule)
	} else if c.gateway || c.source == inRules {
		f.rules = append(f.rules, fmt.Sprintf("{name: %s, match: {host: %[1]s}, key: 'header:X-User', no-key: ip, %s}", c.id, rule))
	}
}

// hasSyntax reports whether a limit can be written there. Envoy's message has no field for the others, and
// TestFilesRejectWhatOnlyAPolicyCanExpress of the command stint shows what files do with them.
func (s source) hasSyntax(algorithm string, l limit) bool {
	switch s {
	case inPolicy:
		return true
	case inRules:
		return algorithm != "concurrency" && !l.ban
	}
	return algorithm == "fixed-window" && !l.ban && l.fail == "" && (s == inEnvoyRules || !l.shadow)
}
