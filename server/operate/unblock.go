package operate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Unblock ends the blocks and bans of a key, a caller, an address or a network. If there was no block, it also
// resets the counters that would still deny requests, but never a prepaid balance. It returns an error if the key
// is unknown, or if an inherited block, such as a network's, still applies.
func Unblock(ctx context.Context, s Server, key string) error {
	_, err := Lift(ctx, s, key, false)
	return err
}

// Lift is like Unblock, but also returns the units of usage that were reset. If reset is true, it resets all of the
// key's counters.
func Lift(ctx context.Context, s Server, key string, reset bool) (forgot int64, err error) {
	k, err := Look(ctx, s, key)
	if err != nil {
		return 0, err
	}
	return k.Lift(ctx, s, reset)
}

// Lift is like the package-level Lift, for a Key that Look has just returned.
func (k *Key) Lift(ctx context.Context, s Server, reset bool) (forgot int64, err error) {
	found, err := k.inspector.unblock(ctx, s, reset)
	if err == nil && !found && !k.Known() {
		err = fmt.Errorf("%s is not denied, and has used nothing: is it the right key? Use stint why to search by part of a key", k.Key)
	}
	return k.Forgot, err
}

// ConfirmQuotaReset makes Lift call confirm before resetting the usage of a calendar quota. If confirm returns an
// error, Lift keeps the usage and returns that error.
func (k *Key) ConfirmQuotaReset(confirm func() error) { k.inspector.confirmReset = confirm }

// ConfirmLeaseRelease is like ConfirmQuotaReset, for the leases of a concurrency limit.
func (k *Key) ConfirmLeaseRelease(confirm func() error) { k.inspector.confirmRelease = confirm }

// hasCalendarQuota reports whether a reset would discard a calendar quota's count, including a count that was saved
// when an edit changed the limit.
func (k *keyInspector) hasCalendarQuota() bool {
	return k.Algorithm == "calendar-window" || k.stored.number("saved") > 0
}

// resetConfirmation returns the function that must confirm a reset of the key, or nil.
func (k *keyInspector) resetConfirmation() func() error {
	switch {
	case k.holdsLeases() && k.confirmRelease != nil:
		return k.confirmRelease
	case k.hasCalendarQuota():
		return k.confirmReset
	}
	return nil
}

// holdsLeases reports whether a reset would release leases, and so let more jobs run than the limit allows.
func (k *keyInspector) holdsLeases() bool { return k.Algorithm == "concurrency" }

// SayForgotten records in k.Forgot and k.Why that a change has just reset the given units of usage.
func (k *Key) SayForgotten(units int64) {
	k.Forgot = units
	if units > 0 {
		k.Why = strings.TrimSpace(k.Why + " Its usage of " + formatNumber(units) + " was forgotten.")
	}
}

func (k *keyInspector) runUnblock(ctx context.Context, s Server) error {
	_, err := k.unblock(ctx, s, false)
	return err
}

func (k *keyInspector) runReset(ctx context.Context, s Server) error {
	_, err := k.unblock(ctx, s, true)
	return err
}

// unblock implements Lift. It reports whether it found a block or a counter, and adds the usage that it resets to
// k.Forgot.
func (k *keyInspector) unblock(ctx context.Context, s Server, reset bool) (found bool, err error) {
	if k.Algorithm == "" { // the limit on a Redis value is unknown, so unblock the key by deleting it
		return false, runUntilError(ctx, s, deleteCommands([]string{k.key}))
	}
	if k.Policy == "" {
		if reset || !k.Allowed {
			err = k.resetCounters(ctx, s, []string{k.key})
		}
		return true, err
	}
	if reset && k.policyLimit.isLifetime() {
		return false, k.balanceResetError()
	}
	blocks, err := k.readOverrides(ctx, s, func(_ string, f fields) bool { return hasBlock(f) })
	if err != nil {
		return false, err
	}
	if len(blocks) == 0 && k.blocked && k.isOverrideInherited() {
		return false, k.inheritedOverrideError()
	}
	if err := k.deleteOverrideLayers(ctx, s, blocks, "BLOCK"); err != nil {
		return false, err
	}
	var keys, banned []string
	var states []fields
	err = k.forEachStoredCounter(ctx, s, k.key, func(key string, f fields) {
		keys, states = append(keys, key), append(states, f)
		if f.number("banned_ms") > 0 {
			banned = append(banned, key)
		}
	})
	found = len(keys)+len(blocks) > 0
	keepsUsage := !reset && (len(blocks) > 0 || k.isResetIneffective())
	if err == nil {
		err = k.unban(ctx, s, banned, !keepsUsage)
	}
	switch {
	case err != nil:
	case keepsUsage && len(blocks)+len(banned) == 0 && k.verdict.isOverLimit():
		err = k.balanceResetError()
	case keepsUsage:
	case reset:
		err = k.resetCounters(ctx, s, keys)
	default:
		err = k.resetExhaustedCounters(ctx, s, keys, states)
	}
	if err != nil {
		return found, err
	}
	return found, k.checkNoInheritedBlock(ctx, s)
}

