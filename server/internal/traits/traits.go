// Package traits has the part of a command's row that the ACL, the shard router, the audit log and a sidecar read.
// A new command needs no line in those packages, unless its route is ToEveryShard.
//
// TestEveryCommandDeclaresItsTraits in package introspect fails for a row that omits a trait which it needs.
package traits

// Set is the traits of one command. The zero value suits a connection command without keys.
type Set struct {
	Access Access // required if the ACL checks keys
	Scope  Scope  // required unless the key positions of the row name the stored keys
	Route  Route  // the same, but only for store commands

	// Categories corrects the ACL categories that follow from the group and the flags, as in "-@fast +@slow".
	// A Redis command must have the categories that it has in Redis, so that one ACL file grants the same on both.
	Categories string
	// FamilyCategories is the same for a container and all its subcommands. It applies before Categories.
	FamilyCategories string
	// HelpCategories is Categories for the generated subcommand HELP of a container.
	HelpCategories string
	// DeniedWithWrite makes -@write deny the command, although +@write does not allow it. A read-only administrator
	// must not change limits, and an application that may write must not replace the configuration.
	DeniedWithWrite bool

	Audit   Audit                    // required for an administrative command
	AuditIf func(args [][]byte) bool // selects the calls of an Audited command that are logged; nil: all

	// Sidecar lets a sidecar serve the command and its subcommands. The groups limits and connection do not need it.
	Sidecar bool
}

// Common values of Set.Categories.
const (
	Admin       = "+@admin +@dangerous"
	SlowInRedis = "-@fast +@slow"
)

// Access is the permission that a user needs on the keys of a command. For a Redis command, it follows the key
// specification in Redis. A row that omits it needs ReadWrite.
type Access uint8

// The permissions.
const (
	Read      Access = iota + 1 // %R: the command reveals a value
	Write                       // %W: it changes a value without revealing it
	ReadWrite                   // %RW: it returns what it changes
	Move                        // %RW on the first key, which is the source, and %W on the others
	Metadata                    // any pattern: it reveals only existence, type or size
)

// Scope says which keys or channels the ACL checks.
type Scope uint8

// The scopes. Those of channels come last.
const (
	KeyArguments    Scope = iota // the key positions of the row, if any
	NoKeys                       // the row has no keys: the permission for the command is enough
	FoundKeys                    // likewise, and the handler filters the keys that it finds by Ctx.Caller
	KeyWithGet                   // KeyArguments, and the option GET also needs %R
	PolicyKey                    // policy key
	PolicyKeys                   // those of LIMITALL
	BorrowedKey                  // policy key, and the value of the option COUNTER
	OverrideKey                  // subcommand policy key, where the key may be a network; the handler gets Ctx.Caller
	WholePolicy                  // subcommand policy: all keys of that policy
	KeyUnlessFind                // the first argument, unless it is FIND
	EveryKey                     // all keys
	EveryKeyIfSince              // all keys with SINCE, because rules can have the keys of callers; otherwise none
	OneChannel                   // the first argument
	AllChannels                  // all arguments
	ChannelPatterns              // all arguments, as patterns
)

// Route says how to find the shards on which a store command runs.
type Route uint8

// The routes.
const (
	ByPosition   Route = iota // the key positions of the row
	ByPolicyKey               // policy key
	ByLimits                  // the limits of a check
	ByBorrow                  // policy key, or the value of the option COUNTER
	BySettle                  // ByPosition, but invalid arguments are not split among shards
	ByOverride                // subcommand policy key; the override of a network is in the catalog
	ByPolicyName              // subcommand policy: the name is hashed like a key
	ByQueue                   // the commands of a transaction
	BySince                   // ToCatalog with SINCE and FIRST, otherwise ToAnyShard
	ToAnyShard                // the command reads what all shards have
	ToCatalog                 // it changes what all shards have, so it runs on the first shard
	ToEveryShard              // it is about all keys; onShardsOf in package router merges the replies
)

// Audit says whether the calls of a command get a line in the audit log.
type Audit uint8

// The choices.
const (
	Audited    Audit = iota + 1 // the command is an administrative change
	NotAudited                  // it changes nothing of note, or its handler writes the line
)
