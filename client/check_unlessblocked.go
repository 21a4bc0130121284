package client

import (
	"net/netip"

	callers "github.com/stint-dev/stint/engine/caller"
)

// reasonAddress is the reason in a reply to LIMIT or LIMITALL if the address is blocked but the key is not.
// Result.Reason reports it as "blocked".
const reasonAddress = "address"

// appendUnlessBlocked appends UNLESSBLOCKED and the address to a check's arguments, unless the address is empty.
func appendUnlessBlocked(args []any, address string) []any {
	if address == "" {
		return args
	}
	return append(args, "UNLESSBLOCKED", address)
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
