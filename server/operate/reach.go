package operate

import (
	"fmt"
	"slices"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/rulekey"
)

// used reports whether any counter of the target has had requests.
func (k *look) used() bool { return k.Type != "" || k.Granted > 0 || len(k.Events) > 0 || k.seen }

// unmatched reports whether no rule has a key for the target, and no request has used the key as it is.
func (k *look) unmatched() bool {
	_, parts := k.forms.match(k.caller)
	return len(k.forms) > 0 && parts == nil && !k.network.IsValid() && len(k.direct) == 0 && !k.usedAsIs()
}

func (k *look) usedAsIs() bool {
	return k.used() && (k.Counters == nil || slices.ContainsFunc(k.Counters, func(c Counter) bool { return c.Key == k.Key.Key }))
}

// futile returns an error if an override of the target would change no decision.
func (k *look) futile() error {
	switch {
	case k.legacy && k.network.IsValid() && !k.network.IsSingleIP() && k.network.Bits() != 64 && !k.used():
		return fmt.Errorf("%s is a network, and this server is too old to match networks: upgrade it, or give single addresses", k.Key.Key)
	case !k.unmatched():
	case len(k.Counters) > 0:
		return fmt.Errorf("the rules count %s only together with other values: give a whole key, such as %s", Escape(k.caller), shell(k.key))
	case policy.IsRule(k.name):
		return fmt.Errorf("no request has the key %s: %s counts by %s", k.Key.Key, k.Policy, k.forms)
	}
	return nil
}

// inherited reports whether the override that applies is that of another target, such as a network.
func (k *look) inherited() bool { return k.under != "" && !slices.Contains(k.owned(), k.under) }

// liftable reports whether an override of the target would come before the one that applies now.
func (k *look) liftable() bool {
	if !k.inherited() {
		return true
	}
	if k.under == k.key { // a counter's own override comes first, but the target may have other counters
		return !k.blocked && (k.scattered() || len(k.Counters) > 1)
	}
	return k.network.IsValid() || !k.blocked
}

// errInherited says whose override applies to the target, and what to do about it.
func (k *look) errInherited() error {
	if !k.blocked {
		return fmt.Errorf("%s is under the override of %s. To end that: stint override %s --end", k.Key.Key, Escape(k.under), shell(k.under))
	}
	exempt := ""
	if address := k.name + ":" + spell(k.from); k.under != k.key && k.under != address {
		exempt = fmt.Sprintf(" To exempt only %s: stint override %s open.", spell(k.from), shell(address))
	}
	return fmt.Errorf("%s is still blocked, by the block of %s.%s To end that block: stint unblock %s", k.Key.Key, Escape(k.under), exempt, shell(k.under))
}

func (k *look) warn(format string, args ...any) {
	k.Warnings = append(k.Warnings, fmt.Sprintf(format, args...))
}

// warnOfReach says which requests an override of the target misses, or may miss.
func (k *look) warnOfReach() {
	isAddress, caller := k.network.IsValid(), Escape(k.caller)
	composite := slices.DeleteFunc(slices.Clone(k.forms), func(f form) bool { return !f.composite() })
	blind := slices.DeleteFunc(slices.Clone(k.forms), form.seesAddress)
	switch err := k.futile(); {
	case err != nil:
		k.warn("An override has no effect here: %v.", err)
	case k.unmatched():
		k.warn("An override of this key applies only to callers that send it to LIMIT or /limit. The rules count by %s.", k.forms)
	case k.legacy && k.Exception != nil && !k.used():
		k.warn("This server is too old to tell which keys its rules count. The override applies only to %s.", list(k.written()))
	case k.legacy, k.whole:
	case len(k.forms) == 0 && policy.IsRule(k.name):
		k.warn("The rules have no inline limit under %s, so an override applies only to limits that Envoy sends with a request. For a descriptor with a policy, give the policy's name.", k.Policy)
	case isAddress && len(k.forms) == 0 && !k.used() && k.Exception != nil && !k.blocked: // middleware sends the address for blocks
		k.warn("No rule uses policy %s, so an override applies only where callers send the address as the key or with FROM.", k.Policy)
	case isAddress && len(blind) > 0:
		k.warn("The descriptors %s carry no address. An override applies to them only if Envoy sends remote_address in the same request.", blind)
	case !isAddress && len(composite) > 0:
		k.warn("An override of %s does not apply to keys of several values (%s): give the whole key for those.", caller, composite)
	}
	if k.blocked && k.Reason == "shadow" {
		k.warn("%s is in shadow mode, so the block denies nobody.", k.Policy)
	}
	if k.blocked && !k.inherited() && k.network.Bits() == 128 {
		switch counted := network(rulekey.Address(k.network.Addr())); {
		case counted.Addr().Is4():
			k.warn("This address stands for an IPv4 host. To block all its addresses: stint block %s", shell(k.name+":"+spell(counted)))
		case counted != k.network:
			k.warn("An IPv6 caller can use any address of its /64. To block them all: stint block %s", shell(k.name+":"+spell(counted)))
		}
	}
	if k.partial {
		k.warn("Not all keys were searched, so %s may have more counters.", caller)
	}
}
