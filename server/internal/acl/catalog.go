package acl

import (
	"strings"

	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/traits"
)

// commandInfo is what the checks know of one command. The catalog has them by the command's index.
type commandInfo struct {
	name             string
	categories       []string
	scope            traits.Scope
	first            access // needed of the first key
	rest             access // and of the others
	supportsPeek     bool   // it has the option PEEK
	checkedAtRunTime bool   // it needs the caller's rights while it runs

	deniedWithWrite bool
}

// newCatalog derives the entries from the rows of the command table.
func newCatalog(t *command.Table) []commandInfo {
	catalog := make([]commandInfo, len(t.All))
	for i, c := range t.All {
		scope := c.Traits.Scope
		first, rest := requiredAccess(c.Traits.Access)
		catalog[i] = commandInfo{
			name: c.FullName(), categories: Categories(c), scope: scope, first: first, rest: rest,
			supportsPeek:     c.Group == "limits" && strings.Contains(c.Syntax, "PEEK"),
			checkedAtRunTime: scope == traits.FoundKeys || scope == traits.OverrideKey || c.Group == "scripts",
			deniedWithWrite:  c.Traits.DeniedWithWrite,
		}
	}
	return catalog
}

// requiredAccess returns what a pattern must grant for the first key of a command, and for the other keys.
func requiredAccess(declared traits.Access) (first, rest access) {
	switch declared {
	case traits.Metadata:
		return 0, 0
	case traits.Read:
		return read, read
	case traits.Write:
		return write, write
	case traits.Move:
		return readWrite, write
	default: // also for a row that declares nothing, which so fails closed
		return readWrite, readWrite
	}
}
