package redisimport

import (
	"fmt"
	"sync"

	"github.com/stint-dev/stint/engine/slot"
)

// receiptKey returns the key that records how much of a key of the source was added to a counter.
//
// Unlike a fingerprint of the ledger, a receipt must be exact, or a repeat would count twice. It is therefore in the
// counter's slot, where one script writes both, and lasts as long as the window. Its name must not change between releases.
func receiptKey(counter, sourceKey string) string {
	digest := value{stringKind, []string{sourceKey}}.digest(0, counter)
	return fmt.Sprintf("%s{%d}%016x", importKeyPrefix, slotTags()[slot.Of([]byte(counter))], digest)
}

// slotTags has, for each slot, the lowest positive number that hashes to it. A counter cannot be its own hash tag,
// because it may contain braces.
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
