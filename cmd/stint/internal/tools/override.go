package tools

import (
	"context"
	"fmt"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/operate"
)

// exitCodesHelp is the description of the exit codes that several commands share in their help.
const exitCodesHelp = "\nExit code 0: done. 1: not done, and the error says why. 2: the options are wrong.\n"

// keyHelp is part of the help of commands that take a KEY.
const keyHelp = `
KEY can be NAME:CALLER. NAME is a policy, a rule or an Envoy domain. Write
@login for a rule if a policy is named login too. CALLER is a key, an address,
a network, or a value that rules count by, such as an API key. NAME:(plain)=KEY
means exactly that key, without hashing. A change applies to the key under
every tier, but stint why can answer for one, as in quota@pro:acme.
`

// unblockCommand is `stint unblock KEY`.
type unblockCommand struct {
	Reset bool `help:"Also reset the key's usage."`

	Name string `arg:"" name:"key" example:"api:acme" help:"A key, address or network: api:acme, api:198.51.100.0/24, or acme if only one policy knows it."`

	Operator
}

// Help returns the long description for --help.
func (*unblockCommand) Help() string {
	return "It ends the key's blocks and bans, and leaves its usage and its other overrides. " +
		"For an IPv6 address without /128, it also ends the block of the network that the address counts as. " +
		"It fails if another network's block still applies, or if the key has only reached its limit." + `

--reset gives the allowance back, but no spent grants, and prints how much was used. For a
concurrency limit it releases all leases, including those of jobs that are still running. A
lifetime quota is never reset: top it up with stint grant.
` + keyHelp + exitCodesHelp
}

func (c *unblockCommand) run(o *operation) (int, error) {
	change, err := o.beginKeyChange(c.Name)
	if err != nil {
		return 0, err
	}
	before := change.before
	err = before.Lift(context.Background(), change.server, c.Reset)
	if err != nil && !before.Known() {
		before.LookInOtherDatabases(context.Background(), change.server, o.db)
		if others := before.OtherDatabases; others != nil {
			err = fmt.Errorf("%s has no usage in database %d, but has some in database %d: to unblock it there, use --db %[3]d", before.Key, o.db, others[0])
		}
	}
	if err != nil {
		return 0, err
	}
	after, err := change.inspectAfterChange()
	if err != nil {
		return 0, err
	}
	blockedHosts, err := before.BlockedHostsWarning(context.Background(), change.server)
	if err != nil {
		return 0, err
	}
	addWarnings(after, blockedHosts)
	if before.Algorithm == "concurrency" && before.Forgot > 0 {
		addWarnings(after, "The reset has released all leases, including those of jobs that are still running. Until those jobs end, more can run than the limit allows.")
	}
	return cli.ExitOK, change.printResult(after, func() { o.Unblocked(before, after) }, before.LoansWarning()) // use the earlier state, because a reset drops the loans
}

// blockCommand is `stint block KEY`.
type blockCommand struct {
	For   string `help:"End the block by itself after this time: 1h, 7d. Default: unblock ends it." placeholder:"PERIOD"`
	Until string `help:"End it at this time instead: 2030-02-01, or '2030-02-01 09:00', in your time zone." placeholder:"TIME"`
	Note  string `help:"Why, for whoever looks at the key next." placeholder:"TEXT"`

	Name string `arg:"" name:"key" example:"api:acme" help:"A key, address or network: api:acme, api:198.51.100.0/24, or acme if only one policy knows it."`

	Operator
}

// Help returns the long description for --help.
func (*blockCommand) Help() string {
	return "The block covers the key's other overrides, which apply again when it ends. " +
		"A shorter block does not end a longer one: to shorten that, unblock the key first." + `

The block of an IPv6 address covers the network that the address counts as, by default its /64.
To block one host, add /128.
` + keyHelp + exitCodesHelp + `
Examples:
  stint block api:scraper --for 1d --note "reads the whole catalogue"
  stint block login:203.0.113.9
  stint block api:198.51.100.0/24
`
}

func (c *blockCommand) run(o *operation) (int, error) {
	return o.setOverride(c.Name, c.Until, operate.Rule{Words: []string{"BLOCK"}, For: c.For, Note: c.Note})
}

// overrideCommand is `stint override KEY LIMIT`.
type overrideCommand struct {
	For   string `help:"End the override by itself after this time: 12h, 7d. Default: --end ends it." placeholder:"PERIOD"`
	Until string `help:"End it at this time instead: 2030-02-01, or '2030-02-01 09:00', in your time zone." placeholder:"TIME"`
	Note  string `help:"Why, for whoever looks at the key next." placeholder:"TEXT"`
	End   bool   `help:"End the override that LIMIT and --until name, or else the top one other than a block. Only --end day removes the billing day."`

	KeepBlock bool `help:"Keep a blocked key blocked. This is the default: only stint unblock ends a block."`

	Name  string   `arg:"" optional:"" name:"key" help:"A key, address or network: api:acme, api:198.51.100.0/24, or acme if only one policy knows it."`
	Limit []string `arg:"" optional:"" name:"limit…" help:"A limit as in the policy: 200 1000/m. x10 and +500 raise what the key would otherwise get, open lets every request pass, day 15 is a billing day."`

	Operator
}

