package command

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/resp"
)

// This file has the commands that show overrides.

func runOverrideGet(c *Ctx) {
	t, ok := c.parseOverrideTarget()
	if !ok {
		return
	}
	p := t.policy
	all := engine.LayersOf(c.Tx, p, t.key).List()
	if all == nil {
		all = engine.LayersOf(c.Tx, p, t.storageKey()).List()
	}
	if all == nil {
		c.W.Null()
		return
	}
	c.W.Value(append(resp.Map{"key", string(c.Args[3])}, c.describeOverrideLayers(p, all)...))
}

func runOverrideList(c *Ctx) {
	var pattern []byte
	switch {
	case len(c.Args) == 3:
	case len(c.Args) != 5 || !EqualFold(c.Args[3], "MATCH"):
		c.W.Error(ErrArity(c.cmd))
		return
	default:
		pattern = c.Args[4]
	}
	if t, ok := c.parseOverrideTarget(); ok {
		c.writeMatchingOverrides(engine.NamedKey(nil, t.name, nil), pattern, math.MaxInt64)
	}
}

func runOverrideFind(c *Ctx) {
	maxCount := int64(math.MaxInt64)
	switch {
	case len(c.Args) == 3:
	case len(c.Args) != 5 || !EqualFold(c.Args[3], "COUNT"):
		c.W.Error(ErrArity(c.cmd))
		return
	default:
		maxCount = c.parseIntArg("count", c.Args[4], 1, limit.MaxUnits)
		if c.takeArgRejected() {
			return
		}
	}
	c.writeMatchingOverrides(nil, c.Args[2], maxCount)
}

// writeMatchingOverrides writes up to maxCount overrides whose keys start with prefix. The prefix is a policy's
// name and a colon, or nil for all policies. If pattern is not nil, it must match the rest of the key.
func (c *Ctx) writeMatchingOverrides(prefix, pattern []byte, maxCount int64) {
	if len(pattern) > input.MaxPattern {
		c.W.Error(ErrPattern(pattern))
		return
	}
	wanted := func(key []byte) bool {
		rest, ok := bytes.CutPrefix(key, prefix)
		return ok && (pattern == nil || input.MatchGlob(pattern, rest)) && c.mayReadKey(key)
	}
	c.writeOverrides(c.Tx.OverridesFunc(wanted), prefix, maxCount)
}

// maxOverrideScan is the approximate maximum number of overrides that one OVERRIDE SCAN reads. In a cluster, the
// scan blocks decisions.
const maxOverrideScan = 2000

func runOverrideScan(c *Ctx) {
	cursor, ok := ParseNumber(c.Args[2], math.MaxUint64)
	if !ok {
		c.W.Error(ErrCursor)
		return
	}
	count := int64(100)
	var pattern []byte
	for opts := c.Args[3:]; len(opts) > 0; opts = opts[2:] {
		switch {
		case len(opts) > 1 && EqualFold(opts[0], "MATCH"):
			pattern = opts[1]
			if len(pattern) > input.MaxPattern {
				c.W.Error(ErrPattern(pattern))
				return
			}
		case len(opts) > 1 && EqualFold(opts[0], "COUNT"):
			count = c.parseIntArg("count", opts[1], 1, limit.MaxUnits)
			if c.takeArgRejected() {
				return
			}
		default:
			c.W.Error(ErrSyntax)
			return
		}
	}
	var keys [][]byte
	cursor = c.Tx.ScanOverrides(cursor, int(min(count, maxOverrideScan)), func(key []byte) { keys = append(keys, bytes.Clone(key)) })
	keys = slices.DeleteFunc(keys, func(key []byte) bool { return (pattern != nil && !input.MatchGlob(pattern, key)) || !c.mayReadKey(key) })
	c.W.Array(2)
	c.W.BulkString(strconv.FormatUint(cursor, 10))
	c.writeOverrides(keys, nil, math.MaxInt64)
}

// writeOverrides writes the overrides of up to maxCount keys. The keys are shown without prefix.
func (c *Ctx) writeOverrides(keys [][]byte, prefix []byte, maxCount int64) {
	n, found := int64(0), resp.Writer{Proto: c.W.Proto, Max: c.W.Max}
	for _, key := range keys {
		p := c.policyOfKey(key)
		if p == nil {
			continue // the policy was deleted, and its overrides soon will be
		}
		all := engine.LayersOf(c.Tx, p, key).List()
		if all == nil {
			continue
		}
		one := resp.Map{"key", string(key[len(prefix):])}
		if prefix == nil {
			one = append(one, "algorithm", p.Algorithm())
		}
		found.Value(append(one, c.describeOverrideLayers(p, all)...))
		n++
		if n == maxCount {
			break
		}
	}
	c.W.Array(int(n))
	c.W.B = append(c.W.B, found.B...)
}

