package redisimport

import (
	"fmt"
	"sync"

	"github.com/stint-dev/stint/engine/slot"
)

// receiptKey returns the key that records how much of a source key's count has been added to a counter.
//
// Unlike a fingerprint, a receipt must be exact, or a repeated import would count twice. The receipt is therefore
// in the counter's hash slot, so that one script can write both, and it expires with the window. The key's format
// must not change between releases.
func receiptKey(counter, sourceKey string) string {
	digest := value{stringKind, []string{sourceKey}}.digest(0, counter)
	return fmt.Sprintf("%s{%d}%016x", importKeyPrefix, slotTags()[slot.Of([]byte(counter))], digest)
}

// slotTags returns a hash tag for each slot: the lowest positive number that hashes to the slot. receiptKey cannot
// use the counter's key as the tag, because that key may contain braces.
var slotTags = sync.OnceValue(func() []int {
	tags := make([]int, slot.Count)
	for tag, found := 1, 0; found < slot.Count; tag++ {
		at := slot.Redis([]byte(formatInt(tag)))
		if tags[at] == 0 {
			tags[at] = tag
			found++
		}
	}
	return tags
})
