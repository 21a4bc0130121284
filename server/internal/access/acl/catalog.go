package acl

import (
	"strings"

	"github.com/stint-dev/stint/server/internal/command"
)

// commandInfo holds the ACL metadata of one command. The catalog is a slice of these, indexed by command index.
type commandInfo struct {
	name             string
	categories       []string
	scope            command.Scope
	first            access // access required to the first key
	rest             access // access required to the other keys
	supportsPeek     bool   // the command accepts the PEEK option
	checkedAtRunTime bool   // the handler needs the caller's permissions while it runs

	deniedWithWrite bool
}

// newCatalog builds the commandInfo for each command in t.
func newCatalog(t *command.Table) []commandInfo {
	catalog := make([]commandInfo, len(t.All))
	for i, c := range t.All {
		scope := c.Traits.Scope
		first, rest := requiredAccess(c.Traits.Access)
		catalog[i] = commandInfo{
			name: c.FullName(), categories: Categories(c), scope: scope, first: first, rest: rest,
			supportsPeek:     c.Group == "limits" && strings.Contains(c.Syntax, "PEEK"),
			checkedAtRunTime: scope == command.FoundKeys || scope == command.OverrideKey || c.Group == "scripts",
			deniedWithWrite:  c.Traits.DeniedWithWrite,
		}
	}
	return catalog
}

// requiredAccess returns the access that a command needs to its first key and to its other keys.
func requiredAccess(declared command.Access) (first, rest access) {
	switch declared {
	case command.AccessMetadata:
		return 0, 0
	case command.AccessRead:
		return read, read
	case command.AccessWrite:
		return write, write
	case command.AccessMove:
		return readWrite, write
	default: // includes commands that declare no access, so that they fail closed
		return readWrite, readWrite
	}
}
