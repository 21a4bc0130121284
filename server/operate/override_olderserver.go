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

// This file has the fallbacks for a server before 0.5 and for a cluster that is being upgraded. These have no
// override layers: setting an override replaces the key's previous override.

// isUnsupportedByServer reports whether err means that the server is too old for a command. That is either
// engine.ErrLevel, from a cluster that is being upgraded, or an ERR reply that starts with one of errPrefixes. Only
// prefixes are compared, because the rest of an error may quote user input.
func isUnsupportedByServer(err error, errPrefixes ...string) bool {
	var reply Error
	if !errors.As(err, &reply) {
		return false
	}
	return slices.ContainsFunc(append(errPrefixes, engine.ErrLevel.Error()), func(text string) bool {
		return strings.HasPrefix(string(reply), "ERR "+text)
	})
}

// legacyErrorPrefixes returns the prefixes of the errors with which an older server rejects r. It returns nil if r
// uses no newer syntax.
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

// replaceOverride sets r as the key's only override. r.Words must come from expandOverrideArgs. own is the key's
// limit without overrides.
func (k *keyInspector) replaceOverride(ctx context.Context, s Server, key string, own limitSpec, r Rule) error {
	replies, err := runCommands(ctx, s, []string{"OVERRIDE", "GET", k.name, k.trimPolicy(key)})
	if err != nil {
		return err
	}
	old := parseFields(replies[0])
	if isBlock(old) {
		return fmt.Errorf("%s is blocked, and the server cannot store both a block and a limit override until all nodes are upgraded: unblock the key first", k.Key.Key)
	}
	current := own.withOverride(old)
	if key == k.key && k.isOverrideInherited() {
		current = k.spec
	}
	sign, n := r.parseRaise()
	switch length, timed := limit.ParsePeriod([]byte(r.For)); {
	case sign == 0:
	case old.text("override") == "OPEN":
		return fmt.Errorf("%s is exempt, so it has no limit to raise: give an absolute limit instead", k.Key.Key)
	case sign == 'x' && isTemporary(old): // as on newer servers, repeating a factor does not compound it
		r.Words = own.withBillingDay(old).multipliedBy(n).overrideArgs()
	case sign == 'x':
		r.Words = current.multipliedBy(n).overrideArgs()
	case timed && isAbsoluteLimit(old) && (!isTemporary(old) || length/1e6 < old.number("override_ms")):
		return fmt.Errorf("%s has an override of %s, which would be lost when this temporary raise expires, because overrides cannot stack until all nodes are upgraded: "+
			"omit the duration, or give an absolute limit to replace the override", k.Key.Key, current.describe())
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

// restoreOverrideCommand returns the shell command that would recreate the key's current override.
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
	if end := k.Exception.UntilMs; end > 0 { // end is slightly after the real expiry; the format corrects that by truncating to seconds
		command += " --until " + time.UnixMilli(end).UTC().Format(time.RFC3339)
	}
	if note := k.Exception.Note; note != "" {
		command += " --note=" + Quote(note)
	}
	return command
}
