package operate

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"strings"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/server/internal/rulekey"
)

// An IPv6 caller can use any address of its network, so rules and middleware count the network. A block of a bare
// address therefore covers that network too, and the suffix /128 selects the one host. No other override is widened,
// because a wider exemption would let strangers pass.

const hostSuffix = "/128"

// namesOneHost reports whether typed, which parses as n, is an IPv6 address with the suffix /128.
func namesOneHost(typed string, n netip.Prefix) bool {
	return n.Bits() == 128 && strings.Contains(typed, "/")
}

// exactID returns the target's ID, with the suffix /128 if the operator typed it.
func (t *target) exactID() string {
	if t.isOneHost {
		return t.id + hostSuffix
	}
	return t.id
}

// countedNetwork returns the target for the network that a bare IPv6 address counts as. For NAT64, 6to4 and Teredo,
// that is the embedded IPv4 address. ok is false for any other target, and for an address that counts by itself.
func (t *target) countedNetwork() (counted target, ok bool) {
	hasSuffix := t.isOneHost || namesOneHost(t.caller, t.network) // a key that is in use keeps its spelling
	isBareIPv6 := t.network.Bits() == 128 && !hasSuffix && !t.isFullKey
	if !isBareIPv6 {
		return counted, false
	}
	counted = *t
	counted.network = t.forms.widestCountedNetwork(t.network.Addr())
	counted.from = counted.network
	counted.caller = formatNetwork(counted.network)
	counted.id = t.name + ":" + counted.caller
	return counted, counted.network != t.network
}

// widestCountedNetwork returns the network of all addresses that share a counter with the IPv6 address a. If no rule
// counts by address, it assumes the middleware's prefix length.
func (all keyForms) widestCountedNetwork(a netip.Addr) netip.Prefix {
	var widest caller.Prefix
	for _, f := range all {
		for _, p := range f.parts {
			if p.isAddress() && p.isWildcard() {
				bits := cmp.Or(rulekey.ParsePrefix(p.Value).IPv6, 64)
				widest.IPv6 = min(bits, cmp.Or(widest.IPv6, bits))
			}
		}
	}
	return widest.Of(a)
}

// block sets the block r on the target, or on the network that it counts as.
func (k *keyInspector) block(ctx context.Context, s Server, r Rule) error {
	counted, ok := k.countedNetwork()
	if !ok {
		return k.writeOverrides(ctx, s, r)
	}
	network := *k
	network.target = counted
	if err := network.writeOverrides(ctx, s, r); err != nil {
		return err
	}
	states, err := inspectKeys(ctx, s, []string{k.id})
	if err != nil || states[0].text("override_key") == counted.id {
		return err
	}
	return k.writeOverrides(ctx, s, r) // an override with a longer prefix takes precedence over the network's block
}

// readBlocks returns the blocks that unblock ends: the target's own, and those of the network that it counts as.
func (t *target) readBlocks(ctx context.Context, s Server) ([]keyOverride, error) {
	isBlocked := func(_ string, f fields) bool { return hasBlock(f) }
	blocks, err := t.readOverrides(ctx, s, isBlocked)
	counted, ok := t.countedNetwork()
	if err != nil || !ok {
		return blocks, err
	}
	wider, err := counted.readOverrides(ctx, s, isBlocked)
	return append(blocks, wider...), err
}

// isBlockedByCountedNetwork reports whether the effective override is the block that stint block sets for this
// bare IPv6 address.
func (k *keyInspector) isBlockedByCountedNetwork() bool {
	counted, ok := k.countedNetwork()
	return ok && k.blocked && k.overrideKey == counted.id
}

// limitWouldLiftBlockError rejects a limit for an address whose counted network is blocked. The longest prefix
// wins, so the limit would let the blocked caller back in.
func (k *keyInspector) limitWouldLiftBlockError() error {
	return fmt.Errorf("%s is still blocked, by the block of %s; nothing was changed. To end that block: %s. To let only this host pass with a limit, write %s",
		k.Key.Key, Escape(k.overrideKey), k.unblockCommand(), shellQuoteKey(k.id+hostSuffix))
}
