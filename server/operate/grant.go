package operate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/policy"
)

// Grant adds units to the calendar quota of the key for its current period, or takes grants back if they are negative.
// It returns a sentence that says what has happened. repeat is true if the ID was used before, so that nothing changed.
//
// The counter is the key as it was given to Look, without a tier. For 32 days an ID counts once for each counter, so a
// choice by which counters exist would pay a retry to another one in the next period.
func (k *Key) Grant(ctx context.Context, s Server, units int64, id string) (said string, repeat bool, err error) {
	return k.sendGrant(ctx, s, units, id, false)
}

// GrantKept is Grant for units that last until they are spent.
func (k *Key) GrantKept(ctx context.Context, s Server, units int64, id string) (said string, repeat bool, err error) {
	return k.sendGrant(ctx, s, units, id, true)
}

func (k *Key) sendGrant(ctx context.Context, s Server, units int64, id string, keep bool) (said string, repeat bool, err error) {
	if err := k.look.checkGrantable(); err != nil {
		return "", false, err
	}
	_, caller, _ := strings.Cut(k.look.typed, ":")
	key := k.Policy + ":" + caller
	states, err := inspect(ctx, s, []string{key})
	if err != nil {
		return "", false, err
	}
	command := []string{"GRANT", k.Policy, caller, strconv.FormatInt(units, 10), "ID", id}
	if keep {
		command = append(command, "KEEP")
	}
	replies, err := run(ctx, s, command)
	if keep && lacksLayers(err, "unknown command", "GRANT must end with ID") {
		return "", false, fmt.Errorf("kept grants need stint 0.6 on all nodes; nothing was changed: %v", err)
	}
	if lacksLayers(err, "unknown command") {
		return "", false, fmt.Errorf("grants need stint 0.5 on all nodes; nothing was changed: %v", err)
	}
	if err != nil {
		return "", false, err
	}
	keep = keep && !k.look.spec.lifetime()
	_, hasKept := states[0]["kept"]
	switch granted := states[0].number("granted"); {
	case integer(replies[0]) == 0:
		return fmt.Sprintf("This is a repeat: %s has had grant %s before, so nothing was changed.", Escape(key), Escape(id)), true, nil
	case keep && units > 0:
		said = fmt.Sprintf("Granted %s to %s, kept until spent.", number(units), Escape(key))
	case keep:
		said = fmt.Sprintf("Took %s off the kept units of %s.", number(-units), Escape(key))
	case units > 0:
		said = fmt.Sprintf("Granted %s to %s%s.", number(units), Escape(key), k.look.spec.grantPeriod())
	case hasKept: // granted includes them
		said = fmt.Sprintf("Took back up to %s of what %s was granted%s only. Kept units are taken back with --keep and a new ID.", number(-units), Escape(key), k.look.spec.grantPeriod())
	case granted == 0:
		said = fmt.Sprintf("Took nothing back: %s has no grants%s.", Escape(key), k.look.spec.grantPeriod())
	default:
		said = fmt.Sprintf("Took back %s of the grants of %s.", number(min(-units, granted)), Escape(key))
	}
	return said + k.look.describeOtherCounters(key, units), false, nil
}

// describeOtherCounters says, after a blank, which counters of the caller a grant to key has missed.
func (k *look) describeOtherCounters(key string, units int64) string {
	others := slices.DeleteFunc(distinct(append(k.listed(), k.counters...)), func(other string) bool { return other == key })
	switch {
	case len(others) == 0 && !k.Known():
		return " Nothing was stored under it: is it the right key?"
	case len(others) == 0:
		return ""
	}
	text := " That holds only for callers that send this key to LIMIT or /limit. The caller is also counted at " + list(others) + ", where nothing was changed."
	if units > 0 {
		text += fmt.Sprintf(" If you meant that, take this grant back with the amount %d and a new ID, and grant to that whole key.", -units)
	}
	return text
}

