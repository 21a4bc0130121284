package operate

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/limit"
)

// addition reads a limit that is written as "+500".
func addition(words []string) (units int64, ok bool) {
	amount, adds := strings.CutPrefix(strings.Join(words, " "), "+")
	units, ok = limit.ParseUnits([]byte(amount))
	return units, adds && ok
}

// topUp returns r with a limit that is units above the key's present one, and the words that make OVERRIDE SET fail if
// another change comes first. own is the policy's limit, and current the one that the key may inherit.
//
// A key has one override, so the result replaces the one that it adds to. It keeps that one's end and note, and must
// not end before it: the key would then fall to its policy's limit.
func (k *look) topUp(ctx context.Context, s Server, key string, own, current spec, units int64, r Rule) (_ Rule, guard []string, err error) {
	replies, err := run(ctx, s, []string{"OVERRIDE", "GET", k.name, k.rest(key)})
	if err != nil {
		return r, nil, err
	}
	old := fieldsOf(replies[0])
	words := old.text("override")
	switch {
	case words == "BLOCK" || k.blocked:
		return r, nil, fmt.Errorf("%s is blocked, so it has no limit to add to: unblock it first", k.Key.Key)
	case words == "OPEN" || k.Reason == "exempt":
		return r, nil, fmt.Errorf("%s is exempt, so it has no limit to add to: give the whole limit instead", k.Key.Key)
	case words != "" && !onlyDay(old):
		current = own.overriddenBy(old)
		leftMs := old.number("override_ms") // -1: it does not end
		if length, ok := limit.ParsePeriod([]byte(r.For)); ok && (leftMs < 0 || length/1e6 < leftMs) {
			return r, nil, fmt.Errorf("%s has an override of %s for longer than %s, which would end with the addition: "+
				"leave the time out to add for as long as the override lasts, or give the whole limit to replace it", k.Key.Key, current.text(), r.For)
		}
		if r.For == "" && leftMs >= 0 {
			r.For = strconv.FormatInt(max(leftMs, 1), 10) + "ms"
		}
		r.Note = cmp.Or(r.Note, old.text("note"))
	}
	current.first = strconv.FormatInt(current.limit()+units, 10)
	r.Words = current.words()
	return r, []string{"IF", words}, nil
}
