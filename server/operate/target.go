package operate

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/rulekey"
)

// target is the resolved form of an operator's NAME:CALLER argument. The caller is a key, an address, a network, or
// a value from which rules build their keys, such as an API key.
type target struct {
	id     string // NAME:CALLER in its canonical spelling
	name   string // the name of the policy or rule; empty if there is none
	caller string

	network      netip.Prefix // valid if the caller is an address or a network
	from         netip.Prefix // the address to send with FROM: the caller itself, or the address inside a rule's key
	isOneHost    bool         // the caller is an IPv6 address that was typed with /128
	isFullKey    bool         // caller is a rule's complete key, so it is not expanded to other keys
	forms        keyForms
	ruleKeys     []string // the keys that rules build from this caller, excluding composite keys
	sameNameRule string   // a rule that has the same name, but was not chosen

	tiers       []tier // the policy's tiers; nil if it has none
	typedTier   string // "pro" in quota@pro:acme; used if the counter does not identify its tier
	policyScale int64  // SCALE in percent; 0 if unscaled
}

// resolveTarget resolves a key that an operator has typed. If a key with exactly that spelling is in use, it is not
// rewritten.
func resolveTarget(ctx context.Context, s Server, typed string) (target, error) {
	literal := target{id: typed}
	name, caller, _ := strings.Cut(typed, ":")
	if name == "" || caller == "" {
		return literal, nil
	}
	if t, found, err := resolveTieredTarget(ctx, s, typed); found || err != nil {
		return t, err
	}
	t, err := resolveName(ctx, s, name)
	if err != nil || t.name == "" {
		return literal, err
	}
	t.id, t.caller = typed, caller
	if t.name == name {
		literal = t
	} else {
		literal.sameNameRule = t.name
	}
	if rulekey.IsHash(caller) {
		t.caller = t.forms.completeHash(caller)
	}
	parseErr := t.canonicalizeAddress()
	if bare := isBareAddress(typed); t.id != typed || parseErr != nil || bare {
		switch used, err := isKeyInUse(ctx, s, typed); {
		case err != nil:
			return t, err
		case used:
			t = literal
		case bare:
			return target{id: typed}, nil
		case parseErr != nil:
			return t, parseErr
		}
	}
	err = t.resolveRuleKeys(ctx, s)
	return t, err
}

// resolveName returns a target without a caller for the policy of that name, or else for the rule or Envoy domain.
// The target's name is empty if there is neither.
func resolveName(ctx context.Context, s Server, name string) (target, error) {
	rule := name
	if !policy.IsRule(name) {
		rule = string(rulekey.AppendDomain(nil, []byte(name)))
	}
	described, err := sendCommands(ctx, s, []string{"POLICY", "GET", name})
	if err != nil {
		return target{}, err
	}
	const anyKey = "-" // the key only chooses among a rule's limits
	r, err := runCommands(ctx, s, []string{"RULES", "GET", rule, anyKey}, []string{"RULES", "FORMS", name}, []string{"RULES", "FORMS", rule})
	if err != nil {
		return target{}, err
	}
	isPolicy, isRule := len(described[0].Items) > 0, len(r[0].Items) > 0
	if !isPolicy && !isRule {
		return target{}, nil
	}
	t, listed := target{name: name}, r[1]
	if !isPolicy {
		t.name, listed = rule, r[2]
	} else if isRule && rule != name {
		t.sameNameRule = rule
	}
	t.forms, t.tiers = parseKeyForms(listed), parseTiers(parseFields(described[0]))
	t.policyScale = parseFields(described[0]).number("scale") % 100
	return t, nil
}

// canonicalizeAddress rewrites t.caller in canonical form if it is an address, and updates t.id.
func (t *target) canonicalizeAddress() error {
	n, err := parseAddress(t.caller)
	if _, parts := t.forms.match(t.caller); n.IsValid() && parts == nil {
		t.isOneHost = namesOneHost(t.caller, n)
		t.caller = formatNetwork(n)
	}
	t.id = t.name + ":" + t.caller
	return err
}

// ipRuleKey returns the key for n under a rule that counts by IP address, such as "ip=203.0.113.9".
func ipRuleKey(n netip.Prefix) string { return "ip=" + rulekey.Address(n.Addr()) }