// isResetIneffective reports whether the target has a prepaid balance, which a reset would not refill.
func (k *keyInspector) isResetIneffective() bool {
	return k.policyLimit.isLifetime() || (k.isPrepaid() && len(k.Counters) <= 1)
}

// unban ends the bans of the given counters. If the ACL forbids UNBAN, it deletes the key instead
// and charges the usage again. Leases cannot be restored this way, so a concurrency limit stays banned unless
// freeLeases is set. A lifetime balance stays banned too, because its grants cannot be restored.
func (k *keyInspector) unban(ctx context.Context, s Server, banned []string, freeLeases bool) (err error) {
	for i := 0; err == nil && i < len(banned); i++ {
		_, err = runCommands(ctx, s, []string{"UNBAN", banned[i]})
		var replyErr Error
		switch {
		case !errors.As(err, &replyErr) || !strings.HasPrefix(string(replyErr), "NOPERM"):
		case k.policyLimit.isLifetime():
		case !k.holdsLeases():
			err = k.recreateCounter(ctx, s, banned[i])
		case freeLeases:
			err = k.resetCounters(ctx, s, banned[i:i+1])
		default:
			err = nil
		}
	}
	return err
}

// recreateCounter deletes a counter, and then charges its previous usage again.
func (k *keyInspector) recreateCounter(ctx context.Context, s Server, key string) error {
	states, err := inspectKeys(ctx, s, []string{key})
	if err != nil {
		return err
	}
	f := states[0]
	if grantsCoverOnlyOverage(f) {
		return fmt.Errorf("cannot unban %s without the UNBAN command, because recreating the key would charge its grants twice: give this user +unban", Escape(key))
	}
	if f.number("saved") > 0 {
		return fmt.Errorf("cannot unban %s without the UNBAN command, because recreating the key would reset its saved quota usage: give this user +unban", Escape(key))
	}
	charge := parseLimitSpec(algorithmByType[f.text("kind")], f).peekCommand(key, f.number("used"))
	if charge == nil { // only LIMIT can charge a calendar window
		charge = k.peekCommand(key, "")
		charge[3] = strconv.FormatInt(f.number("used"), 10)
	}
	if mode := 3 + slices.Index(charge[3:], "PEEK"); charge[0] == "LEAK" { // LEAK has no FORCE option
		charge = charge[:mode]
	} else {
		charge[mode] = "FORCE"
	}
	return runUntilError(ctx, s, [][]string{{"DEL", key}, charge})
}

// resetExhaustedCounters resets the counters whose limit would deny a request now. states holds their INSPECT
// replies.
func (k *keyInspector) resetExhaustedCounters(ctx context.Context, s Server, keys []string, states []fields) error {
	var spent []string
	for from := 0; from < len(keys); from += scanCount {
		to := min(from+scanCount, len(keys))
		verdicts, _, err := k.peekAll(ctx, s, keys[from:to], states[from:to])
		if err != nil {
			return err
		}
		for i, v := range verdicts {
			if v.isOverLimit() {
				spent = append(spent, keys[from+i])
			}
		}
	}
	return k.resetCounters(ctx, s, spent)
}

// resetCounters deletes the counters, and adds their usage to k.Forgot.
func (k *keyInspector) resetCounters(ctx context.Context, s Server, keys []string) error {
	if confirm := k.resetConfirmation(); len(keys) > 0 && confirm != nil {
		if err := confirm(); err != nil {
			return err
		}
	}
	for keys := range slices.Chunk(keys, scanCount) {
		var commands [][]string
		for _, key := range keys {
			commands = append(commands, []string{"INSPECT", key})
		}
		replies, err := runCommands(ctx, s, append(commands, deleteCommands(keys)...)...)
		if err != nil {
			return err
		}
		for _, r := range replies[:len(keys)] {
			f := parseFields(r)
			k.Forgot += max(f.number("used"), f.number("saved"))
		}
	}
	return nil
}
