package redisimport

import (
	"bytes"

	"github.com/stint-dev/stint/server/rules"
)

// maxUnlistedUnderscores limits the underscores in the entries of a descriptor that the rules do not list. Text
// with n underscores can be split in 2^(n−1) ways, and each split gets a counter.
const maxUnlistedUnderscores = 5

// splitUnlistedDescriptors is like rules.Envoy.SplitCacheKey, but requires only the key's domain to be in the
// rules. When Envoy sends the limit in the request, envoyproxy/ratelimit also requires only the domain.
func splitUnlistedDescriptors(all *rules.Envoy, joined string, visit func(domain []byte, entries []rules.EnvoyEntry)) {
	text := []byte(joined)
	underscores := bytes.Count(text, []byte("_"))
	for end, c := range text {
		if c != '_' {
			continue
		}
		underscores--
		if underscores <= maxUnlistedUnderscores && all.Has(text[:end]) {
			forEachEntrySplit(text[end+1:], nil, func(entries []rules.EnvoyEntry) { visit(text[:end], entries) })
		}
	}
}

// forEachEntrySplit calls visit for each way to split text as key_value_key_value. The entries of each split are
// appended to the slice "before", and the result is passed to visit.
func forEachEntrySplit(text []byte, before []rules.EnvoyEntry, visit func([]rules.EnvoyEntry)) {
	for keyEnd := 1; keyEnd < len(text); keyEnd++ {
		if text[keyEnd] != '_' {
			continue
		}
		key := text[:keyEnd]
		rest := text[keyEnd+1:]
		visit(append(before, rules.EnvoyEntry{Key: key, Value: rest}))
		for end, c := range rest {
			if c == '_' {
				forEachEntrySplit(rest[end+1:], append(before, rules.EnvoyEntry{Key: key, Value: rest[:end]}), visit)
			}
		}
	}
}
