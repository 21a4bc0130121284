package render

import (
	"cmp"
	"slices"
	"strings"

	"github.com/stint-dev/stint/server/operate"
)

// describeLimit says what the key's limit is and where it comes from. A block on the key is ignored.
func (p *Printer) describeLimit(k *operate.Key) string {
	limit, from := k.LimitText(), "that the callers send"
	if strings.HasPrefix(k.Policy, "@") {
		from = "of rule " + k.Policy
	} else if k.Policy != "" {
		from = "of policy " + k.Policy
	}
	if k.Tier != "" {
		from += ", tier " + cmp.Or(strings.Join(k.EqualTiers, " or "), k.Tier)
	}
	if k.TierUnknown {
		from += " (assumed)"
	}
	i := slices.IndexFunc(k.Layers, isAbsoluteLimit)
	if i >= 0 {
		from = "by an override"
		if until := k.Layers[i].UntilMs; until > 0 {
			from += " " + p.formatUntil(until, k.TimeMs)
		}
	}
	if slices.ContainsFunc(k.Layers, isLimitIncrease) && (i < 0 || slices.ContainsFunc(k.Layers[:i], isLimitIncrease)) {
		from += ", raised"
	}
	return "Limit " + from + ": " + limit + "."
}

func isAbsoluteLimit(l operate.Layer) bool { return strings.IndexAny(l.Override, "0123456789") == 0 }

func isLimitIncrease(l operate.Layer) bool { return strings.IndexAny(l.Override, "x+") == 0 }

func hasLimitIncrease(k *operate.Key) bool { return slices.ContainsFunc(k.Layers, isLimitIncrease) }

// writeOverrideLayers lists the overrides of a key.
func (p *Printer) writeOverrideLayers(k *operate.Key) {
	if k.Inherited {
		p.printLine("Overrides of %s, from the top:", k.Exception.Key)
	} else {
		p.printLine("Its overrides, from the top:")
	}
	for _, l := range k.Layers {
		p.printLine("  %s", p.describeLayer(l, k.TimeMs))
	}
	ends := k.Layers[0].UntilMs
	outlasts := func(l operate.Layer) bool { return l.UntilMs == 0 || l.UntilMs > ends }
	if i := slices.IndexFunc(k.Layers, outlasts); ends > 0 && i > 0 {
		p.printLine("In %s the first ends, and this applies again: %s.", operate.Span(ends-k.TimeMs), p.describeLayer(operate.Layer{Text: k.Layers[i].Text, UntilMs: k.Layers[i].UntilMs}, k.TimeMs))
	}
}

// describeLayer describes an override with its expiry and its note.
func (p *Printer) describeLayer(l operate.Layer, nowMs int64) string {
	text := l.Text
	if l.UntilMs > 0 {
		text += ", " + p.formatUntil(l.UntilMs, nowMs)
	}
	if l.Note != "" {
		text += ": " + l.Note
	}
	return text
}
