package command

import (
	"cmp"
	"slices"
	"strings"

	"github.com/stint-dev/stint/server/internal/check"
)

// Table finds commands by name. It never changes.
type Table struct {
	All []*Command // every command and subcommand, by Index
	Top []*Command // top-level commands, in the order passed to NewTable

	byName map[string]*Command // keyed by full name
}

// maxName is the maximum length of a command's full name.
const maxName = 32

// StoreCommands returns the commands defined in this package, in groups for NewTable.
func StoreCommands() [][]Command {
	return [][]Command{namedCommands, checkCommands, limiterCommands, receiptCommands, usageCommands, gapCommands, unrecordedCommands, leaseCommands, borrowCommands, enforceCommands, policyCommands, overrideCommands, grantCommands, resetLimitCommands, rulesCommands, keyCommands, scanCommands, transactionCommands}
}

// NewTable builds a table from groups of commands, and adds HELP to each command that has subcommands. It panics if
// two commands have the same name.
func NewTable(families ...[]Command) *Table {
	t := &Table{byName: map[string]*Command{}}
	for _, row := range slices.Concat(families...) {
		t.add(&row, nil)
		t.Top = append(t.Top, &row)
		if row.Sub == nil {
			continue
		}
		row.Sub = append(slices.Clone(row.Sub), newHelpSubcommand(&row))
		for i := range row.Sub {
			t.add(&row.Sub[i], &row)
		}
	}
	return t
}

// add registers c, and assigns its index and full name.
func (t *Table) add(c, parent *Command) {
	c.index, c.parent, c.full = int32(len(t.All)), parent, c.Name
	if parent != nil {
		c.full = parent.Name + "|" + c.Name
		c.Group, c.Since = parent.Group, cmp.Or(c.Since, parent.Since)
		c.Traits.FamilyCategories = parent.Traits.FamilyCategories
		c.Traits.Sidecar = c.Traits.Sidecar || parent.Traits.Sidecar
	}
	if t.byName[c.full] != nil || len(c.full) > maxName {
		panic("command: duplicate or overlong command name: " + c.full)
	}
	t.All = append(t.All, c)
	c.check = check.CommandNamed(c.full)
	c.Traits.KeyRun = c.deriveKeyRun()
	t.byName[c.full] = c
}

// Named returns the command whose full name equals the words joined by "|", ignoring case, or nil.
func (t *Table) Named(words ...[]byte) *Command {
	var buf [maxName]byte
	name := buf[:0]
	for i, word := range words {
		if len(name)+min(i, 1)+len(word) > maxName {
			return nil
		}
		if i > 0 {
			name = append(name, '|')
		}
		for _, b := range word {
			name = append(name, lowerByte(b))
		}
	}
	return t.byName[string(name)]
}

// Called returns the command that args invokes, or nil. It does not check the arity.
func (t *Table) Called(args [][]byte) *Command {
	if len(args) == 0 {
		return nil
	}
	c := t.Named(args[0])
	switch {
	case c != nil && c.parent != nil:
		return nil // a subcommand cannot be invoked by its full name, such as client|id
	case c != nil && c.Sub != nil && len(args) > 1:
		if sub := t.Named(args[0], args[1]); sub != nil || c.Conn == nil || c.Takes(1) {
			return sub
		}
	}
	return c
}

// newHelpSubcommand returns the HELP subcommand, which lists the subcommands of parent.
func newHelpSubcommand(parent *Command) Command {
	subs := parent.Sub
	return Command{
		Name: "help", Summary: "Lists the subcommands",
		Arity: 2, Flags: Fast,
		Traits: Traits{Categories: parent.Traits.HelpCategories},
		Conn: func(c *ConnCtx) {
			c.W.Array(1 + 2*len(subs))
			c.W.Simple(strings.ToUpper(parent.Name) + " <subcommand> [<arg> ...]. Subcommands are:")
			for i := range subs {
				c.W.Simple(strings.TrimSpace(strings.ToUpper(subs[i].Name) + " " + subs[i].Syntax))
				c.W.Simple("    " + subs[i].Summary + ".")
			}
		},
	}
}
