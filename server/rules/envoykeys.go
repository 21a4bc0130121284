package rules

import (
	"math"
	"slices"
	"strconv"

	"go.yaml.in/yaml/v3"
)

// mergedMappingPairs returns the pairs of a mapping as envoyproxy/ratelimit reads them: the last duplicate key
// wins, except that duplicate rate_limit mappings are merged. A known key with a null value counts as absent.
func (f *envoyParser) mergedMappingPairs(n *yaml.Node, what string) (pairs []pair) {
	if n.Kind != yaml.MappingNode {
		f.errorAt(n, "want %s", what)
		return nil
	}
	index := map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		value, skipped := f.rejectSplitNumber(n.Content[i+1:])
		p := pair{n.Content[i], value}
		i += skipped
		merges := p.key.Value == "rate_limit" && p.value.Kind == yaml.MappingNode
		if merges { // copy before merging, because aliases share the node
			own := *p.value
			own.Content, p.value = slices.Clip(own.Content), &own
		}
		switch at, seen := index[p.key.Value]; {
		case !seen:
			index[p.key.Value], pairs = len(pairs), append(pairs, p)
		case merges && pairs[at].value.Kind == yaml.MappingNode:
			pairs[at].value.Content = append(pairs[at].value.Content, p.value.Content...)
		default:
			pairs[at] = p
		}
	}
	return slices.DeleteFunc(pairs, func(p pair) bool {
		_, known := keyPlaces[p.key.Value]
		return known && isNull(p.value)
	})
}

const (
	inDescriptor = "in a descriptor, beside key"
	inRateLimit  = "inside rate_limit"
)

// keyPlaces says where each YAML key of envoyproxy/ratelimit belongs. That service accepts these keys anywhere, and
// ignores misplaced ones. An empty string means that misplacing the key affects no decision, and needs no warning.
var keyPlaces = map[string]string{
	"domain": "at the top of a file",
	"key":    "in an item of descriptors",

	"value": inDescriptor, "descriptors": inDescriptor, "rate_limit": inDescriptor,
	"shadow_mode": inDescriptor, "quota_mode": inDescriptor, "share_threshold": inDescriptor,

	"unit": inRateLimit, "requests_per_unit": inRateLimit, "unlimited": inRateLimit, "replaces": inRateLimit,

	"name": "", "metadata": "", "detailed_metric": "", "value_to_metric": "",
}

// reportUnexpectedKey records an error for an unknown key, or a warning for a known key in the wrong place. The
// latter is a defect if the key holds limits.
func (f *envoyParser) reportUnexpectedKey(key *yaml.Node, want string) {
	const ignored = "%s is ignored here: put it %s"
	switch place, known := keyPlaces[key.Value]; {
	case !known:
		f.errorAt(key, "unknown key %s: want %s", quote(key.Value), want)
	case key.Value == "rate_limit", key.Value == "descriptors":
		f.defectAt(key, ignored, key.Value, place)
	case place != "":
		f.warnAt(key, ignored, key.Value, place)
	}
}

// parseRequestsPerUnit reads requests_per_unit, which may be any integer of YAML, like 1_000.
func (f *envoyParser) parseRequestsPerUnit(n *yaml.Node) int64 {
	var value int64
	isInt := n.ShortTag() == "!!int" && n.Decode(&value) == nil
	if decimal, err := strconv.ParseUint(n.Value, 10, 32); err == nil {
		if isInt && value != int64(decimal) {
			f.warnAt(n, "%s is %d here, but octal %d in envoyproxy/ratelimit: remove the leading zero", n.Value, decimal, value)
		}
		return int64(decimal)
	}
	if !isInt || value < 0 || value > math.MaxUint32 {
		f.errorAt(n, "invalid requests_per_unit %s: want a whole number from 0 to 4294967295", quote(n.Value))
	}
	return value
}
