package policy

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/limit"
)

// This file finds valid policies, and edits of them, that probably do not do what their author meant. Files,
// commands, the CLI and the admin UI share it, so all of them warn in the same words.

// longestUsualWindow is the length of the longest month, in nanoseconds. Users who set a longer window usually
// expect it to start at a key's first request, not to be aligned to the Unix epoch.
const longestUsualWindow = int64(31 * 24 * time.Hour)

// IsLongWindow reports whether a limit is a window that is aligned to the Unix epoch, and longer than any month. It is
// cheap enough for the path of a check.
func IsLongWindow(kind limit.Kind, period int64) bool {
	return period > longestUsualWindow && (kind == limit.KindFixed || kind == limit.KindSliding)
}

// LimitWarning says why a limit may not do what its numbers suggest, or returns "". now is Unix time in nanoseconds.
func LimitWarning(p *Policy, now int64) string {
	period := limit.PeriodOf(p.Limit)
	if !IsLongWindow(p.Kind, period) {
		return p.Warning()
	}
	refill := "every key gets its whole limit back"
	if p.Kind == limit.KindSliding {
		refill = "the usage of every key begins to come back"
	}
	length := limit.PeriodString(period)
	perKey := fmt.Sprintf("sliding-log %d %s", limit.UnitsOf(p.Limit), length)
	if limit.UnitsOf(p.Limit) > limit.MaxLogLimit {
		perKey = fmt.Sprintf("token-bucket %d %[1]d/%s", limit.UnitsOf(p.Limit), length)
	}
	end := time.Unix(0, now-now%period+period).UTC()
	return fmt.Sprintf("a %s of %s is aligned to 1970, not to a key's first request, so %s on %s UTC: "+
		"use %s to count from each request, or calendar-window for a month or a year",
		p.Algorithm(), length, refill, end.Format("2006-01-02 at 15:04"), perKey)
}

// Warnings returns all warnings for a policy: about its limit and its tiers.
func Warnings(p *Policy, now int64) []string {
	all := []string{LimitWarning(p, now)}
	for _, t := range p.Tiers.All() {
		in := p.WithTier(t)
		if text := in.Warning(); text != "" && in.Limit != p.Limit {
			all = append(all, "tier "+t.Name+": "+text)
		}
	}
	return slices.DeleteFunc(all, func(text string) bool { return text == "" })
}

// CheckNewRates returns an error if the args of a valid POLICY SET have an ambiguous rate (see policy.CheckRate) that
// the old policy lacks. A program may thus keep setting the policy that it has stored. old may be nil.
func CheckNewRates(old *Policy, args [][]byte) error {
	for _, word := range withoutTierNames(args) {
		err := CheckRate(string(word))
		if err == nil {
			continue
		}
		if rate, _ := limit.ParseRate(word); old == nil || !HasRate(old, rate) {
			return err
		}
	}
	return nil
}

// HasRate reports whether a policy or one of its tiers has the rate, in the same terms: 1.000/h is stored as 1000 per
// 1000 hours, and so differs from 1/h.
func HasRate(p *Policy, rate limit.Rate) bool {
	inTier := func(t Tier) bool { return limit.BucketLimitOf(p.LimitOf(t)).Rate == rate }
	return limit.BucketLimitOf(p.Limit).Rate == rate || slices.ContainsFunc(p.Tiers.All(), inTier)
}

// DroppedOptions lists the options that the old policy loses because the args of a POLICY SET omit them. Each is
// listed with its old value. Options that args explicitly set to their default are not listed. It returns "" if no
// option is dropped.
func DroppedOptions(old, next *Policy, args [][]byte) string {
	var dropped []string
	had, has := argsWithoutTiers(*old), argsWithoutTiers(*next)
	args = withoutTierNames(args)
	for _, option := range Options() {
		name := strings.ToUpper(option.Word)
		at := slices.Index(had, name)
		given := slices.ContainsFunc(args, func(word []byte) bool { return strings.EqualFold(string(word), name) })
		if at >= 0 && !given && !slices.Contains(has, name) {
			dropped = append(dropped, strings.Join(had[at:at+1+len(option.Params)], " "))
		}
	}
	return strings.Join(dropped, ", ")
}

// DroppedTiers returns the comma-separated names of the tiers that are in the old policy but not in the next, or
// "".
func DroppedTiers(old, next *Policy) string {
	var dropped []string
	kept := next.Tiers.All()
	for _, t := range old.Tiers.All() {
		if !slices.ContainsFunc(kept, func(k Tier) bool { return k.Name == t.Name }) {
			dropped = append(dropped, t.Name)
		}
	}
	return strings.Join(dropped, ", ")
}

func argsWithoutTiers(p Policy) []string {
	p.Tiers = Tiers{}
	return p.Words()
}

// withoutTierNames returns the args of a valid POLICY SET without the name after each TIER, because a tier name
// could be mistaken for an option.
func withoutTierNames(args [][]byte) (rest [][]byte) {
	for i := 0; i < len(args); i++ {
		rest = append(rest, args[i])
		if strings.EqualFold(string(args[i]), "TIER") {
			i++
		}
	}
	return rest
}

// GrantsError returns the error reply to a POLICY DEL without FORCE that would delete n grants. Both the shards and
// the router use it.
func GrantsError(name []byte, n int64) string {
	noun := "grants"
	if n == 1 {
		noun = "grant"
	}
	return fmt.Sprintf("ERR policy %s has %d %s, which would be deleted with it: add FORCE if that is meant", Quote(name), n, noun)
}

// EffectOnGrants describes how a policy edit harms active grants, as a phrase to follow the word "they". It returns
// "" if the grants lose nothing.
func EffectOnGrants(old, next *Policy) string {
	switch {
	case old.Kind != limit.KindCalendar:
		return ""
	case next.Kind != limit.KindCalendar:
		return "stop counting, because only a calendar window has grants"
	case limit.PeriodOf(next.Limit) < limit.PeriodOf(old.Limit):
		return "end with the current " + Pace(next.Kind, next.Limit) + ", unless they are kept"
	}
	return ""
}
