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

// Except sets an override of a key, a caller, an address or a network, as OVERRIDE SET does. It is an error if that can
// change no decision.
func Except(ctx context.Context, s Server, key string, r Rule) error {
	k, err := Look(ctx, s, key)
	if err != nil {
		return err
	}
	return k.Except(ctx, s, r)
}

// Except is the function Except for a key that has just been looked at.
func (k *Key) Except(ctx context.Context, s Server, r Rule) error {
	if k.Policy == "" {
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
	setsDay := k.own.algorithm == "calendar-window" && dayOption.MatchString(word)
	if word == "OPEN" || word == "BLOCK" || setsDay {
		return k.setOverrides(ctx, s, r)
	}
	var banned []string
	spent := map[string]fields{} // read first, because the next request converts them
	err := k.eachStored(ctx, s, k.key, func(key string, f fields) {
		if k.tiers == nil && isEmptyBucket(f) {
			spent[key] = f
		}
		if f.number("banned_ms") > 0 {
			banned = append(banned, key)
		}
	})
	if err == nil {
		err = k.setOverrides(ctx, s, r)
	}
	if err == nil {
		err = k.unban(ctx, s, banned, false) // or the new limit would not help
	}
	for key, before := range spent {
		if err == nil {
			err = k.widen(ctx, s, key, before)
		}
	}
	return err
}

// isEmptyBucket reports whether a reply of INSPECT shows a bucket without tokens, even if all loans were returned.
func isEmptyBucket(f fields) bool {
	return specOf(kinds[f.text("kind")], f).bucket() && f.number("remaining")+f.number("lent") <= 0
}

// widen gives a spent bucket the capacity that its override adds. Without tiers it would keep its used fraction, and so
// stay spent. One unit under the new capacity converts it, and a refund brings it back to the count that it had.
func (k *look) widen(ctx context.Context, s Server, key string, before fields) error {
	r, err := ask(ctx, s, k.peek(key, ""), []string{"INSPECT", key})
	if err != nil {
		return err
	}
	capacity := integer(at(r[0], 1)) * 100 / cmp.Or(k.scale, 100)
	if state := fieldsOf(r[1]); isBlock(state) {
		capacity = spec{}.withNumbers(state.text("applies")).limit()
	}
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

// setOverrides sets r on all keys on which it must be to reach the target's requests.
func (k *look) setOverrides(ctx context.Context, s Server, r Rule) error {
	keys := k.written()
	rivals, err := k.findRivals(ctx, s, r)
	if err != nil {
		return err
	}
	sign, _ := r.raise()
	replacesAll := sign == 0 && r.For == "" && !r.KeepBlock && !strings.EqualFold(strings.Join(r.Words, " "), "BLOCK")
	var deletions [][]string
	for _, rival := range rivals {
		if replacesAll {
			deletions = append(deletions, endOverride(k.name, k.rest(rival.key), rival.fields))
		} else { // what r covers there must come back too
			keys = append(keys, rival.key)
		}
	}
	for _, key := range keys {
		own := k.own
		if len(keys) > 1 && policy.IsRule(k.name) { // each descriptor has its own limit
			described, err := run(ctx, s, k.describe(key))
			if err != nil {
				return err
			}
			f := fieldsOf(described[0])
			own = specOf(f.text("algorithm"), f)
		}
		if err := k.setOverride(ctx, s, key, own, r); err != nil {
			return err
		}
	}
	return inTurn(ctx, s, deletions)
}

// setOverride sets r on one key, whose limit is own without overrides.
func (k *look) setOverride(ctx context.Context, s Server, key string, own spec, r Rule) error {
	r.Words = own.billedBy(k.override).expand(r.Words)
	_, err := run(ctx, s, k.setCommand(key, r))
	if complaints := complaintsOf(r); complaints != nil && lacksLayers(err, complaints...) {
		return k.replaceOverride(ctx, s, key, own, r)
	}
	return err
}

func (t *target) setCommand(key string, r Rule) []string {
	set := append([]string{"OVERRIDE", "SET", t.name, t.rest(key)}, r.Words...)
	if r.For != "" {
		set = append(set, "FOR", r.For)
	}
	if r.Note != "" {
		set = append(set, "NOTE", r.Note)
	}
	if r.KeepBlock {
		set = append(set, "KEEPBLOCK")
	}
	return set
}

// findRivals returns the overrides under other keys of the target's address that would come before r.
func (k *look) findRivals(ctx context.Context, s Server, r Rule) ([]overridden, error) {
	if !k.network.IsValid() || k.legacy || r.OnlyDay() {
		return nil, nil
	}
	address := k.name + ":" + spell(k.network)
	return k.readOverrides(ctx, s, func(key string, f fields) bool {
		if key == address {
			return k.caller == countedAs(k.network) && isBlock(f) && !strings.EqualFold(strings.Join(r.Words, " "), "BLOCK")
		}
		return key != k.id && !onlyDay(f) && (!network(k.rest(key)).IsValid() || k.rest(key) == countedAs(k.network))
	})
}

// overridden is a key with its reply of OVERRIDE GET.
type overridden struct {
	key string
	fields
}

// readOverrides returns those of the target's own overrides that pick accepts.
func (t *target) readOverrides(ctx context.Context, s Server, pick func(key string, f fields) bool) (picked []overridden, err error) {
	keys := t.owned()
	var commands [][]string
	for _, key := range keys {
		commands = append(commands, []string{"OVERRIDE", "GET", t.name, t.rest(key)})
	}
	replies, err := run(ctx, s, commands...)
	for i, r := range replies {
		if f := fieldsOf(r); f.text("override") != "" && pick(keys[i], f) {
			picked = append(picked, overridden{keys[i], f})
		}
	}
	return picked, err
}

// endLayers sends OVERRIDE DEL with options for each of the keys.
func (t *target) endLayers(ctx context.Context, s Server, all []overridden, options ...string) error {
	for _, o := range all {
		whole := endOverride(t.name, t.rest(o.key), o.fields)
		command := append([]string{"OVERRIDE", "DEL", t.name, t.rest(o.key)}, options...)
		if onlyDay(o.fields) { // a billing day is no layer
			command = whole
		}
		_, err := run(ctx, s, command)
		if lacksLayers(err, "wrong number of arguments") && len(layersOf(o.fields)) == 1 {
			_, err = run(ctx, s, whole)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func deleteKeys(keys []string) (commands [][]string) {
	for keys := range slices.Chunk(keys, scanCount) {
		commands = append(commands, append([]string{"DEL"}, keys...))
	}
	return commands
}

// stillBlocked returns an error if ending the target's own block has uncovered another.
func (k *look) stillBlocked(ctx context.Context, s Server) error {
	if !k.blocked || (!k.from.IsValid() && len(k.forms) == 0) { // only addresses and rules' callers inherit overrides
		return nil
	}
	now, err := Glance(ctx, s, k.Key.Key)
	if err == nil && now.look.blocked && now.look.inherited() {
		return fmt.Errorf("its own override has ended, but %w", now.look.errInherited())
	}
	return err
}

// End ends the override that applies to a key, a caller, an address or a network, so that what it covered applies again.
// It is an error if that has only an inherited one, or was blocked and still is by another's block.
func End(ctx context.Context, s Server, key string) error {
	k, err := Look(ctx, s, key)
	if err != nil {
		return err
	}
	return k.End(ctx, s, false)
}

// End is the function End for a key that has just been looked at. With keepBlock it ends the highest override that is no
// block.
func (k *Key) End(ctx context.Context, s Server, keepBlock bool) error {
	if k.Policy == "" {
		return ErrNoPolicy
	}
	return k.look.end(ctx, s, keepBlock)
}

func (k *look) end(ctx context.Context, s Server, keepBlock bool) error {
	own, err := k.readOverrides(ctx, s, func(_ string, f fields) bool {
		return !keepBlock || slices.ContainsFunc(layersOf(f), func(layer fields) bool { return !isBlock(layer) })
	})
	switch {
	case err != nil:
		return err
	case len(own) == 0 && k.inherited():
		return k.errInherited()
	case len(own) == 0 && k.blocked:
		return fmt.Errorf("%s has no override but its block. To end that: stint unblock %s", k.Key.Key, shell(k.id))
	case keepBlock:
		return k.endLayers(ctx, s, own, "TOP", "KEEPBLOCK")
	}
	// Where only some of the target's keys have the block that applies, the others keep their limits.
	if k.blocked && !k.inherited() {
		own = slices.DeleteFunc(own, func(o overridden) bool { return !isBlock(o.fields) })
	}
	if err := k.endLayers(ctx, s, own, "TOP"); err != nil {
		return err
	}
	return k.stillBlocked(ctx, s)
}

// warnOfShorterPeriod says how much usage an override forgets by counting in a shorter window than its policy.
func (k *look) warnOfShorterPeriod() {
	if k.own.algorithm == "calendar-window" {
		return // its count is saved
	}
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
