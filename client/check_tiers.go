package client

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/policy"
)

// withoutTier strips the tier from a policy reference: "quota@pro" becomes "quota".
func withoutTier(policyRef string) string {
	name, _, _ := policy.CutTier([]byte(policyRef))
	return policyRef[:len(name)]
}

const (
	// maxTieredPolicies bounds the size of a tieredPolicySet, because tier names can be arbitrary. A full set is
	// cleared.
	maxTieredPolicies = 1 << 12
	// maxTieredPolicyLen is the maximum length in bytes of a valid policy@tier reference.
	maxTieredPolicyLen = 2*policy.MaxName + 1
)

// tieredPolicySet holds the policy@tier references, such as jobs@pro, that this client has used in checks. It tells
// whether an @ in a key starts a tier. The tier must be stripped from jobs@pro:acme, but q@example.com:login must
// stay unchanged.
type tieredPolicySet struct {
	set   sync.Map // the keys are policy@tier strings
	count atomic.Int32
}

// add records policyRef if it has a tier. It allocates only for a new tier.
func (t *tieredPolicySet) add(policyRef string) {
	if len(policyRef) > maxTieredPolicyLen || len(withoutTier(policyRef)) == len(policyRef) {
		return
	}
	if _, known := t.set.Load(policyRef); known {
		return
	}
	if t.count.Add(1) > maxTieredPolicies {
		t.set.Clear()
		t.count.Store(1)
	}
	t.set.Store(strings.Clone(policyRef), nil)
}

// stripKnownTier turns policy@tier:key into the counter's name, policy:key, if policy@tier is in the set. It
// returns any other key unchanged.
func (t *tieredPolicySet) stripKnownTier(key string) string {
	policyRef, rest, found := strings.Cut(key, ":")
	if _, known := t.set.Load(policyRef); !found || !known {
		return key
	}
	return withoutTier(policyRef) + ":" + rest
}

// recordPolicyUse records that the server has decided a check under a policy, which may have a tier.
func (c *Client) recordPolicyUse(policyRef string) {
	c.tiers.add(policyRef)
	c.watchUsedPolicy(policyRef)
}
