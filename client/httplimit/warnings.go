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

// warning is a sign that the application is set up wrongly.
type warning uint8

const (
	noAddress warning = iota
	proxyAddress
	chosenAddress
	keyIsAddress
	corsInside
	preflightNotRefunded
)

var warningTexts = [...]string{
	noAddress: "stint: a request has no client address, as on a Unix socket, so all such callers share one limit and cannot be blocked: " +
		`have the proxy send X-Forwarded-For, and give the middleware the key httplimit.Address("127.0.0.1"), alone or in Or`,
	proxyAddress: "stint: the client address looks like a proxy's, so all callers behind it share one limit and cannot be blocked: " +
		`name the proxies in a key of the middleware, as in httplimit.Header("X-Api-Key").Or(httplimit.Address("10.0.0.0/8"))`,
	chosenAddress: "stint: the client address may be chosen by the caller, because a public peer has sent it in a header: " +
		"accept connections only from your proxy, or use httplimit.Address with the proxy's addresses",
	keyIsAddress: "stint: a key is an address, so a caller who chooses the key can use up another's limit or get its overrides: " +
		`return "" from your key function for the client's address, or use httplimit.Header or httplimit.Address`,
	corsInside: "stint: a CORS layer runs after the limiter, so it cannot add to a 429 and a browser hides that from the page: " +
		"wrap the limiter in the CORS layer, as in cors(limited(handler))",
	preflightNotRefunded: "stint: a preflight that reached no handler stays charged, because its refund has failed: " +
		"allow the user REFUND, or wrap the limiter in the CORS layer",
}

// warnings logs each warning once.
type warnings [len(warningTexts)]atomic.Bool

func (w *warnings) warn(r *http.Request, kind warning, attrs ...any) {
	warned := w[kind].Load() || w[kind].Swap(true)
	if !warned {
		slog.WarnContext(r.Context(), warningTexts[kind], attrs...)
	}
}

// checkAddress warns if the client's address is likely to be wrong.
func (w *warnings) checkAddress(r *http.Request, from clientAddress) {
	if !from.addr.IsValid() {
		w.warn(r, noAddress)
		return
	}
	if !w[proxyAddress].Load() && isInternal(from.addr) && forwardsOthers(r.Header, from.addr) {
		w.warn(r, proxyAddress, "address", from.addr)
	}
	if from.header != "" && !w[chosenAddress].Load() {
		if peer, ok := caller.ParseAddress(r.RemoteAddr); ok && !isInternal(peer) {
			w.warn(r, chosenAddress, "header", from.header, "peer", peer)
		}
	}
}

// checkKey warns if the server takes the result of an application's key function for an address or a network.
func (w *warnings) checkKey(r *http.Request, key, policyName string) {
	if w[keyIsAddress].Load() || !strings.ContainsAny(key, ".:") {
		return
	}
	if _, ok := policy.ParseNetwork([]byte(key)); ok {
		w.warn(r, keyIsAddress, "policy", policyName)
	}
}

// sharedAddressSpace is that of carrier-grade NAT (RFC 6598), which some clouds use for their load balancers.
var sharedAddressSpace = netip.MustParsePrefix("100.64.0.0/10")

func isInternal(a netip.Addr) bool {
	return a.IsPrivate() || a.IsLoopback() || a.IsLinkLocalUnicast() || sharedAddressSpace.Contains(a)
}

// forwardsOthers reports whether a request has a proxy's header fields, of which none lists an address.
func forwardsOthers(h http.Header, a netip.Addr) bool {
	forwarded := false
	for _, name := range [...]string{"X-Forwarded-For", "Forwarded", "X-Real-Ip"} {
		for _, line := range h[name] {
			forwarded = true
			for word := range strings.FieldsFuncSeq(line, separatesHops) {
				if listed, _ := caller.ParseAddress(word); listed == a {
					return false
				}
			}
		}
	}
	return forwarded
}

func separatesHops(c rune) bool { return strings.ContainsRune(",;=\" \t", c) }
