package operate

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Rule is an exception to be made for a key.
type Rule struct {
	Words []string // as OVERRIDE SET has them: OPEN, BLOCK, or a limit; or x10, +500, or only the first number of a limit
	For   string   // a period; empty: until somebody ends it
	Note  string
}

const usageAfterUnblock = "Its usage stays, unless it has nothing left: then that is forgotten."

// actions says what an operator can do about the key. It offers nothing that would have no effect.
func (k *look) actions() {
	word := shell(k.id)
	reset := Action{ID: "reset", Label: "Reset", Effect: "Forgets what this key has used.", Command: "stint unblock " + word, do: k.resetStep}
	switch {
	case k.blocked && k.inherited():
		under := Escape(k.under)
		reset = Action{
			ID: "unblock:" + under, Label: "Unblock " + Escape(k.rest(k.under)), Command: "stint unblock " + Word(under),
			Effect: "Ends the block of " + under + " and resets those of its counters that are over their limit.",
			do: func(ctx context.Context, s Server) (err error) {
				k.Forgot, err = Lift(ctx, s, under, false)
				return err
			},
		}
	case k.blocked:
		reset.Label, reset.Effect, reset.do = "Unblock", "Ends the block. "+usageAfterUnblock, k.unblockStep
	case k.Reason == "banned":
		reset.Label, reset.Effect, reset.do = "Unblock", "Ends the ban. "+usageAfterUnblock+" If the caller goes on like this, it is banned again.", k.unblockStep
	default:
		if k.Algorithm == "concurrency" {
			reset.Effect = "Frees all places, also those of jobs that still run."
		}
		if k.Allowed || len(k.Counters) > 1 {
			reset.Command += " --reset"
		}
	}
	k.Actions = append(k.Actions, reset)
	if k.Exception != nil && k.Reason != "blocked" && !k.inherited() {
		then := k.own
		if !onlyDay(k.override) {
			then = then.billedBy(k.override)
		}
		k.Actions = append(k.Actions, Action{
			ID: "end", Label: "End the override", Effect: "The policy's own limit holds again: " + then.text() + ".",
			Command: "stint override " + word + " --end", do: k.end,
		})
	}
	if k.Policy == "" || k.futile() != nil {
		return
	}
	set := func(length string, words ...string) step {
		return func(ctx context.Context, s Server) error { return k.except(ctx, s, Rule{Words: words, For: length}) }
	}
	who, each := "this key", "this key alone"
	if k.wide() {
		who, each = "this network", "each caller in this network"
	}
	replaces := ""
	if k.Restore != "" {
		replaces = " It replaces the present override (" + k.Exception.Text + "), which does not come back by itself."
	}
	if k.Reason != "exempt" && k.liftable() {
		more, as, also := k.spec.raised(10), "x10", ""
		if k.spec != k.own.billedBy(k.override) { // x10 is ten times the policy's limit, which the exception may be already
			as = strings.Join(more.words(), " ")
		}
		if !k.Allowed && !k.onLoan && k.held.number("used") < 10*k.admit {
			also = " It keeps its usage, and may go on immediately."
		}
		k.Actions = append(k.Actions, Action{
			ID: "raise", Label: "Raise …", Limit: as, Effect: fmt.Sprintf("Gives %s %s, for 12 hours.%s", each, more.text(), also+replaces),
			Command: fmt.Sprintf("stint override %s %s --for 12h", word, as), do: set("12h", as),
		})
		k.Actions = append(k.Actions, Action{
			ID: "exempt", Label: "Exempt for 1 h", Effect: "Lets every request of " + who + " pass for an hour. They show in the statistics, but use none of the limit." + replaces,
			Command: fmt.Sprintf("stint override %s open --for 1h", word), do: set("1h", "OPEN"),
		})
	}
	if k.Reason != "blocked" || slices.ContainsFunc(k.Counters, func(c Counter) bool { return c.Allowed }) {
		k.Actions = append(k.Actions, Action{
			ID: "block", Label: "Block …", Danger: true, Effect: "Denies every request of " + who + " until somebody ends the block." + replaces,
			Command: "stint block " + word, do: set("", "BLOCK"),
		})
	}
}

// restoreCommand returns the command that sets the key's present override.
func (k *look) restoreCommand() string {
	command := "stint override " + shell(k.id) + " " + strings.Join(k.spec.words(), " ")
	switch k.override.text("override") {
	case "BLOCK":
		command = "stint block " + shell(k.id)
	case "OPEN":
		command = "stint override " + shell(k.id) + " open"
	}
	if end := k.Exception.UntilMs; end > 0 { // it is a little late, so rounding down finds the second that was given
		command += " --until " + time.UnixMilli(end).UTC().Format(time.RFC3339)
	}
	if note := k.Exception.Note; note != "" {
		command += " --note=" + Quote(note)
	}
	return command
}

// Raise is the action raise with any limit, written as in a Rule, and for any period. Without one it does not end.
func (k *Key) Raise(ctx context.Context, s Server, to, period string) error {
	if !slices.ContainsFunc(k.Actions, func(a Action) bool { return a.ID == "raise" }) {
		return ErrAction
	}
	if strings.IndexAny(to, "0123456789xX+") != 0 { // OPEN, BLOCK and DAY are no raise
		return fmt.Errorf("%.40q is no limit: want a factor like x3, an addition like +500, or the new limit", to)
	}
	return k.look.except(ctx, s, Rule{Words: []string{to}, For: period})
}

// words are the limit as OVERRIDE SET has it. They leave out a billing day, and the time zone that goes with the
// key's: the server keeps both.
func (s spec) words() []string {
	words := append([]string{s.first}, strings.Fields(s.second)...)
	if s.zone != "" && !s.ownDay {
		words = append(words, "TZ", s.zone)
	}
	return words
}

// expand turns what people write into the words of OVERRIDE SET: "x10" is ten times the policy's limit, and after a
// number alone the rest is as in the policy. Whatever is wrong, the server says.
func (s spec) expand(given []string) []string {
	given = strings.Fields(strings.Join(given, " "))
	if len(given) != 1 {
		return given
	}
	word := strings.ToLower(given[0])
	if word == "exempt" {
		return []string{"OPEN"}
	}
	if by, err := strconv.ParseInt(strings.TrimPrefix(word, "x"), 10, 64); err == nil && by > 0 {
		if word[0] == 'x' {
			return s.raised(by).words()
		}
		s.first = word
		return s.words()
	}
	return given
}
