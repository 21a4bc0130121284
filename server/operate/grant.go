package operate

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/stint-dev/stint/engine/policy"
)

// Grant adds units to the calendar quota of the key for its current period, or takes grants back if they are negative.
// It returns a sentence that says what has happened. repeat is true if the ID was used before, so that nothing changed.
func (k *Key) Grant(ctx context.Context, s Server, units int64, id string) (said string, repeat bool, err error) {
	if err := k.look.checkGrantable(); err != nil {
		return "", false, err
	}
	key, others, err := k.look.chooseGrantee(ctx, s)
	if err != nil {
		return "", false, err
	}
	replies, err := run(ctx, s, []string{"GRANT", k.Policy, k.look.rest(key), strconv.FormatInt(units, 10), "ID", id})
	if lacksLayers(err, "unknown command") {
		return "", false, fmt.Errorf("grants need stint 0.5 on all nodes; nothing was changed: %v", err)
	}
	if err != nil {
		return "", false, err
	}
	repeat = integer(replies[0]) == 0
	switch {
	case repeat:
		said = fmt.Sprintf("This is a repeat: %s has had grant %s before, so nothing was changed.", Escape(key), Escape(id))
	case units < 0:
		said = fmt.Sprintf("Took back up to %s of the grants of %s.", number(-units), Escape(key))
	default:
		said = fmt.Sprintf("Granted %s to %s%s.", number(units), Escape(key), k.look.spec.grantPeriod())
	}
	if len(others) > 0 {
		said += " The caller's other counters got nothing: " + list(others) + "."
	}
	return said, repeat, nil
}

// checkGrantable returns an error if a grant to the target is impossible, or would change no decision.
func (k *look) checkGrantable() error {
	switch {
	case k.Policy == "" || policy.IsRule(k.Policy):
		return fmt.Errorf("%s belongs to no policy, and only a calendar-window policy has grants", k.Key.Key)
	case k.own.algorithm != "calendar-window":
		return fmt.Errorf("%s is no calendar quota, so it has no grants: stint override raises its limit", k.Key.Key)
	case k.wide():
		return fmt.Errorf("%s is a network, whose callers are counted separately: give one address", k.Key.Key)
	}
	return k.futile()
}

// chooseGrantee returns the one counter of the target that gets a grant, and its others. An ID counts once for each
// counter, so a grant to all of them would multiply what was paid for.
func (k *look) chooseGrantee(ctx context.Context, s Server) (key string, others []string, err error) {
	keys := distinct(append(k.listed(), k.counters...))
	if len(keys) == 1 {
		return keys[0], nil, nil
	}
	states, err := inspect(ctx, s, keys)
	if err != nil {
		return "", nil, err
	}
	var used []string
	for i, f := range states {
		if f.text("limit") != "" || f.number("granted") > 0 {
			used = append(used, keys[i])
		} else if keys[i] != k.id {
			others = append(others, keys[i])
		}
	}
	if len(used) == 0 {
		used, others = others, nil
	}
	if len(used) != 1 {
		return "", nil, fmt.Errorf("%s is counted at several keys, and a grant is for one; nothing was changed. Give one of %s, or send GRANT with stint call", k.Key.Key, list(used))
	}
	return used[0], others, nil
}

// grantPeriod says for how long a grant lasts, after a blank.
func (s spec) grantPeriod() string {
	if s.lifetime() {
		return ""
	}
	return " for this " + s.second
}

// grantAction proposes a tenth of the limit on top of any debt. The command's ID has the time, so that it counts once
// if it is pasted twice.
func (k *look) grantAction() Action {
	base := k.spec.limit() - k.Granted
	units := k.debt + cmp.Or(base/10, base, 100)
	id := time.UnixMilli(k.TimeMs).UTC().Format("support-20060102-150405")
	effect := "Adds " + number(units) + " for this " + k.spec.second + " only."
	if k.spec.lifetime() {
		effect = "Adds " + number(units) + " to its balance."
	}
	return Action{
		ID: "grant", Label: "Grant …", Units: units, Effect: effect + " Each ID counts once." + k.blockStays(),
		Command: fmt.Sprintf("stint grant %s %d --id %s", shell(k.key), units, id),
	}
}

// errBalance is the reply to a request to forget the usage of a lifetime quota, which would end its grants too.
func (k *look) errBalance() error {
	return fmt.Errorf("%s has a lifetime quota, whose usage is never forgotten; nothing was changed. To raise its balance: stint grant %s UNITS --id ID", k.Key.Key, shell(k.key))
}
