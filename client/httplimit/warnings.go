package httplimit

import (
	"log/slog"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/engine/policy"
)

// warning identifies a likely misconfiguration of the application.
type warning uint8

const (
	noAddress warning = iota
	proxyAddress
	proxyIsKey
	chosenAddress
	keyIsAddress
	preflightsCharged
	nothingWritten
)

var warningTexts = [...]string{
	noAddress: "stint: a request has no client address, as on a Unix socket, so all such callers share one limit and cannot be blocked: " +
		`have the proxy send X-Forwarded-For, and give the middleware the key httplimit.Address("127.0.0.1"), alone or in Or`,
	proxyAddress: "stint: the client address looks like a proxy's, so all callers behind it share one limit and cannot be blocked: " +
		`name all your proxies in a key of the middleware, as in httplimit.SecretHeader("X-Api-Key").Or(httplimit.Address("10.0.0.0/8"))`,
	proxyIsKey: "stint: a request without a key is counted under its peer's address, which looks like a proxy's, so all such callers share one limit: " +
		`add .Or(httplimit.Address("10.0.0.0/8")) to the key of this policy, with the addresses of your proxies`,
	chosenAddress: "stint: a public peer has sent the client address in a header, so the address may be chosen by the caller; a block of that address applies only to limits that use the header as their key: " +
		"use httplimit.Address with the addresses of your proxies. If this peer is your own proxy and nobody else can connect, you can ignore this",
	keyIsAddress: "stint: a key is an address, so a caller who chooses the key can use up the limit of someone else's IP address: " +
		`return "" from your key function for the client's address, or use httplimit.Header or httplimit.Address`,
	preflightsCharged: "stint: preflights are charged, because they reach the limiter before a CORS layer: " +
		"wrap the limiter in your CORS layer, as in cors(limited(handler))",
	nothingWritten: "stint: a handler has written nothing, so its request gets no refund, and any lease has ended before the response: " +
		"call w.WriteHeader(200) in the handler, or under a framework such as Echo or Gin, use its recipe in docs/reference/frameworks.md",
}

// warnings logs each warning once. All middleware of one client shares the set of logged warnings.
type warnings struct{ logged *atomic.Uint32 }

func (w warnings) isLogged(kind warning) bool { return w.logged.Load()&(1<<kind) != 0 }

func (w warnings) warnOnce(r *http.Request, kind warning, attrs ...any) {
	warned := w.isLogged(kind) || w.logged.Or(1<<kind)&(1<<kind) != 0
	if !warned {
		slog.WarnContext(r.Context(), warningTexts[kind], attrs...)
	}
}

// warnIfAddressSuspect warns if the client's address is likely to be wrong.
func (w warnings) warnIfAddressSuspect(r *http.Request, from clientAddress) {
	if !from.addr.IsValid() {
		w.warnOnce(r, noAddress)
		return
	}
	if !w.isLogged(proxyAddress) && caller.IsInternal(from.addr) && (proxyHeadersOmitAddress(r.Header, from.addr) || followsPublicHop(r.Header, from.addr)) {
		w.warnOnce(r, proxyAddress, "address", from.addr)
	}
	if from.untrusted != "" && !w.isLogged(chosenAddress) {
		w.warnOnce(r, chosenAddress, "header", from.untrusted, "peer", from.peer)
	}
}

// warnIfProxyIsKey is called when a request without a key is counted under its peer's address. It warns if the
// middleware's other keys show that the peer is a proxy.
func (w warnings) warnIfProxyIsKey(r *http.Request, from clientAddress, policyName string) {
	if from.addr != from.peer && !w.isLogged(proxyIsKey) {
		w.warnOnce(r, proxyIsKey, "policy", policyName)
	}
}

// warnIfKeyIsAddress warns if an application's key function has returned a key that the server will treat as an
// address or a network, unless that is the key of the client's own address.
func (w warnings) warnIfKeyIsAddress(r *http.Request, from clientAddress, key, policyName string) {
	if w.isLogged(keyIsAddress) || !strings.ContainsAny(key, ".:") {
		return
	}
	network, ok := policy.ParseNetwork([]byte(key))
	if ok && network != (caller.Prefix{}).Of(from.addr) {
		w.warnOnce(r, keyIsAddress, "policy", policyName)
	}
}

// warnIfPreflight warns if r has the shape of a browser's CORS preflight, which a CORS layer should have answered.
func (w warnings) warnIfPreflight(r *http.Request) {
	if r.Method == http.MethodOptions && r.Header.Get("Origin") != "" && r.Header.Get("Access-Control-Request-Method") != "" {
		w.warnOnce(r, preflightsCharged)
	}
}

// warnIfResponseIsMissing is called when a handler with a refund or a lease has returned without writing. That is normal
// after a hang-up or a timeout, and after an upgrade, whose Hijack may reach the connection through Unwrap.
func (w warnings) warnIfResponseIsMissing(r *http.Request) {
	if r.Context().Err() == nil && r.Header.Get("Upgrade") == "" {
		w.warnOnce(r, nothingWritten)
	}
}

// proxyHeadersOmitAddress reports whether a request has proxy headers such as X-Forwarded-For, but none of them lists the
// address a.
func proxyHeadersOmitAddress(h http.Header, a netip.Addr) bool {
	forwarded := false
	for _, name := range [...]string{"X-Forwarded-For", "Forwarded", "X-Real-Ip"} {
		for _, line := range h[name] {
			forwarded = true
			for token := range strings.FieldsFuncSeq(line, isHopSeparator) {
				if listed, _ := caller.ParseAddress(token); listed == a {
					return false
				}
			}
		}
	}
	return forwarded
}

// followsPublicHop reports whether X-Forwarded-For lists a public address before a, as it does if too few proxies are trusted.
func followsPublicHop(h http.Header, a netip.Addr) bool {
	public := false
	for _, line := range h["X-Forwarded-For"] {
		for token := range strings.FieldsFuncSeq(line, isHopSeparator) {
			hop, ok := caller.ParseAddress(token)
			if public && hop == a {
				return true
			}
			public = public || (ok && !caller.IsInternal(hop))
		}
	}
	return false
}

func isHopSeparator(c rune) bool { return strings.ContainsRune(",;=\" \t", c) }
