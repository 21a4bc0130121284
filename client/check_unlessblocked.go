package client

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/client/internal/conn"
	"github.com/stint-dev/stint/client/internal/reply"
	callers "github.com/stint-dev/stint/engine/caller"
)

// unlessBlockedProbeInterval is how long the client omits UNLESSBLOCKED for a node that has rejected the option.
const unlessBlockedProbeInterval = time.Minute

// reasonAddress is the reason in a reply to LIMIT or LIMITALL if the address is blocked but the key is not.
// Result.Reason reports it as "blocked".
const reasonAddress = "address"

// unlessBlocked is the keyword UNLESSBLOCKED as a command argument. It has its own type so that it cannot be
// confused with a key of the same text.
type unlessBlocked struct{}

var unlessBlockedKeyword = []byte("UNLESSBLOCKED")

func (unlessBlocked) MarshalBinary() ([]byte, error) { return unlessBlockedKeyword, nil }
func (unlessBlocked) String() string                 { return string(unlessBlockedKeyword) }

// appendUnlessBlocked appends UNLESSBLOCKED and the address to a check's arguments, unless the address is empty.
func appendUnlessBlocked(args []any, address string) []any {
	if address == "" {
		return args
	}
	return append(args, unlessBlocked{}, address)
}

// parseAddress parses an IP address as a single-address prefix. It returns the zero Prefix for "".
func parseAddress(address string) netip.Prefix {
	a, _ := callers.ParseAddress(address)
	return netip.PrefixFrom(a, a.BitLen())
}

// firstAddress returns the address of the first request that has one, or "".
func firstAddress(requests []Request) string {
	for i := range requests {
		if address := requests[i].q.address; address != "" {
			return address
		}
	}
	return ""
}

// cutUnlessBlocked undoes appendUnlessBlocked.
func cutUnlessBlocked(args []any) (without []any, found bool) {
	end := len(args) - 2
	if end < 0 || args[end] != any(unlessBlocked{}) {
		return args, false
	}
	return slices.Clip(args[:end]), true
}

// oldNodes records which nodes are too old to support UNLESSBLOCKED.
type oldNodes struct {
	rejections []atomic.Pointer[rejection] // indexed like Client.nodes
	warned     atomic.Bool
}

// rejection records that a node has rejected UNLESSBLOCKED. The record expires after unlessBlockedProbeInterval. It
// also expires when the client opens a new connection, because the node may have been upgraded.
type rejection struct {
	until       time.Time
	connections uint64
}

// nodeLacksUnlessBlocked reports whether a node has recently rejected UNLESSBLOCKED, so that the option should be
// omitted.
func (c *Client) nodeLacksUnlessBlocked(node int) bool {
	r := c.oldNodes.rejections[node].Load()
	return r != nil && r.connections == c.dialer.CountConnections() && time.Now().Before(r.until)
}

// sendToNode sends a command to one node. If the node is too old for UNLESSBLOCKED, sendToNode repeats the check
// without the option, within the same ctx. So retries, failovers, the breaker and Stats never see the rejection.
func (c *Client) sendToNode(ctx context.Context, node int, args []any) conn.Attempt {
	without, hasAddress := cutUnlessBlocked(args)
	if !hasAddress {
		return c.sendToNodeUnmodified(ctx, node, args)
	}
	known := &c.oldNodes.rejections[node]
	if c.nodeLacksUnlessBlocked(node) {
		a := c.sendToNodeUnmodified(ctx, node, without)
		if a.Err != nil && !reply.IsError(a.Err) {
			known.Store(nil) // probe again after a reconnect; with Options.Redis, this error is the only sign of one
		}
		return a
	}
	a := c.sendToNodeUnmodified(ctx, node, args)
	if !reply.MayRejectAddress(a.Err) {
		return a
	}
	a = c.sendToNodeUnmodified(ctx, node, without)
	if reply.MayRejectAddress(a.Err) { // UNLESSBLOCKED was not the cause, since the check also fails without it
		return a
	}
	known.Store(&rejection{time.Now().Add(unlessBlockedProbeInterval), c.dialer.CountConnections()})
	warned := c.oldNodes.warned.Swap(true)
	if !warned {
		slog.WarnContext(ctx, "stint: IP address blocks need stint 0.5, but a node runs an older version, so requests from a blocked address are not denied if they carry a key, such as an API key: upgrade the server and its sidecars")
	}
	return a
}