// Help returns the long description for --help.
func (*overrideCommand) Help() string {
	return "It gives one key of a policy another limit. Without a LIMIT, it lists the overrides: all of them, or those of keys that contain " +
		"KEY." + `

With --for or --until the override is temporary. When it ends, the key's earlier overrides apply
again, including a temporary one that lasts longer. Without an end, an absolute limit such as
200 1000/m replaces all other overrides except blocks. A blocked key stays blocked.

The raises x10 and +500 apply on top of the key's current limit, and never lower a limit. To add
to a quota once, use stint grant. Amounts can be written as 5k, 5,000 or 5_000.
` + keyHelp + exitCodesHelp + `
Examples:
  stint override acme 200 1000/m --for 12h --note "launch day"
  stint override acme x10 --for 12h
  stint override quota:acme 250000
  stint override quota:acme day 15
  stint override api:10.0.0.0/8 open
  stint override acme --end x10
  stint override
`
}

// Validate checks the command-line values after parsing.
func (c *overrideCommand) Validate() (err error) {
	c.Limit, err = input.NormalizeAmounts(c.Limit)
	if err != nil {
		return err
	}
	return c.Remote.Validate()
}

func (c *overrideCommand) run(o *operation) (int, error) {
	switch {
	case c.End && (c.Name == "" || c.For != "" || c.Note != "" || (c.Until != "" && len(c.Limit) == 0)):
		return 0, cli.Invalid("end", "takes a key, and optionally its override: stint override api:acme --end x10")
	case c.End:
		return c.endOverride(o)
	case len(c.Limit) > 0:
		return o.setOverride(c.Name, c.Until, operate.Rule{Words: c.Limit, For: c.For, Note: c.Note})
	case c.KeepBlock:
		return 0, cli.Invalid("keep-block", "a limit or --end is missing: stint override api:acme 200 1000/m")
	case c.For != "" || c.Until != "" || c.Note != "":
		return 0, cli.Invalid("for", "a limit is missing: stint override api:acme 200 1000/m --for 12h")
	}
	all, now, err := operate.Exceptions(context.Background(), o, c.Name)
	if err != nil {
		return 0, err
	}
	return cli.ExitOK, o.printJSONOrText(map[string]any{"time_ms": now, "exceptions": all}, func() { o.Exceptions(all, now) })
}

func (c *overrideCommand) endOverride(o *operation) (int, error) {
	name := operate.OverrideName{Words: c.Limit}
	if c.Until != "" {
		end, err := parseUntil(c.Until, o.Zone)
		if err != nil {
			return 0, err
		}
		name.UntilMs = end.UnixMilli()
	}
	change, err := o.beginKeyChange(c.Name)
	if err != nil {
		return 0, err
	}
	restore, err := change.before.End(context.Background(), change.server, name)
	if err != nil {
		return 0, err
	}
	after, err := change.inspectAfterChange()
	if err != nil {
		return 0, err
	}
	addWarnings(after, stillBlockedWarning(after))
	result := map[string]any{"keys": []*operate.Key{after}, "restore": restore}
	return cli.ExitOK, o.printJSONOrText(result, func() { o.Ended(after, restore) })
}

// setOverride sets an override and prints the key's new state. until, if given, is an end time to use instead of
// r.For.
func (o *operation) setOverride(name, until string, r operate.Rule) (int, error) {
	c, err := o.beginKeyChange(name)
	if err != nil {
		return 0, err
	}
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
	after, err := c.inspectAfterChange()
	if err != nil {
		return 0, err
	}
	e := overrideEffect{c.before, after, r}
	warnings := append(e.replacedLayerWarnings(), warning, e.warningForRaise(), c.before.CapWarning(r), e.warningForBlock(), stillBannedWarning(after))
	return cli.ExitOK, c.printResult(after, func() { o.Changed(after, e.endCommand()) }, warnings...)
}

// parseUntil reads the time of --until.
func parseUntil(text string, zone *time.Location) (time.Time, error) {
	end, ok := parseDateTime(text, zone)
	if !ok {
		end, ok = parseDateTime(text+" 00:00", zone)
	}
	if !ok {
		return end, cli.Invalid("until", fmt.Sprintf("%q is not a time: want 2030-02-01, or '2030-02-01 09:00'", text))
	}
	return end, nil
}

// periodUntil returns the period from now to the time of --until.
func periodUntil(text string, now time.Time) (string, error) {
	end, err := parseUntil(text, now.Location())
	switch {
	case err != nil:
		return "", err
	case !end.After(now):
		return "", cli.Invalid("until", fmt.Sprintf("%s is in the past, by the server's clock: nothing was changed", text))
	}
	return fmt.Sprint(end.UnixMilli()-now.UnixMilli(), "ms"), nil
}