// checkGrantable returns an error if a grant to the target is impossible.
func (k *look) checkGrantable() error {
	switch {
	case k.Policy == "":
		return fmt.Errorf("%s names no policy; nothing was changed. A grant needs the whole key, like quota:acme: stint why finds it", k.Key.Key)
	case policy.IsRule(k.Policy):
		return fmt.Errorf("%s belongs to no policy, and only a calendar-window policy has grants", k.Key.Key)
	case k.own.algorithm != "calendar-window":
		return fmt.Errorf("%s is no calendar quota, so it has no grants: stint override raises its limit", k.Key.Key)
	case k.wide():
		return fmt.Errorf("%s is a network, whose callers are counted separately: give one address", k.Key.Key)
	}
	return nil
}

// grantPeriod says for how long a grant lasts, after a blank.
func (s spec) grantPeriod() string {
	if s.lifetime() {
		return ""
	}
	return " for this " + s.second
}

// grantActions proposes a grant to the counter that is described, and one to the target's own key if that is another.
// Each names its counter.
func (k *look) grantActions() []Action {
	if k.key == k.id {
		return []Action{k.grantAction(k.id)}
	}
	counted, own := k.grantAction(k.key), k.grantAction(k.id)
	counted.ID, counted.Label = "grant:"+counted.Key, "Grant to "+Escape(k.rest(k.key))+" …"
	counted.Effect += " It holds for the requests that rules count there."
	own.Effect += " It holds only for callers that send this key to LIMIT or /limit."
	return []Action{counted, own}
}

// grantAction proposes a tenth of the limit on top of a debt. The command's ID has the time, so that it counts once
// if it is pasted twice.
func (k *look) grantAction(key string) Action {
	base := k.allowance()
	units := cmp.Or(base/10, base, 100)
	if key == k.key {
		units = k.addDebts(units)
	}
	id := time.UnixMilli(k.TimeMs).UTC().Format("support-20060102-150405")
	effect := "Adds " + number(units) + " for this " + k.spec.second + " only."
	command := fmt.Sprintf("stint grant %s %d --id %s", shell(key), units, id)
	if k.isPrepaid() {
		effect = "Adds " + number(units) + " to its balance."
	}
	// Grants do not follow the period of a network's override, not even of a standing one.
	mayPause := k.grantsPaused || (k.from.IsValid() && k.spec.window() < k.own.window())
	return Action{
		ID: "grant", Label: "Grant …", Key: Escape(key), Units: units, Effect: effect + " Each ID counts once within 32 days." + k.blockStays(),
		Command: command + k.keepFlag(), Keep: k.keepFlag() != "", Remedy: key == k.key && k.verdict.spent() && !mayPause,
	}
}

// addDebts returns the grant after which the key has so many units left.
func (k *look) addDebts(units int64) int64 {
	units += k.owed
	if k.scale > 0 { // only a part of it is admitted
		units = ((k.Limit+units)*100+k.scale-1)/k.scale - k.spec.limit()
	}
	if k.keepFlag() != "" && k.Kept != nil {
		units -= min(*k.Kept, 0)
	}
	return units
}

// keepFlag ends the command of a grant to a balance, if that would otherwise end with the period.
func (k *look) keepFlag() string {
	if k.isPrepaid() && !k.spec.lifetime() {
		return " --keep"
	}
	return ""
}

// errBalance is the reply to a request to forget the usage of a prepaid balance, which would not refill it.
func (k *look) errBalance() error {
	if !k.own.lifetime() {
		return fmt.Errorf("%s has no allowance, and a reset gives no spent grants back; nothing was changed. To raise its balance: stint grant %s UNITS --id ID --keep", k.Key.Key, shell(k.key))
	}
	return fmt.Errorf("%s has a lifetime quota, whose usage is never forgotten; nothing was changed. To raise its balance: stint grant %s UNITS --id ID", k.Key.Key, shell(k.key))
}
