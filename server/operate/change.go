package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/policylint"
)

// ErrNoPolicy says that a key can have no exception.
var ErrNoPolicy = errors.New("the key belongs to no policy, and only those of policies can have overrides: its limit is in the callers' requests")

// Except sets the override of a key, a caller, an address or a network, in place of the one there is. It is an
// error if that can change no decision.
func Except(ctx context.Context, s Server, key string, r Rule) error {
	k, err := Look(ctx, s, key)
	switch {
	case err != nil:
		return err
	case k.Policy == "":
		return ErrNoPolicy
	}
	return k.look.except(ctx, s, r)
}

func (k *look) except(ctx context.Context, s Server, r Rule) error {
	if err := k.futile(); err != nil {
		return err
	}
	word := strings.ToUpper(strings.Join(k.own.expand(r.Words), " "))
	if word != "BLOCK" && !r.OnlyDay() && !k.liftable() {
		return k.errInherited()
	}
	commands, err := k.setOverrides(ctx, s, r)
	if err != nil {
		return err
	}
	setsDay := k.own.algorithm == "calendar-window" && dayOption.MatchString(word)
	if word == "OPEN" || word == "BLOCK" || setsDay {
		return inTurn(ctx, s, commands)
	}
	spent := map[string]fields{} // read first, because the next request converts them
	err = k.eachStored(ctx, s, k.key, func(key string, f fields) {
		if specOf(kinds[f.text("kind")], f).bucket() && f.number("remaining")+f.number("lent") <= 0 {
			spent[key] = f
		}
	})
	if err == nil {
		err = inTurn(ctx, s, commands)
	}
	if err == nil {
		_, err = k.unban(ctx, s, false) // or the new limit would not help
	}
	for key, before := range spent {
		if err == nil {
			err = k.widen(ctx, s, key, before)
		}
	}
	return err
}

// widen gives a spent bucket the capacity that its override adds. By itself it would keep its used fraction, and so
// stay spent. One unit under the new capacity converts it, and a refund brings it back to the count that it had.
func (k *look) widen(ctx context.Context, s Server, key string, before fields) error {
	r, err := ask(ctx, s, k.peek(key))
	if err != nil {
		return err
	}
	capacity := integer(at(r[0], 1)) * 100 / cmp.Or(k.scale, 100)
	if capacity <= before.number("limit") {
		return nil
	}
	convert := []string{"THROTTLE", key, strconv.FormatInt(capacity, 10), before.text("rate"), "1", "FORCE"}
	if kinds[before.text("kind")] == "leaky-bucket" {
		convert = append([]string{"LEAK"}, convert[1:5]...)
	}
	if r, err = ask(ctx, s, convert); err != nil || r[0].Kind == '-' { // then it is left to the next request
		return err
	}
	added := capacity - integer(at(r[0], 2)) - before.number("used")
	_, err = run(ctx, s, []string{"REFUND", key, strconv.FormatInt(min(max(added, 0), limit.MaxUnits), 10)})
	return err
}

// setOverrides returns the commands that replace the target's overrides.
func (k *look) setOverrides(ctx context.Context, s Server, r Rule) (commands [][]string, err error) {
	written := k.written()
	for _, key := range written {
		own, current := k.own, k.spec
		if len(written) > 1 { // each descriptor has its own limit
			described, err := run(ctx, s, k.describe(key))
			if err != nil {
				return nil, err
			}
			f := fieldsOf(described[0])
			own = specOf(f.text("algorithm"), f)
			if key != k.key {
				current = own
			}
		}
		r, guard := r, []string(nil)
		if units, adds := addition(r.Words); adds {
			if r, guard, err = k.topUp(ctx, s, key, own, current, units, r); err != nil {
				return nil, err
			}
		}
		set := append([]string{"OVERRIDE", "SET", k.name, k.rest(key)}, own.billedBy(k.override).expand(r.Words)...)
		if r.For != "" {
			set = append(set, "FOR", r.For)
		}
		if r.Note != "" {
			set = append(set, "NOTE", r.Note)
		}
		commands = append(commands, append(set, guard...))
	}
	if !k.network.IsValid() || k.legacy || r.OnlyDay() {
		return commands, nil
	}
	// Under another of the address's keys, an older override could come first.
	address := k.name + ":" + spell(k.network)
	stale, err := k.deleteOverrides(ctx, s, func(key, override string) bool {
		if key == address {
			return k.caller == countedAs(k.network) && override == "BLOCK" && !strings.EqualFold(strings.Join(r.Words, " "), "BLOCK")
		}
		return key != k.id && !strings.HasPrefix(override, "DAY ") && (!network(k.rest(key)).IsValid() || k.rest(key) == countedAs(k.network))
	})
	return append(commands, stale...), err
}

// deleteOverrides returns the commands that end those of the target's own overrides that pick accepts.
func (t *target) deleteOverrides(ctx context.Context, s Server, pick func(key, override string) bool) (commands [][]string, err error) {
	keys := t.owned()
	for _, key := range keys {
		commands = append(commands, []string{"OVERRIDE", "GET", t.name, t.rest(key)})
	}
	replies, err := run(ctx, s, commands...)
	commands = nil
	for i, r := range replies {
		if f := fieldsOf(r); f.text("override") != "" && pick(keys[i], f.text("override")) {
			commands = append(commands, endOverride(t.name, t.rest(keys[i]), f))
		}
	}
	return commands, err
}

func deleteKeys(keys []string) (commands [][]string) {
	for keys := range slices.Chunk(keys, scanCount) {
		commands = append(commands, append([]string{"DEL"}, keys...))
	}
	return commands
}

// stillBlocked returns an error if ending the target's own block has uncovered another.
func (k *look) stillBlocked(ctx context.Context, s Server) error {
	if !k.blocked {
		return nil
	}
	now, err := Look(ctx, s, k.Key.Key)
	if err == nil && now.look.blocked && now.look.inherited() {
		return fmt.Errorf("its own override has ended, but %w", now.look.errInherited())
	}
	return err
}

// End ends the override of a key, a caller, an address or a network. It is an error if that has only an
// inherited one, or was blocked and still is.
func End(ctx context.Context, s Server, key string) error {
	k, err := Look(ctx, s, key)
	switch {
	case err != nil:
		return err
	case k.Policy == "":
		return ErrNoPolicy
	}
	return k.look.end(ctx, s)
}

func (k *look) end(ctx context.Context, s Server) error {
	commands, err := k.deleteOverrides(ctx, s, func(_, _ string) bool { return true })
	if err != nil {
		return err
	}
	if len(commands) == 0 && k.inherited() {
		return k.errInherited()
	}
	if err := inTurn(ctx, s, commands); err != nil {
		return err
	}
	return k.stillBlocked(ctx, s)
}

// warnOfShorterPeriod says how much usage an override forgets by counting in a shorter window than its policy.
func (k *look) warnOfShorterPeriod() {
	own, overridden := k.own.window(), k.spec.window()
	if used := k.held.number("used"); used > 0 && overridden < own {
		k.warn("The override has a shorter period than its policy, and a key has one count, so its usage of %s is forgotten when that period ends. "+
			"To keep it, give the override the policy's period: %s.", number(used), k.own.second)
	}
}

// warnOfLimit says why the key's limit may not do what its numbers suggest.
func (k *look) warnOfLimit() {
	var p policy.Policy
	if policy.ParseInline([]byte(k.spec.inline()), &p) != nil {
		return
	}
	if text := policylint.Warning(&p, k.TimeMs*1_000_000); text != "" {
		k.warn("Its limit may not do what was meant: %s.", text)
	}
}
