package rules

import (
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/engine/caller"
)

// parseIPPrefix parses {ipv4: 24, ipv6: 56}. A length equal to the default is stored as zero, so that writing the
// default explicitly does not change any counter key.
func (f *requestsParser) parseIPPrefix(n *yaml.Node) (prefix caller.Prefix) {
	const example = `"{ipv4: 24, ipv6: 56}"`
	for _, p := range f.mappingPairs(n, "prefix lengths, like "+example) {
		length, defaultBits, maxBits := &prefix.IPv4, 32, 32
		switch p.key.Value {
		case "ipv4":
		case "ipv6":
			length, defaultBits, maxBits = &prefix.IPv6, 64, 128
		default:
			f.errorAt(p.key, "unknown key %s in prefix: want ipv4 or ipv6, like %s", quote(p.key.Value), example)
			continue
		}
		if !f.requireScalar(p) {
			continue
		}
		if bits, err := strconv.Atoi(strings.TrimPrefix(p.value.Value, "/")); err != nil || bits < 1 || bits > maxBits {
			f.errorAt(p.value, "invalid prefix length %s for %s: want 1 to %d", quote(p.value.Value), p.key.Value, maxBits)
		} else if bits != defaultBits {
			*length = bits
		}
	}
	return prefix
}

// warnUnusedIPPrefix warns about a prefix that applies to nothing.
func (f *requestsParser) warnUnusedIPPrefix(r *Request, n *yaml.Node) {
	if n != nil && !slices.ContainsFunc(slices.Concat(r.keyLayouts(r.Policy)...), Part.isAddress) {
		f.warnAt(n, "prefix has no effect, because the rule's key has no IP address: add ip to its key, or a header with a name like X-Real-Ip")
	}
}

func (p Part) isAddress() bool { return p.From == "ip" || p.IsAddressHeader }
