package tools

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/server/operate"
)

// changeCodes ends the help of commands that change something.
const changeCodes = "\nExit code 0: done. 1: not done, and the error says why. 2: the options are wrong.\n"

// keyHelp is part of the help of commands that take a KEY.
const keyHelp = `
KEY can be NAME:CALLER. NAME is a policy, a rule with an inline limit or an
Envoy domain; write @login for a rule if a policy is named login too. CALLER is
a key, an address, a network, or a value that rules count by, like an API key.
A tier in the name, as in quota@pro:acme, is left out.
`

// unblockCommand is `stint unblock KEY`.
type unblockCommand struct {
	Reset bool `help:"Also forget the usage of a key that is blocked, or within its limit."`

	Name string `arg:"" name:"key" example:"api:acme" help:"A key, address or network: api:acme, api:198.51.100.0/24, or acme if only one policy knows it."`

	Operator
}

// Help stands in --help below the first line.
func (*unblockCommand) Help() string {
	return "It ends the key's blocks and bans, and leaves its other overrides. A key that was blocked keeps its usage. " +
		"Of any other key that has nothing left, it forgets the usage and says how much, except under a lifetime quota: use stint grant there.\nIt fails for an address whose network stays blocked.\n" + keyHelp + changeCodes
}

func (c *unblockCommand) run(o *operation) (int, error) {
	change, err := o.beginChange(c.Name)
	if err != nil {
		return 0, err
	}
	before := change.before
	_, err = before.Lift(context.Background(), change.server, c.Reset)
	if err != nil && !before.Known() {
		before.LookInOtherDatabases(context.Background(), change.server, o.db)
		if others := before.OtherDatabases; others != nil {
			err = fmt.Errorf("%s has no usage in database %d, but in database %d: to unblock it there, use --db %[3]d", before.Key, o.db, others[0])
		}
	}
	if err != nil {
		return 0, err
	}
	after, err := change.lookAfter()
	if err != nil {
		return 0, err
	}
	return cli.ExitOK, change.show(after, "", before.LoansWarning()) // the reset forgets the loans
}

// blockCommand is `stint block KEY`.
type blockCommand struct {
	For   string `help:"End the block by itself after this time: 1h, 7d. Default: unblock ends it." placeholder:"PERIOD"`
	Until string `help:"End it at this time instead: 2030-02-01, or '2030-02-01 09:00', in your time zone." placeholder:"TIME"`
	Note  string `help:"Why, for whoever looks at the key next." placeholder:"TEXT"`

	Name string `arg:"" name:"key" example:"api:acme" help:"A key, address or network: api:acme, api:198.51.100.0/24, or acme if only one policy knows it."`

	Operator
}

// Help stands in --help below the first line.
func (*blockCommand) Help() string {
	return "It denies every request of the key. The block covers the key's other overrides, which apply again when it ends.\n" + keyHelp + changeCodes + `
Examples:
  stint block api:scraper --for 1d --note "reads the whole catalogue"
  stint block login:203.0.113.9
  stint block api:198.51.100.0/24
`
}

func (c *blockCommand) run(o *operation) (int, error) {
	return o.except(c.Name, c.Until, operate.Rule{Words: []string{"BLOCK"}, For: c.For, Note: c.Note})
}

// overrideCommand is `stint override KEY LIMIT`.
type overrideCommand struct {
	For   string `help:"End the override by itself after this time: 12h, 7d. Default: --end ends it." placeholder:"PERIOD"`
	Until string `help:"End it at this time instead: 2030-02-01, or '2030-02-01 09:00', in your time zone." placeholder:"TIME"`
	Note  string `help:"Why, for whoever looks at the key next." placeholder:"TEXT"`
	End   bool   `help:"End the override that applies: what it covered applies again. A billing day ends last, with another --end."`

	KeepBlock bool `help:"Make the change beneath a block of the key. Otherwise a whole limit or open lifts the block, and --end ends it."`

	Name  string   `arg:"" optional:"" name:"key" help:"A key, address or network: api:acme, api:198.51.100.0/24, or acme if only one policy knows it."`
	Limit []string `arg:"" optional:"" name:"limit…" help:"A limit as in the policy: 200 1000/m. x10 and +500 raise what the key would otherwise get, open lets every request pass, day 15 is a billing day."`

	Operator
}

