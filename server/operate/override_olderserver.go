package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
)

// This file has the fallbacks for a server before 0.5 and for a cluster that is being upgraded. There a key has one
// override, which the next one replaces.

// isUnsupportedByServer reports whether err is that of a cluster that cannot keep layers yet, or begins with one of the complaints
// with which an older server rejects the command's new words. The rest of an error may quote the caller.
func isUnsupportedByServer(err error, errPrefixes ...string) bool {
	var reply Error
	if !errors.As(err, &reply) {
		return false
	}
	return slices.ContainsFunc(append(errPrefixes, engine.ErrLevel.Error()), func(text string) bool {
		return strings.HasPrefix(string(reply), "ERR "+text)
	})
}

// legacyErrorPrefixes returns those that an older server has of r. It returns nil if r has only words that it knows.
func legacyErrorPrefixes(r Rule) (errPrefixes []string) {
	if sign, _ := r.parseRaise(); sign != 0 {
		for _, takenFor := range []string{"override", "limit", "capacity"} {
			errPrefixes = append(errPrefixes, "invalid "+takenFor+" '"+r.Words[0]+"'", takenFor+" must be followed by")
		}
	}
	if r.KeepBlock {
		errPrefixes = append(errPrefixes, "invalid option 'KEEPBLOCK'")
	}
	return errPrefixes
}

// replaceOverride sets r, whose words are expanded, as the only override of a key. own is the key's limit without one.
func (k *keyInspector) replaceOverride(ctx context.Context, s Server, key string, own limitSpec, r Rule) error {
	replies, err := runCommands(ctx, s, []string{"OVERRIDE", "GET", k.name, k.trimPolicy(key)})
	if err != nil {
		return err
	}
	old := parseFields(replies[0])
	if isBlock(old) {
		return fmt.Errorf("%s is blocked, and the server cannot keep a limit beneath a block until all nodes are upgraded: unblock it first", k.Key.Key)
	}
	current := own.withOverride(old)
	if key == k.key && k.isOverrideInherited() {
		current = k.spec
	}
	sign, n := r.parseRaise()
	switch length, timed := limit.ParsePeriod([]byte(r.For)); {
	case sign == 0:
	case old.text("override") == "OPEN":
		return fmt.Errorf("%s is exempt, so it has no limit to raise: give the whole limit instead", k.Key.Key)
	case sign == 'x' && isTemporary(old): // as on the server, a second run does not compound
		r.Words = own.withBillingDay(old).multipliedBy(n).overrideArgs()
	case sign == 'x':
		r.Words = current.multipliedBy(n).overrideArgs()
	case timed && isAbsoluteLimit(old) && (!isTemporary(old) || length/1e6 < old.number("override_ms")):
		return fmt.Errorf("%s has an override of %s, which would end with the addition until all nodes are upgraded: "+
			"leave the time out, or give the whole limit to replace it", k.Key.Key, current.describe())
	default:
		if r.For == "" && isTemporary(old) {
			r.For = old.text("override_ms") + "ms"
		}
		current.first = strconv.FormatInt(current.limit()+n, 10)
		r.Words, r.Note = current.overrideArgs(), cmp.Or(r.Note, old.text("note"))
	}
	r.KeepBlock = false
	_, err = runCommands(ctx, s, append(k.setOverrideCommand(key, r), "IF", old.text("override")))
	return err
}

// restoreOverrideCommand returns the command that sets the key's present override.
func (k *keyInspector) restoreOverrideCommand() string {
	command := "stint override " + shellQuoteKey(k.id) + " "
	switch args := k.override.text("override"); {
	case args == "BLOCK":
		command = "stint block " + shellQuoteKey(k.id)
	case isAbsoluteLimit(k.override):
		command += strings.Join(k.policyLimit.withOverride(k.override).overrideArgs(), " ")
	default:
		command += lowerASCII(args)
	}
	if end := k.Exception.UntilMs; end > 0 { // it is a little late, so rounding down finds the second that was given
		command += " --until " + time.UnixMilli(end).UTC().Format(time.RFC3339)
	}
	if note := k.Exception.Note; note != "" {
		command += " --note=" + Quote(note)
	}
	return command
}