// resolveRuleKeys finds the caller's address and the keys that rules have for it.
func (t *target) resolveRuleKeys(ctx context.Context, s Server) error {
	t.network, t.from = parseNetwork(t.caller), t.forms.extractAddress(t.caller)
	t.isFullKey = t.forms.looksLikeFullKey(t.caller) && !rulekey.IsHash(t.caller)
	if len(t.forms) > 0 && !t.isFullKey {
		r, err := runCommands(ctx, s, []string{"RULES", "KEYS", t.name, t.caller})
		if err != nil {
			return err
		}
		t.ruleKeys = replyStrings(r[0])
	}
	return nil
}

// isKeyInUse reports whether exactly this key has state, an override or grants, or has had requests lately.
func isKeyInUse(ctx context.Context, s Server, key string) (bool, error) {
	r, err := sendCommands(ctx, s, []string{"EXISTS", key}, []string{"INSPECT", key}, []string{"REFUSALS", key})
	if err != nil {
		return false, err
	}
	inspected := parseFields(r[1])
	if replyInt(r[0]) > 0 || hasOwnOverride(inspected) || inspected.number("granted") > 0 || len(itemAt(r[2], 1).Items) > 0 {
		return true, nil
	}
	return isAnyKeyInTopBusy(ctx, s, key)
}

func hasOwnOverride(inspected fields) bool {
	return inspected.text("override") != "" && inspected.text("override_key") == ""
}

// trimPolicy returns key without the target's policy or rule prefix.
func (t *target) trimPolicy(key string) string { return strings.TrimPrefix(key, t.name+":") }

// isMultiCallerNetwork reports whether the target is a network whose addresses are counted separately.
func (t *target) isMultiCallerNetwork() bool {
	return t.network.IsValid() && !t.network.IsSingleIP() && !t.isFullKey && len(t.ruleKeys) == 0
}

// ownOverrideKeys returns the keys whose overrides belong to the target rather than being inherited. They exclude
// the /64 in which an IPv6 address is counted.
func (t *target) ownOverrideKeys() []string {
	keys := []string{t.id}
	if t.network.IsValid() {
		keys = append(keys, t.name+":"+formatNetwork(t.network), t.name+":ip="+formatNetwork(t.network))
	}
	for _, key := range t.ruleKeys {
		if !t.network.IsValid() || t.forms.extractAddress(t.trimPolicy(key)) == t.network {
			keys = append(keys, key)
		}
	}
	return distinct(keys)
}

// keysToOverride returns the keys on which an override must be set to cover the target's requests.
func (t *target) keysToOverride() []string {
	if t.network.IsValid() {
		return []string{t.id} // the server matches addresses itself
	}
	return t.knownCounterKeys()
}

// knownCounterKeys returns the target's counters that are known without a scan. Under a policy, they include the
// literal key, which callers of LIMIT use, unless the caller is a hash.
func (t *target) knownCounterKeys() []string {
	hasLiteralKey := !policy.IsRule(t.name) && !rulekey.IsHash(t.caller)
	if !hasLiteralKey && len(t.ruleKeys) > 0 {
		return slices.Clone(t.ruleKeys)
	}
	return append(slices.Clone(t.ruleKeys), t.id)
}

// peekCommand returns the LIMIT … PEEK command that checks one of the target's counters without charging it.
func (t *target) peekCommand(key, tier string) []string {
	c := []string{"LIMIT", t.name, t.trimPolicy(key), "1", "PEEK"}
	if tier != "" {
		c[1] += "@" + tier
	}
	if t.from.IsValid() {
		c = append(c, "FROM", formatNetwork(t.from))
	}
	return c
}

// getLimitCommand returns the POLICY GET or RULES GET command that reads a key's limit without overrides.
func (t *target) getLimitCommand(key string) []string {
	if policy.IsRule(t.name) {
		return []string{"RULES", "GET", t.name, t.trimPolicy(key)}
	}
	return []string{"POLICY", "GET", t.name}
}

// distinct removes duplicates in place, preserving order.
func distinct(keys []string) []string {
	seen := map[string]bool{}
	return slices.DeleteFunc(keys, func(key string) bool {
		again := seen[key]
		seen[key] = true
		return again
	})
}
