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

// lacksLayers reports whether err is that of a cluster that cannot keep layers yet, or begins with one of the complaints
// with which an older server rejects the command's new words. The rest of an error may quote the caller.
func lacksLayers(err error, complaints ...string) bool {
	var reply Error
	if !errors.As(err, &reply) {
		return false
	}
	return slices.ContainsFunc(append(complaints, engine.ErrLevel.Error()), func(text string) bool {
		return strings.HasPrefix(string(reply), "ERR "+text)
	})
}

// complaintsOf returns those that an older server has of r. It returns nil if r has only words that it knows.
func complaintsOf(r Rule) (complaints []string) {
	if sign, _ := r.raise(); sign != 0 {
		for _, takenFor := range []string{"override", "limit", "capacity"} {
			complaints = append(complaints, "invalid "+takenFor+" '"+r.Words[0]+"'", takenFor+" must be followed by")
		}
	}
	if r.KeepBlock {
		complaints = append(complaints, "invalid option 'KEEPBLOCK'")
	}
	return complaints
}

// replaceOverride sets r, whose words are expanded, as the only override of a key. own is the key's limit without one.
func (k *look) replaceOverride(ctx context.Context, s Server, key string, own spec, r Rule) error {
	replies, err := run(ctx, s, []string{"OVERRIDE", "GET", k.name, k.rest(key)})
	if err != nil {
		return err
	}
	old := fieldsOf(replies[0])
	if isBlock(old) {
		return fmt.Errorf("%s is blocked, and the server cannot keep a limit beneath a block until all nodes are upgraded: unblock it first", k.Key.Key)
	}
	current := own.overriddenBy(old)
	if key == k.key && k.inherited() {
		current = k.spec
	}
	sign, n := r.raise()
	switch length, timed := limit.ParsePeriod([]byte(r.For)); {
	case sign == 0:
	case old.text("override") == "OPEN":
		return fmt.Errorf("%s is exempt, so it has no limit to raise: give the whole limit instead", k.Key.Key)
	case sign == 'x' && isTimed(old): // as on the server, a second run does not compound
		r.Words = own.billedBy(old).raised(n).words()
	case sign == 'x':
		r.Words = current.raised(n).words()
	case timed && isWholeLimit(old) && (!isTimed(old) || length/1e6 < old.number("override_ms")):
		return fmt.Errorf("%s has an override of %s, which would end with the addition until all nodes are upgraded: "+
			"leave the time out, or give the whole limit to replace it", k.Key.Key, current.text())
	default:
		if r.For == "" && isTimed(old) {
			r.For = old.text("override_ms") + "ms"
		}
		current.first = strconv.FormatInt(current.limit()+n, 10)
		r.Words, r.Note = current.words(), cmp.Or(r.Note, old.text("note"))
	}
	r.KeepBlock = false
	_, err = run(ctx, s, append(k.setCommand(key, r), "IF", old.text("override")))
	return err
}

// restoreCommand returns the command that sets the key's present override.
func (k *look) restoreCommand() string {
	command := "stint override " + shell(k.id) + " "
	switch words := k.override.text("override"); {
	case words == "BLOCK":
		command = "stint block " + shell(k.id)
	case isWholeLimit(k.override):
		command += strings.Join(k.own.overriddenBy(k.override).words(), " ")
	default:
		command += lower(words)
	}
	if end := k.Exception.UntilMs; end > 0 { // it is a little late, so rounding down finds the second that was given
		command += " --until " + time.UnixMilli(end).UTC().Format(time.RFC3339)
	}
	if note := k.Exception.Note; note != "" {
		command += " --note=" + Quote(note)
	}
	return command
}
