package tools

import (
	"cmp"
	"context"
	"errors"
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
`

// unblockCommand is `stint unblock KEY`.
type unblockCommand struct {
	Reset bool `help:"Also forget the usage of a key that is within its limit."`

	Name string `arg:"" name:"key" example:"api:acme" help:"A key, address or network: api:acme, api:198.51.100.0/24, or acme if only one policy knows it."`

	Operator
}

// Help stands in --help below the first line.
func (*unblockCommand) Help() string {
	return "It ends a block or a ban. If the key has nothing left, it forgets the usage and says how much. The limit stays.\nIt fails for an address whose network stays blocked.\n" + keyHelp + changeCodes
}

func (c *unblockCommand) run(o *operation) (int, error) {
	key, err := o.whole(c.Name)
	if err != nil {
		return 0, err
	}
	before, err := operate.Glance(context.Background(), o, key) // the reset forgets the loans
	if err != nil {
		return 0, err
	}
	forgot, err := operate.Lift(context.Background(), o, key, c.Reset)
	if err != nil && !before.Known() {
		before.LookInOtherDatabases(context.Background(), o, o.db)
		if others := before.OtherDatabases; others != nil {
			err = fmt.Errorf("%s has no usage in database %d, but in database %d: to unblock it there, use --db %[3]d", key, o.db, others[0])
		}
	}
	if err != nil {
		return 0, err
	}
	return o.changed(key, "", forgot, before.LoansWarning())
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
	return "It denies every request of the key.\n" + keyHelp + changeCodes + `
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
	End   bool   `help:"End the override of the key: the limit of its policy holds again. A billing day ends last, with another --end."`

	Name  string   `arg:"" optional:"" name:"key" help:"A key, address or network: api:acme, api:198.51.100.0/24, or acme if only one policy knows it."`
	Limit []string `arg:"" optional:"" name:"limit…" help:"A limit as in the policy: 200 1000/m. x10 is ten times the policy's, +500 adds to the key's present one, open lets every request pass, day 15 is a billing day."`

	Operator
}

