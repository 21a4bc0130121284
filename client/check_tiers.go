package client

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/policy"
)

// withoutTier returns the policy that a word such as quota@pro names.
func withoutTier(policyRef string) string {
	name, _, _ := policy.CutTier([]byte(policyRef))
	return policyRef[:len(name)]
}

const (
	// maxTieredPolicies bounds tieredPolicySet, because a tier may be made up. Beyond it they are collected anew.
	maxTieredPolicies = 1 << 12
	// maxTieredPolicyLen is the length of the longest word whose tier can exist, bytes.
	maxTieredPolicyLen = 2*policy.MaxName + 1
)

// tieredPolicySet are the words such as jobs@pro under which this client has checked. They tell the key jobs@pro:acme, which
// a caller has made of a policy and its tier, from a key such as q@example.com:login, which must stay as it is.
type tieredPolicySet struct {
	set   sync.Map // of strings
	count atomic.Int32
}

// add notes the policy of a check. It allocates only for a new tier.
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

// stripKnownTier returns the name of the counter that a caller means by a key.
func (t *tieredPolicySet) stripKnownTier(key string) string {
	policyRef, rest, found := strings.Cut(key, ":")
	if _, known := t.set.Load(policyRef); !found || !known {
		return key
	}
	return withoutTier(policyRef) + ":" + rest
}

// recordPolicyUse notes that the server has decided a check under a policy, which may have a tier.
func (c *Client) recordPolicyUse(policyRef string) {
	c.tiers.add(policyRef)
	c.learner.scheduleFetch(policyRef)
}
