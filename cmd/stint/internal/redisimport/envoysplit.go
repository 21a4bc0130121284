package redisimport

import (
	"bytes"

	"github.com/stint-dev/stint/server/rules"
)

// maxUnlistedUnderscores bounds the entries of a descriptor that the rules do not list. n underscores can be read in
// 2^(n−1) ways, and each gets a counter.
const maxUnlistedUnderscores = 5

// splitUnlistedDescriptors is rules.Envoy.SplitCacheKey for a key of which the rules know only the domain. envoyproxy/ratelimit needs
// no more than that for a limit that Envoy sends.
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

// forEachEntrySplit calls visit with each way to read text as key_value_key_value, after the entries before it.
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
