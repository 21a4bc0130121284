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

// unlessBlockedProbeInterval is for how long checks go without UNLESSBLOCKED to a node that has rejected it.
const unlessBlockedProbeInterval = time.Minute

// reasonAddress is the reason of LIMIT and LIMITALL if only the address is blocked. A Result says blocked.
const reasonAddress = "address"

// unlessBlocked is the option's word among the arguments of a command. Its type tells it from a key with that text.
type unlessBlocked struct{}

var unlessBlockedWord = []byte("UNLESSBLOCKED")

func (unlessBlocked) MarshalBinary() ([]byte, error) { return unlessBlockedWord, nil }
func (unlessBlocked) String() string                 { return string(unlessBlockedWord) }

// appendUnlessBlocked ends a check with UNLESSBLOCKED, if there is an address.
func appendUnlessBlocked(args []any, address string) []any {
	if address == "" {
		return args
	}
	return append(args, unlessBlocked{}, address)
}

// parseAddress returns the zero value for "".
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

// oldNodes knows which nodes are too old for UNLESSBLOCKED.
type oldNodes struct {
	rejections []atomic.Pointer[rejection] // by node
	warned     atomic.Bool
}

// rejection holds until a time, or until the client connects again, as it does after the node's upgrade.
type rejection struct {
	until       time.Time
	connections uint64
}

// nodeLacksUnlessBlocked reports whether UNLESSBLOCKED is to be left out for a node.
func (c *Client) nodeLacksUnlessBlocked(node int) bool {
	r := c.oldNodes.rejections[node].Load()
	return r != nil && r.connections == c.dialer.CountConnections() && time.Now().Before(r.until)
}

// send sends a command to one node. If that is too old for UNLESSBLOCKED, it gets the check again without the option,
// within the same ctx. So retries, failovers, the breaker and Stats never see the rejection.
func (c *Client) send(ctx context.Context, node int, args []any) conn.Attempt {
	without, hasAddress := cutUnlessBlocked(args)
	if !hasAddress {
		return c.sendAsIs(ctx, node, args)
	}
	known := &c.oldNodes.rejections[node]
	if c.nodeLacksUnlessBlocked(node) {
		a := c.sendAsIs(ctx, node, without)
		if a.Err != nil && !reply.IsError(a.Err) {
			known.Store(nil) // the only sign of a new connection with Options.Redis
		}
		return a
	}
	a := c.sendAsIs(ctx, node, args)
	if !reply.MayRejectAddress(a.Err) {
		return a
	}
	a = c.sendAsIs(ctx, node, without)
	if reply.MayRejectAddress(a.Err) { // the option was not the cause
		return a
	}
	known.Store(&rejection{time.Now().Add(unlessBlockedProbeInterval), c.dialer.CountConnections()})
	warned := c.oldNodes.warned.Swap(true)
	if !warned {
		slog.WarnContext(ctx, "stint: blocks of addresses need 0.5, so a blocked address passes with a key of its own: upgrade the server and its sidecars")
	}
	return a
}