// Help stands in --help below the first line.
func (*overrideCommand) Help() string {
	return "It gives one key of a policy another limit. With --for or --until, what it covers applies again afterwards. A whole limit without an end replaces all " +
		"other overrides. x10 and +500 never lower a limit or lift a block. To add to a quota once, use stint grant. Without a LIMIT it lists the overrides, all or those of keys that contain KEY.\n" + keyHelp + changeCodes + `
Examples:
  stint override acme 200 1000/m --for 12h --note "launch day"
  stint override acme x10 --for 12h
  stint override quota:acme 250000 --keep-block
  stint override quota:acme day 15
  stint override api:10.0.0.0/8 open
  stint override acme --end
  stint override
`
}

func (c *overrideCommand) run(o *operation) (int, error) {
	switch {
	case c.End && (c.Name == "" || len(c.Limit) > 0 || c.For != "" || c.Until != "" || c.Note != ""):
		return 0, cli.Invalid("end", "it wants the key and nothing else: stint override api:acme --end")
	case c.End:
		return c.end(o)
	case len(c.Limit) > 0:
		return o.except(c.Name, c.Until, operate.Rule{Words: c.Limit, For: c.For, Note: c.Note, KeepBlock: c.KeepBlock})
	case c.KeepBlock:
		return 0, cli.Invalid("keep-block", "a limit or --end is missing: stint override api:acme 200 1000/m --keep-block")
	case c.For != "" || c.Until != "" || c.Note != "":
		return 0, cli.Invalid("for", "a limit is missing: stint override api:acme 200 1000/m --for 12h")
	}
	all, now, err := operate.Exceptions(context.Background(), o, c.Name)
	if err != nil {
		return 0, err
	}
	return cli.ExitOK, o.write(map[string]any{"time_ms": now, "exceptions": all}, func() { o.Exceptions(all, now) })
}

func (c *overrideCommand) end(o *operation) (int, error) {
	change, err := o.beginChange(c.Name)
	switch {
	case err != nil:
		return 0, err
	case change.before.Exception == nil:
		return 0, fmt.Errorf("%s has no override: stint override lists those there are", change.before.Key)
	}
	if err := change.before.End(context.Background(), change.server, c.KeepBlock); err != nil {
		return 0, err
	}
	after, err := change.lookAfter()
	if err != nil {
		return 0, err
	}
	addWarnings(after)
	return cli.ExitOK, o.write(map[string]any{"keys": []*operate.Key{after}}, func() { o.Ended(after) })
}

// except makes an exception and says how the key is then. until, if given, takes the place of r.For.
func (o *operation) except(name, until string, r operate.Rule) (int, error) {
	c, err := o.beginChange(name)
	if err != nil {
		return 0, err
	}
	key := operate.Word(c.before.Key)
	warning, err := operate.Elsewhere(context.Background(), c.server, name, c.before.Key)
	if err != nil {
		return 0, err
	}
	if until != "" {
		if r.For != "" {
			return 0, cli.Invalid("until", "give either --for or --until")
		}
		r.For, err = periodUntil(until, time.UnixMilli(c.before.TimeMs).In(o.Zone))
		if err != nil {
			return 0, err
		}
	}
	if err := c.before.Except(context.Background(), c.server, r); err != nil {
		return 0, err
	}
	after, err := c.lookAfter()
	if err != nil {
		return 0, err
	}
	end := "stint override " + key + " --end"
	switch blocks := strings.EqualFold(r.Words[0], "BLOCK"); {
	case r.OnlyDay():
		end = "" // --end would first end a block or a limit that the key has kept
	case isRaise(r) && !isOnTop(c.before, after, r):
		end = "" // --end would end an override that the key had before
	case blocks && (r.For == "" || !slices.ContainsFunc(after.Layers, isStandingBlock)): // unblock would end that too
		end = "stint unblock " + key
	case !blocks && len(after.Layers) > 0 && after.Layers[0].Override == "BLOCK":
		end += " --keep-block"
	}
	lost, restore := warnOfReplaced(c.before, after, r)
	return cli.ExitOK, c.show(after, cmp.Or(restore, end), warning, lost, warnOfRaise(c.before, after, r))
}

