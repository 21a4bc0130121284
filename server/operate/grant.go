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
// The counter is the key as it was given to Look, without a tier. An ID counts once for each counter, so a choice by
// which counters exist would pay a retry to another one in the next period.
func (k *Key) Grant(ctx context.Context, s Server, units int64, id string) (said string, repeat bool, err error) {
	if err := k.look.checkGrantable(); err != nil {
		return "", false, err
	}
	_, caller, _ := strings.Cut(k.look.typed, ":")
	key := k.Policy + ":" + caller
	states, err := inspect(ctx, s, []string{key})
	if err != nil {
		return "", false, err
	}
	replies, err := run(ctx, s, []string{"GRANT", k.Policy, caller, strconv.FormatInt(units, 10), "ID", id})
	if lacksLayers(err, "unknown command") {
		return "", false, fmt.Errorf("grants need stint 0.5 on all nodes; nothing was changed: %v", err)
	}
	if err != nil {
		return "", false, err
	}
	switch granted := states[0].number("granted"); {
	case integer(replies[0]) == 0:
		return fmt.Sprintf("This is a repeat: %s has had grant %s before, so nothing was changed.", Escape(key), Escape(id)), true, nil
	case units > 0:
		said = fmt.Sprintf("Granted %s to %s%s.", number(units), Escape(key), k.look.spec.grantPeriod())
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
		return " It has had no request lately: is it the right key?"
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
		return []Action{k.grantAction(k.id, k.debt)}
	}
	counted, own := k.grantAction(k.key, k.debt), k.grantAction(k.id, 0)
	counted.ID, counted.Label = "grant:"+counted.Key, "Grant to "+Escape(k.rest(k.key))+" …"
	counted.Effect += " It holds for the requests that rules count there."
	own.Effect += " It holds only for callers that send this key to LIMIT or /limit."
	return []Action{counted, own}
}

// grantAction proposes a tenth of the limit on top of a debt. The command's ID has the time, so that it counts once
// if it is pasted twice.
func (k *look) grantAction(key string, debt int64) Action {
	base := k.spec.limit() - k.Granted
	units := debt + cmp.Or(base/10, base, 100)
	id := time.UnixMilli(k.TimeMs).UTC().Format("support-20060102-150405")
	effect := "Adds " + number(units) + " for this " + k.spec.second + " only."
	if k.spec.lifetime() {
		effect = "Adds " + number(units) + " to its balance."
	}
	return Action{
		ID: "grant", Label: "Grant …", Key: Escape(key), Units: units, Effect: effect + " Each ID counts once." + k.blockStays(),
		Command: fmt.Sprintf("stint grant %s %d --id %s", shell(key), units, id),
	}
}

// errBalance is the reply to a request to forget the usage of a lifetime quota, which would end its grants too.
func (k *look) errBalance() error {
	return fmt.Errorf("%s has a lifetime quota, whose usage is never forgotten; nothing was changed. To raise its balance: stint grant %s UNITS --id ID", k.Key.Key, shell(k.key))
}
