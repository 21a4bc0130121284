package client

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/policy"
)

// withoutTier returns the policy that a word such as quota@pro names.
func withoutTier(word string) string {
	name, _, _ := policy.CutTier([]byte(word))
	return word[:len(name)]
}

const (
	// maxTierWords bounds tierWords, because a tier may be made up. Beyond it they are collected anew.
	maxTierWords = 1 << 12
	// maxTierWord is the length of the longest word whose tier can exist, bytes.
	maxTierWord = 2*policy.MaxName + 1
)

// tierWords are the words such as jobs@pro under which this client has checked. They tell the key jobs@pro:acme, which
// a caller has made of a policy and its tier, from a key such as q@example.com:login, which must stay as it is.
type tierWords struct {
	set   sync.Map // of strings
	count atomic.Int32
}

// add notes the policy of a check. It allocates only for a new tier.
func (t *tierWords) add(word string) {
	if len(word) > maxTierWord || len(withoutTier(word)) == len(word) {
		return
	}
	if _, known := t.set.Load(word); known {
		return
	}
	if t.count.Add(1) > maxTierWords {
		t.set.Clear()
		t.count.Store(1)
	}
	t.set.Store(strings.Clone(word), nil)
}

// counterOf returns the name of the counter that a caller means by a key.
func (t *tierWords) counterOf(key string) string {
	word, rest, found := strings.Cut(key, ":")
	if _, known := t.set.Load(word); !found || !known {
		return key
	}
	return withoutTier(word) + ":" + rest
}

// notePolicy notes that the server has decided a check under a policy, which may have a tier.
func (c *Client) notePolicy(word string) {
	c.tiers.add(word)
	c.learner.noteUse(word)
}