// describeOverrideLayers describes all[0], the override in effect. It adds override_day if the key has a billing
// day, and override_tz if that day has a time zone. If the key has several overrides, the layers field lists them
// all, starting with all[0].
func (c *Ctx) describeOverrideLayers(p *engine.Policy, all []engine.Override) resp.Map {
	top := &all[0]
	fields := c.describeOverride(p, top)
	if top.Day != 0 {
		fields = append(fields, "override_day", int(top.Day))
		if top.Zone != nil {
			fields = append(fields, "override_tz", top.Zone.String())
		}
	}
	if len(all) == 1 {
		return fields
	}
	layers := make([]any, len(all))
	for i := range all {
		layers[i] = c.describeOverride(p, &all[i])
	}
	return append(fields, "layers", layers)
}

// describeOverride describes one override in the syntax of OVERRIDE SET, with its remaining lifetime.
func (c *Ctx) describeOverride(p *engine.Policy, o *engine.Override) resp.Map {
	left := int64(-1)
	if o.Until < engine.Forever {
		left = (o.Until - c.Tx.Now() + 999_999) / 1_000_000
	}
	return resp.Map{"override", strings.Join(o.Words(&p.Policy), " "), "override_ms", left, "note", o.Note}
}

// describeOverridesAndGrants returns the INSPECT fields for the key's overrides, grants and tier, or nil if there
// are none. It includes "override_key" if the override is stored under another key, such as a network's. It
// includes "day" if the key's billing day is not the 1st.
func (c *Ctx) describeOverridesAndGrants() (fields resp.Map) {
	key := c.Args[1]
	p := c.policyOfKey(key)
	if p == nil {
		return nil
	}
	var all []engine.Override
	_, under := c.Tx.Applying(p, key)
	if under != nil {
		all = engine.LayersOf(c.Tx, p, under).List()
	}
	if all != nil {
		fields = c.describeOverrideLayers(p, all)
		if !bytes.Equal(under, key) {
			fields = append(fields, "override_key", string(under))
		}
	}
	kind := c.Tx.Kind(key)
	if p.Kind == limit.KindCalendar && kind == limit.KindCalendar {
		day := c.Tx.Holding(p, key).BillingDay()
		if day == 0 && all != nil && all[0].Rule.Decides() { // an exemption or block is layered over a limit with another period
			own := p.Policy
			own.Day = cmp.Or(all[0].Day, p.Day)
			day = own.BillingDay()
		}
		if day > 1 {
			fields = append(fields, "day", day)
		}
	}
	grants := engine.GrantsOf(c.Tx, p)
	granted := grants.Units(key)
	if granted > 0 {
		fields = append(fields, "granted", granted)
	}
	if left, found := grants.Kept(key); found {
		fields = append(fields, "kept", left)
	}
	if overage := grants.Overage(key); overage > 0 {
		fields = append(fields, "overage", overage)
	}
	layered := len(all) > 1 || (len(all) == 1 && all[0].Rule.Raises())
	inUse := kind != limit.None || fields != nil
	if layered || granted > 0 || (p.HasTiers() && inUse) {
		fields = append(fields, c.describeEffectiveLimit(p, key)...)
	}
	return fields
}

// describeEffectiveLimit describes the limit that a key has now under the tier of its last check, ignoring any
// block or exemption. The tier field is empty if the base limit applies or the tier does not matter, and is omitted
// if the tier is unknown.
func (c *Ctx) describeEffectiveLimit(p *engine.Policy, key []byte) resp.Map {
	by, known := c.Tx.LastChecked(p, key)
	fields := resp.Map{"applies", strconv.FormatInt(limit.UnitsOf(by.Limit), 10) + " " + policy.Pace(by.Kind, by.Limit)}
	if p.HasTiers() && known {
		fields = append(fields, "tier", by.Tier)
	}
	if by.Cap != policy.HardCap {
		fields = append(fields, "cap", by.Cap.String())
	}
	return fields
}
