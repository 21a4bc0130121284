package operate

import (
	"math"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/limit"
)

// Layer is one of the overrides of a key. When it ends, what it covers applies again.
type Layer struct {
	Override string `json:"override"` // in the words of OVERRIDE SET
	Text     string `json:"text"`
	Note     string `json:"note,omitempty"`
	UntilMs  int64  `json:"until_ms,omitempty"` // 0: until somebody ends it
}

// overrideLayers returns the overrides in a reply of INSPECT or OVERRIDE GET, the one that applies first.
func overrideLayers(f fields) (all []fields) {
	for _, item := range f["layers"].Items {
		layer := parseFields(item)
		layer["override_day"], layer["override_tz"] = f["override_day"], f["override_tz"]
		all = append(all, layer)
	}
	if all == nil && f.text("override") != "" {
		return []fields{f}
	}
	return all
}

// describeLayers describes the overrides in f, of a key under s.
func describeLayers(s limitSpec, f fields, nowMs int64) (all []Layer) {
	for _, layer := range overrideLayers(f) {
		one := Layer{Override: layer.text("override"), Text: describeOverride(s, layer), Note: Escape(layer.text("note"))}
		if isTemporary(layer) {
			one.UntilMs = nowMs + layer.number("override_ms")
		}
		all = append(all, one)
	}
	return all
}

// parseRaise reads x10 or +500. sign is 'x' or '+', and 0 for any other word.
func parseRaise(word string) (sign byte, n int64) {
	word = lowerASCII(word)
	if !strings.HasPrefix(word, "x") && !strings.HasPrefix(word, "+") {
		return 0, 0
	}
	n, ok := limit.ParseUnits([]byte(word[1:]))
	if !ok || n == 0 {
		return 0, 0
	}
	return word[0], n
}

func isRaise(layer fields) bool {
	sign, _ := parseRaise(layer.text("override"))
	return sign != 0
}

func isBlock(layer fields) bool { return layer.text("override") == "BLOCK" }

func isExemption(layer fields) bool { return layer.text("override") == "OPEN" }

func isTemporary(layer fields) bool { return layer.number("override_ms") > 0 }

func isAbsoluteLimit(layer fields) bool {
	return strings.Contains(layer.text("override"), " ") && !isBillingDayOnly(layer)
}

// hasBlock reports whether any layer is a block, even one that is covered.
func hasBlock(f fields) bool { return slices.ContainsFunc(overrideLayers(f), isBlock) }

// limitingLayers returns the layers that make up the limit beneath any block or exemption: the raises, and last the
// whole limit that they raise, if there is one.
func limitingLayers(layers []fields) (all []fields) {
	for _, layer := range layers {
		if isAbsoluteLimit(layer) {
			return append(all, layer)
		}
		if isRaise(layer) {
			all = append(all, layer)
		}
	}
	return all
}

// withLayers returns the limit that layers make of s, without grants.
func (s limitSpec) withLayers(layers []fields) limitSpec {
	for _, layer := range slices.Backward(limitingLayers(layers)) {
		switch sign, n := parseRaise(layer.text("override")); sign {
		case 'x':
			s = s.multipliedBy(n)
		case '+':
			s = s.loweredBy(-n)
		default:
			s = s.withOverride(layer)
		}
	}
	return s
}

// layersRemainingAfter returns the layers that are left in so many ms, and when the first of those ends, or math.MaxInt64.
func layersRemainingAfter(f fields, inMs int64) (left []fields, next int64) {
	next = math.MaxInt64
	for _, layer := range overrideLayers(f) {
		switch ends := layer.number("override_ms"); {
		case !isTemporary(layer):
			left = append(left, layer)
		case ends > inMs:
			left, next = append(left, layer), min(next, ends)
		}
	}
	return left, next
}

// msUntilLimitChange returns in how many ms the first of the limiting layers ends, or 0 if none does.
func msUntilLimitChange(f fields) (ms int64) {
	for _, layer := range limitingLayers(overrideLayers(f)) {
		if left := layer.number("override_ms"); left > 0 && (ms == 0 || left < ms) {
			ms = left
		}
	}
	return ms
}

// msUntilUnblocked returns in how many ms the key is no longer blocked, counting from in ms. That is in itself if it is not
// blocked then, and -1 if only an operator ends the block.
func msUntilUnblocked(f fields, fromMs int64) int64 {
	for _, layer := range overrideLayers(f) {
		switch left := layer.number("override_ms"); {
		case isRaise(layer), left > 0 && left <= fromMs:
		case !isBlock(layer):
			return fromMs
		case left <= 0:
			return -1
		default:
			fromMs = left
		}
	}
	return fromMs
}