// Help stands in --help below the first line.
func (*overrideCommand) Help() string {
	return "It gives one key of a policy another limit. Without a LIMIT it lists the overrides, all or those of keys that contain KEY.\n" + keyHelp + changeCodes + `
Examples:
  stint override acme 200 1000/m --for 12h --note "launch day"
  stint override acme x10 --for 12h
  stint override pro:acme day 15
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
		return o.except(c.Name, c.Until, operate.Rule{Words: c.Limit, For: c.For, Note: c.Note})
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
	key, err := o.whole(c.Name)
	if err != nil {
		return 0, err
	}
	k, err := operate.Look(context.Background(), o, key)
	switch {
	case err != nil:
		return 0, err
	case k.Exception == nil:
		return 0, fmt.Errorf("%s has no override: stint override lists those there are", key)
	}
	if err := operate.End(context.Background(), o, key); err != nil {
		return 0, err
	}
	return o.changed(key, "", 0)
}

// except makes an exception and says how the key is then. until, if given, takes the place of r.For.
func (o *operation) except(name, until string, r operate.Rule) (int, error) {
	key, err := o.whole(name)
	if err != nil {
		return 0, err
	}
	warning, err := operate.Elsewhere(context.Background(), o, name, key)
	if err != nil {
		return 0, err
	}
	before, err := operate.Glance(context.Background(), o, key)
	if err != nil {
		return 0, err
	}
	if until != "" {
		if r.For != "" {
			return 0, cli.Invalid("until", "give either --for or --until")
		}
		r.For, err = periodUntil(until, time.UnixMilli(before.TimeMs).In(o.Zone))
		if err != nil {
			return 0, err
		}
	}
	if err := operate.Except(context.Background(), o, key, r); err != nil {
		return 0, err
	}
	end := "stint override " + operate.Word(key) + " --end"
	if r.Words[0] == "BLOCK" {
		end = "stint unblock " + operate.Word(key)
	} else if r.OnlyDay() {
		end = "" // --end would first end a block or a limit that the key has kept
	}
	lost, restore := replaced(before, r)
	return o.changed(key, cmp.Or(restore, end), 0, warning, lost)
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

// replaced warns that r has ended a key's own override, if its author may expect that to come back. restore is the
// command that takes r back by setting that override again.
func replaced(k *operate.Key, r operate.Rule) (warning, restore string) {
	old, blocks := k.Exception, strings.EqualFold(r.Words[0], "BLOCK")
	if k.Restore == "" || r.OnlyDay() || strings.HasPrefix(r.Words[0], "+") {
		return "", ""
	}
	blocked := old.Text == "blocked"
	length, temporary := limit.ParsePeriod([]byte(r.For))
	endsSooner := temporary && (old.UntilMs == 0 || k.TimeMs+length/1e6 < old.UntilMs)
	switch {
	case blocks && k.Reason == "exempt" && old.UntilMs > 0: // a temporary pass is being taken back
	case blocked && !blocks:
		return "This has ended the key's block, which does not come back by itself.", k.Restore
	case endsSooner, blocks && !blocked:
		return "This has replaced the key's override (" + old.Text + "), which does not come back by itself.", k.Restore
	}
	return "", ""
}

// whole is the key that is to be changed. Doubt is an error, because a key that is only like the name may belong to
// somebody else.
func (o *operation) whole(name string) (string, error) {
	ctx := context.Background()
	keys, err := operate.Named(ctx, o, name)
	switch {
	case err != nil:
		return "", err
	case len(keys) == 0:
		return "", fmt.Errorf("there is no key %s, and no policy: stint why searches for a part of a key", operate.Escape(operate.Unescape(name)))
	case len(keys) == 1 && !strings.HasSuffix(operate.Unescape(keys[0]), ":"+operate.Unescape(name)): // it has its name, or is an address
		return keys[0], nil
	case len(keys) == 1:
		if k, err := operate.Look(ctx, o, keys[0]); err != nil || k.Known() {
			return keys[0], err
		}
		like, err := operate.Search(ctx, o, name, "")
		if err == nil && like.Missing != nil {
			return "", errors.New("give the whole key; nothing was changed " + strings.Join(like.Missing, " "))
		}
		itself := func(k operate.FoundKey) bool { return k.Key == keys[0] } // somebody asks for it, though nothing of its limit is used now
		if err != nil || len(like.Keys) == 0 || slices.ContainsFunc(like.Keys, itself) {
			return keys[0], err
		}
		for _, k := range like.Keys {
			keys = append(keys, k.Key)
		}
	default:
		// Each policy could have a key of that name. Those in use are likelier to be meant.
		like, err := operate.Search(ctx, o, name, "")
		if err != nil {
			break
		}
		var used []string
		for _, k := range like.Keys {
			used = append(used, k.Key)
		}
		keys = append(used, slices.DeleteFunc(keys, func(key string) bool { return slices.Contains(used, key) })...)
	}
	if len(keys) > 5 {
		keys = append(keys[:5], "…")
	}
	return "", errors.New("say which key; nothing was changed. It can be " + strings.Join(keys, ", "))
}

// changed shows a key after a change. end is the command that takes it back, if there is one. forgot is how
// many used units the change has forgotten.
func (o *operation) changed(key, end string, forgot int64, warnings ...string) (int, error) {
	k, err := operate.Look(context.Background(), o, key)
	if err != nil {
		return 0, fmt.Errorf("it is done, but how the key is now is not known: %w", err)
	}
	k.SayForgotten(forgot)
	k.LookInOtherDatabases(context.Background(), o, o.db)
	for _, w := range append(warnings, k.LoansWarning()) {
		if w != "" && !slices.Contains(k.Warnings, w) {
			k.Warnings = append(k.Warnings, w)
		}
	}
	return cli.ExitOK, o.write(map[string]any{"keys": []*operate.Key{k}}, func() { o.Changed(k, end) })
}
