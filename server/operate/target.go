package operate

import (
	"context"
	"net/netip"
	"slices"
	"strconv"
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

	scope         string   // if forms has only some of the name's forms: the name that selects them again
	inferredForms keyForms // the part of forms that comes from stored keys instead of rules

	isLiteral  bool     // the caller was typed after literalMarker
	candidates []string // the spellings of all targets that the typed text can mean, if there are several

	hashes       []string // the caller, if it is a credential that several keys can contain
	wasBareValue bool     // the caller was typed as a plain value, and has been hashed
	plainForms   []string // the keys of other rules that could count that value, with a placeholder for it

	hasHistory  bool   // the policy keeps usage histories
	tiers       []tier // the policy's tiers; nil if it has none
	typedTier   string // "pro" in quota@pro:acme; used if the counter does not identify its tier
	isTierAsked bool   // typedTier is used even if the counter identifies another tier
	policyScale int64  // SCALE in percent; 0 if unscaled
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
	t.hasHistory = parseFields(described[0]).number("history") > 0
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
	if t.isLiteral {
		t.isFullKey = true
		return nil
	}
	if err := t.addFormOfSentLimit(ctx, s); err != nil {
		return err
	}
	callers := parseHashes(t.caller)
	isHashed := callers != nil
	t.isFullKey = t.forms.looksLikeFullKey(t.caller) && !isHashed && !t.forms.isSecretValue(t.caller)
	if len(t.forms) == 0 || t.isFullKey {
		return nil
	}
	if !isHashed {
		callers = []string{t.caller}
	}
	var err error
	t.ruleKeys, err = t.listRuleKeys(ctx, s, callers)
	if isHashed {
		t.setHashes(callers)
	}
	return err
}

// listRuleKeys returns the keys that the target's forms give the callers, excluding composite keys.
func (t *target) listRuleKeys(ctx context.Context, s Server, callers []string) (keys []string, err error) {
	keys = t.buildRuleKeys(callers)
	if len(t.inferredForms) == len(t.forms) {
		return keys, nil
	}
	var commands [][]string
	for _, caller := range callers {
		commands = append(commands, []string{"RULES", "KEYS", t.name, caller})
	}
	replies, err := runCommands(ctx, s, commands...)
	for _, r := range replies {
		keys = append(keys, replyStrings(r)...)
	}
	if t.scope == "" {
		return keys, err
	}
	isOutOfScope := func(key string) bool {
		_, parts := t.forms.match(t.trimPolicy(key))
		return parts == nil
	}
	return slices.DeleteFunc(keys, isOutOfScope), err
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

// knownCounterKeys returns the target's counters that are known without a scan. Under a policy, they include the
// literal key, which callers of LIMIT use, unless the caller is a hash or only some rules are meant.
func (t *target) knownCounterKeys() []string {
	hasLiteralKey := !t.excludesApplications() && t.hashes == nil
	if !hasLiteralKey && len(t.ruleKeys) > 0 {
		return slices.Clone(t.ruleKeys)
	}
	return append(slices.Clone(t.ruleKeys), t.id)
}

// excludesApplications reports whether the target stands only for keys that rules build.
func (t *target) excludesApplications() bool { return policy.IsRule(t.name) || t.scope != "" }

// isScopedValue reports whether the caller is a bare value that stands for the keys of only some forms.
func (t *target) isScopedValue() bool { return t.scope != "" && !t.isFullKey && !t.network.IsValid() }

// isPlaceholder reports whether key is the ID of a hash or of a scoped value, under which nothing is counted.
func (t *target) isPlaceholder(key string) bool {
	return key == t.id && (t.hashes != nil || t.isScopedValue())
}

// peekCostCommand returns the LIMIT … PEEK command that checks one of the target's counters without charging it.
func (t *target) peekCostCommand(key, tier string, cost int64) []string {
	c := []string{"LIMIT", t.name, t.trimPolicy(key), strconv.FormatInt(cost, 10), "PEEK"}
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