func isBlock(l operate.Layer) bool { return l.Override == "BLOCK" }

func isStandingBlock(l operate.Layer) bool { return isBlock(l) && l.UntilMs == 0 }

func isRaise(r operate.Rule) bool { return strings.IndexAny(r.Words[0], "xX+") == 0 }

// slackMs is by how much two readings of an override's end can differ, because each is counted from a reply.
const slackMs = 1000

// isOnTop reports whether the highest layer beneath any block is the raise r and nothing else. Without tiers, the server
// merges a raise into the limits that the key has.
func isOnTop(before, after *operate.Key, r operate.Rule) bool {
	i := slices.IndexFunc(after.Layers, func(l operate.Layer) bool { return !isBlock(l) })
	if i < 0 {
		return false
	}
	top := after.Layers[i]
	if length, temporary := limit.ParsePeriod([]byte(r.For)); temporary {
		return top.UntilMs >= before.TimeMs+length/1e6-slackMs && top.UntilMs <= after.TimeMs+length/1e6+slackMs
	}
	merged := before.Restore != "" && len(after.Layers) <= len(before.Layers)
	return top.UntilMs == 0 && !merged
}

// warnOfRaise says why a raise may not do what was meant.
func warnOfRaise(before, after *operate.Key, r operate.Rule) string {
	renews := after.Period != "" && after.Period != "lifetime" && !strings.HasPrefix(after.Policy, "@")
	switch {
	case !isRaise(r):
	case r.For == "" && r.Words[0][0] == '+' && renews:
		return "The addition has no end, so it holds in every " + after.Period + ". stint grant adds units once."
	case r.For != "" && after.Limit == before.Limit && !isOnTop(before, after, r) && after.Reason != "exempt":
		return "The limit has not changed: a temporary factor multiplies the standing limit, and the key's temporary one is as high already."
	}
	return ""
}

// periodUntil returns the period from now to the time of --until.
func periodUntil(text string, now time.Time) (string, error) {
	end, ok := dateOf(text, now.Location())
	if !ok {
		end, ok = dateOf(text+" 00:00", now.Location())
	}
	switch {
	case !ok:
		return "", cli.Invalid("until", fmt.Sprintf("%q is no time: want 2030-02-01, or '2030-02-01 09:00'", text))
	case !end.After(now):
		return "", cli.Invalid("until", fmt.Sprintf("%s is over, by the server's clock: nothing was changed", text))
	}
	return fmt.Sprint(end.UnixMilli()-now.UnixMilli(), "ms"), nil
}

// warnOfReplaced warns that r has ended a key's own override, if its author may expect that to come back. A server with
// layers ends a block for a standing limit, and a temporary override for another of its kind. An older one ends any.
// restore is the command that takes r back by setting that override again.
func warnOfReplaced(before, after *operate.Key, r operate.Rule) (warning, restore string) {
	if before.Restore == "" || r.OnlyDay() {
		return "", ""
	}
	old, blocks := before.Layers[0], strings.EqualFold(r.Words[0], "BLOCK")
	kept := slices.ContainsFunc(after.Layers, func(l operate.Layer) bool {
		return l.Override == old.Override && (l.UntilMs == 0 || (old.UntilMs > 0 && l.UntilMs > old.UntilMs-slackMs))
	})
	length, temporary := limit.ParsePeriod([]byte(r.For))
	endsSooner := temporary && (old.UntilMs == 0 || before.TimeMs+length/1e6 < old.UntilMs)
	unblocked := slices.ContainsFunc(before.Layers, isBlock) && !slices.ContainsFunc(after.Layers, isBlock)
	switch {
	case unblocked && !temporary:
		return "This has ended the key's block. stint block blocks it again, and --keep-block would have kept it.", ""
	case kept:
	case blocks && before.Reason == "exempt" && old.UntilMs > 0: // a temporary pass is being taken back
	case unblocked:
		return "This has ended the key's block, which does not come back by itself.", before.Restore
	case endsSooner, blocks && !isBlock(old):
		return "This has replaced the key's override (" + old.Text + "), which does not come back by itself.", before.Restore
	}
	return "", ""
}
