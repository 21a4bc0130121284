package acl

import (
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command"
)

// Reason is the kind of an ACL denial.
type Reason uint8

// The reasons for a denial: no permission for a command, key or channel, or a failed login.
const (
	NoCommand Reason = iota
	NoKey
	NoChannel
	NoLogin
	numReasons
)

// String returns the reason as shown by ACL LOG.
func (r Reason) String() string { return [...]string{"command", "key", "channel", "auth"}[r] }

// Denial says why a command may not run.
type Denial struct {
	Reason Reason
	Object string // the command, key or channel; at most maxObject bytes
	User   string
}

const maxObject = 256

func (u *User) newDenial(reason Reason, object []byte) *Denial {
	return &Denial{reason, string(object[:min(len(object), maxObject)]), u.Name}
}

// Text returns Redis's error message for the denial, without the error code. It omits the key name, which a script
// may have read from other data.
func (d *Denial) Text() string {
	if d.Reason == NoCommand {
		return "User " + d.User + " has no permissions to run the '" + d.Object + "' command"
	}
	return "No permissions to access a " + d.Reason.String()
}

// NeededBy reports whether the user's permissions must be attached to a request for cmd, to be checked while the
// command runs.
func (u *User) NeededBy(cmd *command.Command) bool {
	seesAll := u.allKeys || (u.readsAll && cmd.Flags&command.Write == 0)
	return u.users.catalog[cmd.Index()].checkedAtRunTime && (cmd.Group == "scripts" || !seesAll)
}

// Runs reports whether the user's command rules allow cmd. It does not check keys.
func (u *User) Runs(cmd *command.Command) bool { return u.allowed[cmd.Index()] }

// Check returns nil if the user may run the command. args must satisfy the command's arity. Check allocates only
// for a denial, or if a policy name and key together exceed 256 bytes.
func (u *User) Check(cmd *command.Command, args [][]byte) *Denial {
	e := &u.users.catalog[cmd.Index()]
	// A check with PEEK changes nothing and reveals no more than INSPECT, so permission for INSPECT is enough. The
	// admin UI relies on this to explain keys.
	if e.supportsPeek && hasPeekOption(cmd, args) && (u.allowed[cmd.Index()] || u.allowed[u.users.inspect]) {
		return u.checkKeys(cmd, e.scope, args, read, read)
	}
	withExport := e.name == "unrecorded|get" && u.allowed[u.users.usageScan] // permission for USAGESCAN implies UNRECORDED GET, whose counts belong to an export
	if !u.allowed[cmd.Index()] && !withExport && cmd.Flags&command.NoAuth == 0 {
		return u.newDenial(NoCommand, []byte(e.name))
	}
	if e.scope >= command.OneChannel {
		return u.checkChannels(e.scope, args[1:])
	}
	return u.checkKeys(cmd, e.scope, args, e.first, e.rest)
}

// hasPeekOption reports whether args includes the PEEK option. "PEEK" as the value of another option does not
// count.
func hasPeekOption(cmd *command.Command, args [][]byte) bool {
	var o check.Options
	_ = o.Parse(args[-cmd.Arity:], check.OptAll) // safe to ignore: the command rejects invalid args without any effect
	return o.Given&check.OptPeek != 0
}

func (u *User) checkKeys(cmd *command.Command, scope command.Scope, args [][]byte, first, rest access) *Denial {
	if u.allKeys {
		return nil
	}
	switch scope {
	case command.PolicyKey:
		return u.checkPolicyKey(args[1], args[2], first)
	case command.BorrowedKey:
		for i := 5; i+1 < len(args); i += 2 {
			if command.EqualFold(args[i], "COUNTER") && !u.canAccessKey(args[i+1], first) {
				return u.newDenial(NoKey, args[i+1])
			}
		}
		return u.checkPolicyKey(args[1], args[2], first)
	case command.PolicyKeys:
		return u.checkLimitKeys(check.CommandNamed(cmd.Name), args, first)
	case command.OverrideKey:
		if _, network := policy.ParseNetwork(args[3]); network && first&write != 0 { // a network override affects many keys, so require access to all keys of the policy
			return u.checkKeyPrefix(engine.NamedKey(nil, args[2], nil), first)
		}
		return u.checkPolicyKey(args[2], args[3], first)
	case command.WholePolicy:
		return u.checkKeyPrefix(engine.NamedKey(nil, args[2], nil), first)
	case command.EveryKey:
		return u.checkKeyPrefix(nil, first)
	case command.EveryKeyIfSince:
		if command.AsksSince(cmd, args) {
			return u.checkKeyPrefix(nil, first)
		}
	case command.KeyUnlessFind:
		if len(args) == 3 && command.EqualFold(args[1], "FIND") {
			return nil
		}
		return u.checkKey(args[1], first)
	case command.KeyWithGet:
		if slices.ContainsFunc(args[3:], func(word []byte) bool { return command.EqualFold(word, "GET") }) {
			first |= read
		}
	}
	var keys [][]byte
	step := 1
	switch {
	case cmd.Keys != nil:
		keys = cmd.Keys(args)
	case cmd.LastKey < 0:
		keys, step = args[cmd.FirstKey:len(args)+cmd.LastKey+1], cmd.Step
	case cmd.FirstKey > 0:
		keys, step = args[cmd.FirstKey:cmd.LastKey+1], cmd.Step
	}
	for i, need := 0, first; i < len(keys); i, need = i+step, rest {
		if d := u.checkKey(keys[i], need); d != nil {
			return d
		}
	}
	return nil
}

// checkLimitKeys checks the key of each limit of LIMITALL or CHECK.
func (u *User) checkLimitKeys(cmd check.Command, args [][]byte, need access) *Denial {
	c := check.Parse(cmd, args)
	defer c.Free()
	for i := range c.Limits {
		if d := u.checkPolicyKey(c.Limits[i].Policy, c.Limits[i].Key, need); d != nil {
			return d
		}
	}
	return nil
}

func (u *User) checkKey(key []byte, need access) *Denial {
	if u.canAccessKey(key, need) {
		return nil
	}
	return u.newDenial(NoKey, key)
}

// checkPolicyKey checks access to the stored key "policy:key".
func (u *User) checkPolicyKey(policyArg, key []byte, need access) *Denial {
	name := check.PolicyName(policyArg)
	for i := range u.keys { // fast path: the pattern "policy:*" matches without building the key
		p := &u.keys[i]
		if p.simple && p.grant&need == need && len(p.prefix) == len(name)+1 && p.prefix[len(name)] == ':' && p.prefix[:len(name)] == string(name) {
			return nil
		}
	}
	var buf [256]byte
	return u.checkKey(engine.NamedKey(buf[:0], name, key), need)
}

func (u *User) checkKeyPrefix(prefix []byte, need access) *Denial {
	if u.canAccessPrefix(prefix, need) {
		return nil
	}
	return u.newDenial(NoKey, append(prefix, '*'))
}

// checkChannels checks access to pub/sub channels. As in Redis, a pattern subscription is allowed only if the user
// has exactly that pattern.
func (u *User) checkChannels(scope command.Scope, names [][]byte) *Denial {
	if u.allChannels {
		return nil
	}
	if scope == command.OneChannel {
		names = names[:1]
	}
	for _, name := range names {
		if (scope == command.ChannelPatterns && !slices.Contains(u.channels, string(name))) || (scope != command.ChannelPatterns && !u.canAccessChannel(name)) {
			return u.newDenial(NoChannel, name)
		}
	}
	return nil
}
