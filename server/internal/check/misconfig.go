package check

import (
	"iter"
	"log/slog"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// WiringCause is a way in which a gateway is misconfigured.
type WiringCause uint8

// The kinds of gateway misconfiguration. wiringCauses describes each of them.
const (
	WiringEnvoyHTTP1 WiringCause = iota
	WiringEnvoyNoToken
	WiringEnvoyWrongToken
	WiringEnvoyNoRules
	WiringEnvoyUnknownDomain
	WiringEnvoyUnknownService
	WiringEnvoyMalformed
	WiringEnvoyTooLarge
	WiringNoToken
	WiringWrongToken
	WiringProtectedMode
	WiringNoRules
	WiringNoForwardedURI
	WiringNoForwardedMethod
	WiringNoForwardedHost
	WiringNoForwardedFor
	WiringUnknownPolicy
	WiringDelay
	WiringMalformed
	WiringTooLarge
	WiringTimeout
	WiringConnections
	WiringAnonymous
	WiringTLS
	WiringAdminPort
	WiringPlaintext
	WiringHandshake
	WiringGRPCPort
	WiringBadCost
	WiringNoCost
	WiringNoContentLength
	numWiringCauses
)

const failsOpen = "; unless failure_mode_deny is set, requests pass unlimited"

// wiringCauses holds each cause's metric label, and a warning that explains the fix.
var wiringCauses = [numWiringCauses]struct{ label, warning string }{
	WiringEnvoyHTTP1:          {"envoy_http1", "Envoy calls over HTTP/1.1, where it drops the gRPC status: set http2_protocol_options on its cluster for stint" + failsOpen},
	WiringEnvoyNoToken:        {"envoy_no_token", "Envoy sends no token: add x-stint-token to initial_metadata of its grpc_service" + failsOpen},
	WiringEnvoyWrongToken:     {"envoy_wrong_token", "Envoy sends a wrong token: x-stint-token in initial_metadata must match --http-token-file" + failsOpen},
	WiringEnvoyNoRules:        {"envoy_no_rules", "Envoy calls the rate limit service, but no Envoy rules are loaded: start stint with --envoy-rules, or load them with stint apply" + failsOpen},
	WiringEnvoyUnknownDomain:  {"envoy_unknown_domain", "Envoy names an unknown domain: the filter's domain must match one in --envoy-rules; requests pass unlimited"},
	WiringEnvoyUnknownService: {"envoy_unknown_service", "a gRPC call is for a service or method that stint lacks: use Envoy's ratelimit filter with transport_api_version: V3" + failsOpen},
	WiringEnvoyMalformed:      {"envoy_malformed", "a call of the rate limit service is invalid: send one message, uncompressed or in gzip, with a domain and descriptors" + failsOpen},
	WiringEnvoyTooLarge:       {"envoy_too_large", "a call of the rate limit service is too large: give the route fewer rate_limits, or shorter values" + failsOpen},
	WiringNoToken:             {"no_token", "an HTTP check has no token and gets 401: send the token of --http-token-file in X-Stint-Token"},
	WiringWrongToken:          {"wrong_token", "an HTTP check has a wrong token and gets 401: X-Stint-Token must match --http-token-file"},
	WiringProtectedMode:       {"protected_mode", "protected mode rejects a check from another machine, because the server has no token: set --http-token-file and make clients send it in X-Stint-Token, or set --protected-mode no; until then HTTP gets 401, and Envoy lets requests pass unlimited unless failure_mode_deny is set"},
	WiringNoRules:             {"no_rules", "a gateway calls /check and gets 404, because no rules are loaded: start stint with --rules, or load them with stint apply"},
	WiringNoForwardedURI:      {"no_forwarded_uri", "a rule needs the path of the original request, but the gateway did not forward it, so the path is taken to be /: make the gateway set X-Forwarded-Uri"},
	WiringNoForwardedMethod:   {"no_forwarded_method", "a rule needs the method of the original request, but the gateway did not forward it: make the gateway set X-Forwarded-Method"},
	WiringNoForwardedHost:     {"no_forwarded_host", "a rule needs the host of the original request, but the gateway did not forward it: make the gateway set X-Forwarded-Host, or with --forwarded-header forwarded, host= in Forwarded"},
	WiringNoForwardedFor:      {"no_forwarded_for", "a rule needs the caller's address, but sees only the gateway's: make the gateway set X-Forwarded-For, or with --forwarded-header forwarded, for= in Forwarded"},
	WiringUnknownPolicy:       {"unknown_policy", "a rule names a policy that does not exist, so the rule is not enforced: create the policy with POLICY SET or --policies, or correct the rule"},
	WiringDelay:               {"delay", "a leaky bucket delays a request, but gateways forward it at once: use token-bucket, or make the gateway or backend wait for X-RateLimit-Delay-Ms"},
	WiringMalformed:           {"malformed", "a request to --http-addr is not valid HTTP: Redis clients belong on --addr, Envoy needs http2_protocol_options, and the PROXY protocol must be off"},
	WiringTooLarge:            {"too_large", "a request to --http-addr has more than 32 KiB of headers and gets 431: make the gateway forward only those that rules need"},
	WiringTimeout:             {"timeout", "a connection to --http-addr is closed, because reading a request took over 5 s or writing its response took over 10 s: check the gateway and its network"},
	WiringConnections:         {"connections", "--http-addr or --grpc-addr has 4,096 connections, so idle ones are closed and new ones wait: shrink the gateways' pools, use HTTP/2, or add nodes"},
	WiringAnonymous:           {"anonymous", "a connection to --grpc-addr is closed, because it sent over 128 KiB in 5 s without an authorized call: send the token of --http-token-file in x-stint-token"},
	WiringTLS:                 {"tls", "a client starts TLS on --http-addr or --grpc-addr, which is a plaintext listener: prefix the address with tls:, or use http:// and remove transport_socket from Envoy's cluster for stint"},
	WiringAdminPort:           {"admin_port", "a check or gRPC call arrives at --admin-addr, which does not serve checks: point the gateway at --http-addr, or Envoy at --grpc-addr"},
	WiringPlaintext:           {"plaintext", "a client connects without TLS to a tls: address of --http-addr or --grpc-addr: use https://, or add a transport_socket to Envoy's cluster for stint"},
	WiringHandshake:           {"tls_handshake", "a TLS handshake on --http-addr or --grpc-addr fails: the gateway must trust --tls-cert, and with --tls-ca present a client certificate signed by that CA"},
	WiringGRPCPort:            {"grpc_port", "a request to --grpc-addr is not HTTP/2: HTTP checks belong on --http-addr, Redis clients on --addr, and the PROXY protocol must be off"},
	WiringBadCost:             {"bad_cost", "the header with a rule's cost is not a number, so the request costs 1: make the gateway send a number such as 900"},
	WiringNoCost:              {"no_cost", "the header with a rule's cost is missing, so the request costs 1: make the gateway send it with every request, or restrict the rule to requests that have it"},
	WiringNoContentLength:     {"no_content_length", "a rule's cost is Content-Length, but the length of a request is unknown, so it costs 1: make the gateway set X-Forwarded-Content-Length, to 0 if there is no body and to chunked if the body has no length; see the example configuration for your gateway"},
}

// warnInterval is the minimum time between two warnings for the same cause.
const warnInterval = time.Minute

// WiringErrors counts and logs the requests that show a misconfigured gateway. Most gateways fail open, so a wrong
// address or token would otherwise turn all limits off unnoticed. The zero value is ready, and safe for concurrent
// use.
type WiringErrors struct {
	Rejections interface{ Add(store.Login) } // if not nil, also counts the wrong tokens

	byCause [numWiringCauses]struct {
		count  atomic.Int64
		warned lastWarning
	}
	warnedProxy lastWarning
}

// lastWarning limits a warning to one per warnInterval.
type lastWarning struct{ at atomic.Pointer[time.Time] }

// claim reports whether the warning is due, and if so starts a new interval.
func (w *lastWarning) claim() bool {
	last := w.at.Load()
	if last != nil && time.Since(*last) < warnInterval {
		return false
	}
	return w.at.CompareAndSwap(last, new(time.Now()))
}

// Report counts an occurrence of c and logs a warning with args as attributes. Warnings are rate-limited per cause,
// so that a frequent cause does not hide the others.
func (e *WiringErrors) Report(log *slog.Logger, c WiringCause, args ...any) {
	counter := &e.byCause[c]
	n := counter.count.Add(1)
	if e.Rejections != nil && (c == WiringWrongToken || c == WiringEnvoyWrongToken) {
		e.Rejections.Add(store.Login{Kind: store.LoginByToken})
	}
	if counter.warned.claim() {
		log.With("cause", wiringCauses[c].label, "count", n).Warn(wiringCauses[c].warning, args...)
	}
}

// WarnOfUntrustedProxy logs that a rule uses the address of what seems to be a proxy. It counts no error,
// because a caller on a private network can provoke the warning, and alerts fire on every counted cause.
func (e *WiringErrors) WarnOfUntrustedProxy(log *slog.Logger, rule string, proxy netip.Addr) {
	if e.warnedProxy.claim() {
		log.Warn("a rule counts by a private address that has forwarded a public one, or ignores its exclusion; "+
			"if that address is your load balancer's, all callers behind it share one limit or lose the exclusion: add it to --trusted-proxies", "rule", rule, "address", proxy)
	}
}

// All yields the label and count of every cause, including zero counts.
func (e *WiringErrors) All() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for c := range wiringCauses {
			if !yield(wiringCauses[c].label, e.byCause[c].count.Load()) {
				return
			}
		}
	}
}

// Clip truncates client-supplied text to 100 bytes for logging.
func Clip[T string | []byte](text T) string { return string(text[:min(len(text), 100)]) }
